import type { DeadLetter } from '../../client/admin/dead-letter.ts';
import { ANSWER_MS } from '../cluster.ts';
import type { Sources } from '../sources.ts';
import { findDeadLetters } from './find-dead-letters.ts';

/** For all consumer groups together. */
const SEARCH_MS = 3_000;
const STEP = { cursor: null, pageSize: 256, enough: Number.POSITIVE_INFINITY, timeoutMs: ANSWER_MS } as const;

interface Found {
  readonly letters: readonly DeadLetter[];
  /** false: the time was over, or a broker group did not answer. */
  readonly isComplete: boolean;
}

/** A dead letter has given up its deduplication key, and no index has that. So this reads the newest letters. */
export async function deadLettersWithKey(sources: Sources, topic: string | null, dedupKey: string): Promise<Found> {
  const { cluster, lists } = sources;
  const untilMs = cluster.clock.monotonicMs() + SEARCH_MS;
  const { groups } = (await lists.groups.fresh()).value;
  const smallestFirst = [...groups.values()]
    .filter(({ deadLetters }) => deadLetters > 0)
    .sort((a, b) => a.deadLetters - b.deadLetters);
  const filter = { dedupKey, notReplayed: true, ...(topic !== null && { topic }) };

  const letters: DeadLetter[] = [];
  let isComplete = true;
  for (const { group } of smallestFirst) {
    const searchTimeoutMs = untilMs - cluster.clock.monotonicMs();
    if (searchTimeoutMs <= 0) return { letters, isComplete: false };

    const found = await findDeadLetters(sources, group, filter, { ...STEP, searchTimeoutMs });
    letters.push(...found.letters);
    isComplete &&= found.next === null && found.failed.every(({ error }) => error.code === 'NO_PERMISSION');
  }
  return { letters, isComplete };
}
