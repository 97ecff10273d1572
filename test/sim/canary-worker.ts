import type { Canary } from './canaries/canary.ts';
import { CANARIES, runCanary } from './canaries.ts';
import type { SeedFailure } from './run-seeds.ts';

/** What the search for one planted bug found. */
export interface CanarySearch {
  readonly failure: SeedFailure | null;
  readonly seconds: number;
}

// As in runSeeds(): errors without stacks save a tenth of the time.
Error.stackTraceLimit = 0;

/**
 * A process of canary.ts: gets the index of a planted bug in CANARIES and answers with the result, one after the other.
 * Its argument is the first seed.
 */
process.on('message', async (at: number) => {
  const startedMs = performance.now();
  const failure = await runCanary(CANARIES[at] as Canary, Number(process.argv[2]));
  process.send?.({ failure, seconds: (performance.now() - startedMs) / 1000 } satisfies CanarySearch);
});
