/**
 * Fields of pinned frames that no supported release needs. Today's code must still read those frames, and leaves these
 * fields out.
 */

const RETIRED = Symbol('retired fields');

/** Marks the fields of a sample as retired. They are encoded like any other, but the sample's type does not have them. */
export const retired = (fields: Readonly<Record<string, true>>): object => ({
  ...fields,
  [RETIRED]: Object.keys(fields),
});

/** What today's code reads from the frame of a sample. */
export function withoutRetired(sample: object): object {
  const names = (sample as { readonly [RETIRED]?: readonly string[] })[RETIRED] ?? [];
  return Object.fromEntries(Object.entries(sample).filter(([name]) => !names.includes(name)));
}
