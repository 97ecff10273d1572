/**
 * One bad message fails its whole batch. So batches shrink as their messages fail, until the bad one runs alone. The
 * sizes follow from the number of attempts, because a retry may come to another process, and with other neighbours.
 */

/** Most failures pass by themselves, so the first retry is not split. */
const WHOLE_ATTEMPTS = 2;

/**
 * Largest batch in which a message may make this attempt. Its last retry runs alone, so that it never dies for a
 * neighbour.
 */
export function batchLimit(batchSize: number, attempt: number, maxAttempts: number): number {
  if (attempt > 1 && attempt >= maxAttempts) return 1;
  return attempt <= WHOLE_ATTEMPTS ? batchSize : Math.max(1, Math.ceil(batchSize / 2 ** (attempt - WHOLE_ATTEMPTS)));
}

/** Splits a batch into the calls that its limits allow, and keeps its order. @param limitOf as batchLimit() */
export function partsOf<T>(batch: readonly T[], batchSize: number, limitOf: (item: T) => number): T[][] {
  const parts: T[][] = [];
  for (const run of runsOf(batch, limitOf)) {
    const limit = limitOf(run[0] as T);
    // A batch that was never full must shrink, too.
    const size = limit === batchSize ? limit : Math.min(limit, Math.ceil(run.length / 2));
    for (let from = 0; from < run.length; from += size) parts.push(run.slice(from, from + size));
  }
  return parts;
}

/** The longest runs of neighbours that have the same key. */
function runsOf<T>(items: readonly T[], keyOf: (item: T) => number): T[][] {
  const runs: T[][] = [];
  let previous: number | null = null;
  for (const item of items) {
    const key = keyOf(item);
    if (key === previous) runs.at(-1)?.push(item);
    else runs.push([item]);
    previous = key;
  }
  return runs;
}
