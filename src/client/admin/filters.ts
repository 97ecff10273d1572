import { type Field, refused } from '../options/field.ts';

/**
 * A filter of a call that removes, retries or replays. A blank one is what a script passes if its variable is not set,
 * and it would select everything, or what was not meant.
 */
export const FILTER_TEXT: Field<string> = {
  allowed: 'a text that is not empty or blank, or be left out',
  read(value, name) {
    if (typeof value !== 'string' || value.trim() === '') throw refused(name, FILTER_TEXT.allowed, value);
    return value;
  },
};

/**
 * Also refuses a filter that is present but undefined.
 * @param prefix of their names in the error
 * @returns the names of the filters that are given
 * @throws LedgerError BAD_REQUEST
 */
export function checkFilters<T extends object>(given: T, names: readonly (keyof T & string)[], prefix = ''): string[] {
  const present = names.filter((name) => name in given);
  for (const name of present) FILTER_TEXT.read(given[name], prefix + name);
  return present;
}
