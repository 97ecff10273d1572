/** JSON that is only passed on or shown. JSON.parse() alone would round an id of 64 bits to another id. */

/** Browsers without JSON.rawJSON() pass no context, and get plain numbers. */
function keepDigits(_name: string, value: unknown, context?: { readonly source?: string }): unknown {
  const source = context?.source;
  return typeof value === 'number' && source !== undefined && String(value) !== source ? JSON.rawJSON(source) : value;
}

/** JSON.stringify() writes the numbers of the result as they were, also integers of 64 bits, and `1.0`. */
export const parseExactly = (json: string): unknown => JSON.parse(json, keepDigits);

/** Reads a field of such a result. @returns NaN unless it was a number */
export function numberOf(value: unknown): number {
  if (typeof value === 'number') return value;
  return JSON.isRawJSON?.(value) ? Number(value.rawJSON) : Number.NaN;
}
