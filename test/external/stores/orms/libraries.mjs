/**
 * The guide's recipe for each library. This is JavaScript, because the type check must pass without these packages.
 * Each `open…` function takes the settings of a connection, and returns a `Library` of ../orms.test.ts.
 */
import { createRequire } from 'node:module';
import { PrismaPg } from '@prisma/adapter-pg';
import { createPostgresControlClient } from '@prisma/orm-postgres/control';
import postgres from '@prisma/orm-postgres/runtime';
import { drizzle } from 'drizzle-orm/node-postgres';
import createKnex from 'knex';
import { Kysely, PostgresDialect, sql } from 'kysely';
import pg from 'pg';
import { DataSource, EntitySchema } from 'typeorm';
import { orders } from './drizzle-schema.mjs';
import { contract } from './prisma-contract.mjs';

function openDrizzle(connection) {
  const db = drizzle(new pg.Pool(connection));
  return {
    transaction: (work) => db.transaction(work),
    run: (tx, statement) => tx.execute(statement),
    save: (tx, order) => tx.insert(orders).values(order),
    saveOn: (client, order) => drizzle(client).transaction((tx) => tx.insert(orders).values(order)),
    close: () => db.$client.end(),
  };
}

function openKnex(connection) {
  const knex = createKnex({ client: 'pg', connection });
  return {
    transaction: (work) => knex.transaction(work),
    run: (tx, statement) => tx.raw(statement),
    save: (tx, order) => tx('orders').insert(order),
    saveOn: (client, order) => knex.transaction((tx) => tx('orders').insert(order), { connection: client }),
    close: () => knex.destroy(),
  };
}

function openKysely(connection) {
  const over = (pool) => new Kysely({ dialect: new PostgresDialect({ pool }) });
  const db = over(new pg.Pool(connection));
  const save = (tx, order) => tx.insertInto('orders').values(order).execute();
  return {
    transaction: (work) => db.transaction().execute(work),
    run: (tx, statement) => sql.raw(statement).execute(tx),
    save,
    saveOn: (client, order) =>
      over({ connect: async () => ({ query: (...args) => client.query(...args), release() {} }) })
        .transaction()
        .execute((tx) => save(tx, order)),
    close: () => db.destroy(),
  };
}

async function openTypeOrm({ host, user }) {
  const entity = new EntitySchema({
    name: 'orders',
    columns: { id: { type: 'text', primary: true }, total: { type: 'int' } },
  });
  const dataSource = await new DataSource({ type: 'postgres', host, username: user, entities: [entity] }).initialize();
  return {
    transaction: (work) => dataSource.transaction(work),
    run: (tx, statement) => tx.query(statement),
    save: (tx, order) => tx.insert(entity, order),
    saveOn: (client, order) =>
      Object.assign(dataSource.createQueryRunner(), { databaseConnection: client }).manager.save(entity, order),
    close: () => dataSource.destroy(),
  };
}

function openPrisma7(connection) {
  const { PrismaClient } = createRequire(import.meta.url)('@prisma/client');
  const prisma = new PrismaClient({ adapter: new PrismaPg(connection) });
  return {
    transaction: (work) => prisma.$transaction(work, { maxWait: 60_000, timeout: 60_000 }),
    run: (tx, statement) => tx.$executeRawUnsafe(statement),
    save: (tx, order) => tx.orders.create({ data: order }),
    close: () => prisma.$disconnect(),
  };
}

function run(tx, statement) {
  const template = Object.assign([statement], { raw: [statement] });
  return tx.execute(tx.raw.sql(template).affectedCount().build());
}

function openPrisma8(connection) {
  const pool = new pg.Pool(connection);
  const db = postgres({ contract, pg: pool });
  return {
    transaction: (work) => db.transaction(work),
    run,
    save: (tx, order) => tx.orm.public.orders.create(order),
    close: () => db.close().then(() => pool.end()),
  };
}

/** What `prisma db update` does if its user agrees to every loss. It keeps its files in `directory`. */
export async function updateWithPrisma8(connection, directory) {
  const control = createPostgresControlClient({ connection });
  try {
    await control.dbUpdate({
      contract,
      mode: 'apply',
      acceptDataLoss: true,
      answerQuestions: async () => [],
      migrationsDir: directory,
      invocation: { cwd: directory, dbGiven: true },
    });
  } finally {
    await control.close();
  }
}

export const LIBRARIES = {
  Drizzle: openDrizzle,
  Knex: openKnex,
  Kysely: openKysely,
  TypeORM: openTypeOrm,
  'Prisma 7': openPrisma7,
  'Prisma 8': openPrisma8,
};
