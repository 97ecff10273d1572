import type { Rows } from './api/common.ts';
import { badRequest } from './refusal.ts';

export const PAGE_ROWS = 50;

/** The fields of a request's address. */
export class Query {
  readonly #fields: URLSearchParams;

  constructor(fields: URLSearchParams) {
    this.#fields = fields;
  }

  /** An empty field counts as missing, since forms send those. */
  text(name: string): string | null {
    return this.#fields.get(name) || null;
  }

  /** @throws Refusal BAD_REQUEST */
  needed(name: string): string {
    const value = this.text(name);
    if (value === null) throw badRequest(`the field ${name} is missing`);
    return value;
  }

  /** @throws Refusal BAD_REQUEST */
  whole(name: string): number | null {
    const value = this.text(name);
    if (value === null) return null;
    if (!/^[1-8]?\d{1,15}$/.test(value)) throw badRequest(`${name}=${value}: use a whole number`);
    return Number(value);
  }

  /** @throws Refusal BAD_REQUEST */
  neededWhole(name: string): number {
    this.needed(name);
    return this.whole(name) as number;
  }
}

type Value = string | number | boolean | null;

/**
 * The fields by which a list can be sorted, the default first, each with its useful direction: names from a, numbers
 * from the largest.
 */
type Sorts<T> = { readonly [K in keyof T & string]?: 'asc' | 'desc' };

/**
 * Sorts, filters and cuts a list as its request asks.
 * @param texts what the filter looks at
 * @throws Refusal BAD_REQUEST
 */
export function rowsOf<T extends object>(
  all: readonly T[],
  query: Query,
  sorts: Sorts<T>,
  texts: (row: T) => readonly (string | null)[],
): Rows<T> {
  const names = Object.keys(sorts);
  const sort = query.text('sort') ?? (names[0] as string);
  if (!names.includes(sort)) throw badRequest(`sort=${sort}: use ${names.join(', ')}`);
  const field = sort as keyof T & string;
  const asked = query.text('order');
  if (asked !== null && asked !== 'asc' && asked !== 'desc') throw badRequest(`order=${asked}: use asc or desc`);
  const filter = (query.text('filter') ?? '').trim().toLowerCase();
  const matching =
    filter === '' ? [...all] : all.filter((row) => texts(row).some((text) => text?.toLowerCase().includes(filter)));
  const order = asked ?? sorts[field] ?? 'asc';
  // Rows that are equal in this field keep the order of the list, so that they don't jump at each refresh.
  matching.sort((a, b) => compare(a[field] as Value, b[field] as Value, order === 'asc' ? 1 : -1));
  const pages = Math.max(1, Math.ceil(matching.length / PAGE_ROWS));
  const page = Math.min(Math.max(1, query.whole('page') ?? 1), pages);
  const rows = matching.slice((page - 1) * PAGE_ROWS, page * PAGE_ROWS);
  return { rows, matching: matching.length, total: all.length, page, pages, sort, order };
}

/** Unknown values come last in both directions. */
function compare(a: Value, b: Value, direction: 1 | -1): number {
  if (a === b) return 0;
  if (a === null || b === null) return a === null ? 1 : -1;
  return a < b ? -direction : direction;
}
