import { ERRORS, type ErrorCode, errorCodeOf, LedgerError } from './errors.ts';
import { list, MAX_TEXT, map, optional, text, u16 } from './schema.ts';

/** A response with one error number for each item of its request; 0 = done. */
export interface ItemErrors {
  readonly errors: readonly number[];
  /** For each error number that occurs, the text of its first item. */
  readonly causes?: readonly { readonly error: number; readonly text: string }[] | undefined;
}

/** The text of each error number that the answer has. */
export const itemCauses = optional(list(map({ error: u16, text })));

/** The field `causes` of a response; nothing if no item was refused. */
export function causesOf(
  errors: readonly number[],
  explain: (code: ErrorCode, at: number) => string,
): { causes?: NonNullable<ItemErrors['causes']> } {
  if (errors.every((error) => error === 0)) return {};
  const refused = [...new Set(errors)].filter((error) => error !== 0);
  return {
    causes: refused.map((error) => ({
      error,
      text: explain(errorCodeOf(error), errors.indexOf(error)).slice(0, MAX_TEXT),
    })),
  };
}

/** @param what what failed; it precedes the cause */
export function itemError({ causes }: ItemErrors, error: number, what: string): LedgerError {
  const code = errorCodeOf(error);
  return new LedgerError(code, `${what}: ${causes?.find((cause) => cause.error === error)?.text ?? ERRORS[code].text}`);
}
