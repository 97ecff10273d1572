import { LedgerError } from '../../protocol/errors.ts';
import { thrownText } from '../callbacks/thrown.ts';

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

/**
 * Each library has its own classes of errors. But their texts quote the failed statement or the violated key, and both
 * name the table.
 */
export function mentionsTable(error: unknown, quotedTable: string): boolean {
  return new RegExp(`\\b${quotedTable.split('"').at(-2)}(_pkey)?\\b`).test(thrownText(error));
}
