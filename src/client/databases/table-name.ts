import { LedgerError } from '../../protocol/errors.ts';

/** Names that other libraries have for the option `table`. */
export const TABLE_WORDS: Readonly<Record<string, string>> = { tableName: 'table', schema: "table: 'schema.name'" };

/**
 * The name as SQL statements need it, which allow no parameter there. The quotes let it be a keyword, such as `order`.
 * @throws LedgerError BAD_NAME
 */
export function quotedTableName(table: string): string {
  if (/^([a-z_][a-z0-9_]{0,62}\.)?[a-z_][a-z0-9_]{0,62}$/.test(table)) return `"${table.replace('.', '"."')}"`;
  throw new LedgerError(
    'BAD_NAME',
    `table ${JSON.stringify(table)} is not allowed: use lower-case letters, digits and _, with or without a schema`,
  );
}
