/** The schema for Prisma 8. Its client takes it as it is, so no command must generate files. */
import { defineContract, postgres15, postgresDriver } from '@prisma/orm-postgres/contract-builder';

export const contract = defineContract(
  { requiredCapabilities: [...postgres15, ...postgresDriver] },
  ({ field, model, type }) => ({
    models: {
      orders: model('orders', { fields: { id: field.column(type.String()).id(), total: field.column(type.Int()) } }),
    },
  }),
);
