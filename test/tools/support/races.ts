import { vi } from 'vitest';

/**
 * A pending promise keeps some memory of each Promise.race() in which it has taken part.
 * @returns the highest number of races of one promise during the work
 */
export async function mostRacesOfOnePromise(work: () => Promise<unknown>): Promise<number> {
  using race = vi.spyOn(Promise, 'race');
  await work();

  const runners = race.mock.calls.flatMap(([promises]) => [...promises]);
  const byPromise = Map.groupBy(runners, (promise) => promise);
  return Math.max(0, ...byPromise.values().map(({ length }) => length));
}
