/** Seeds from `first` on. */
export const seedsFrom = (first: number, count: number): number[] =>
  Array.from({ length: count }, (_, at) => first + at);

/** @param text seeds and ranges, such as `7,100-120` */
export function parseSeeds(text: string): number[] {
  return text.split(',').flatMap((part) => {
    const [, first, last = first] = /^(\d{1,9})(?:-(\d{1,9}))?$/.exec(part) ?? [];
    const count = Number(last) - Number(first) + 1;
    if (!(count >= 1 && count <= 100_000))
      throw new Error(`TEST_SEEDS is a list such as 7,100-120, with ranges of up to 100,000; not ${text}`);
    return seedsFrom(Number(first), count);
  });
}

/**
 * The seeds of a scenario that must pass with any seed: those of `TEST_SEEDS`, or else the fixed ones. `npm run seeds`
 * searches every test file that calls this. The title of each such test must have `seed %i`.
 */
export function seedsOr(fixed: readonly number[]): readonly number[] {
  const chosen = process.env['TEST_SEEDS'];
  return chosen === undefined ? fixed : parseSeeds(chosen);
}
