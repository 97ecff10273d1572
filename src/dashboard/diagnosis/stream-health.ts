import { TROUBLES_WITHOUT_LAG } from '../../protocol/operations/job-health.ts';
import type { QueueRow } from '../api/queues.ts';
import { rankOf } from '../readings/job-queues.ts';
import { LIMITS } from './limits.ts';

/**
 * The alert about a stream's lag goes by its oldest message. So that dates a backlog, and no page calls the stream
 * healthy meanwhile.
 */
export function streamHealth(judged: QueueRow | undefined, oldestMs: number | null): QueueRow | undefined {
  if (judged === undefined || oldestMs === null) return judged;
  const { trouble, topics, heldBy } = judged;
  if (trouble !== null)
    return TROUBLES_WITHOUT_LAG.has(trouble.kind) ? judged : { ...judged, trouble: { ...trouble, forMs: oldestMs } };
  if (oldestMs <= LIMITS.oldestMs || heldBy === 'pause') return judged;
  const kind = judged.workers === 0 ? 'noWorker' : 'behind';
  return { ...judged, rank: rankOf(kind), trouble: { kind, isStream: true, topic: topics[0] ?? '', forMs: oldestMs } };
}
