import { TROUBLES_WITHOUT_LAG } from '../../protocol/operations/job-health.ts';
import type { QueueRow } from '../api/queues.ts';
import { rankOf } from '../readings/job-queues.ts';
import { LIMITS } from './limits.ts';

/**
 * The alert about a stream's lag goes by the age of its oldest message. The pages use the same age, so that none calls
 * a stream healthy while that alert fires.
 */
export function streamHealth(judged: QueueRow | undefined, oldestMs: number | null): QueueRow | undefined {
  if (judged === undefined || oldestMs === null) return judged;
  const { trouble, topics, heldBy } = judged;
  const age = { forMs: oldestMs, isMessageAge: true } as const;
  if (trouble !== null)
    return TROUBLES_WITHOUT_LAG.has(trouble.kind) ? judged : { ...judged, trouble: { ...trouble, ...age } };
  if (oldestMs <= LIMITS.oldestMs || heldBy === 'pause') return judged;
  const kind = judged.workers === 0 ? 'noWorker' : 'behind';
  return { ...judged, rank: rankOf(kind), trouble: { kind, isStream: true, topic: topics[0] ?? '', ...age } };
}
