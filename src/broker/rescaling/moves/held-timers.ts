/**
 * A hold postpones two kinds of delayed messages.
 * - One whose ordering key has another queue. In its old queue, it would run beside the later ones of its key.
 * - A *successor*: it has a delay level, and waits in the new queue of its key. It would overtake the earlier ones of its
 *   level. When those have arrived from all broker groups, a last walk releases the successors.
 */
import { LedgerError } from '../../../protocol/errors.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { BUCKET_MS } from '../../sending/delay/state/timer-wheel.ts';
import type { Postponement, WaitingReferences } from '../../sending/delay/waiting-references.ts';
import type { DeliveryReference } from '../../sending/references/state/delivery.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import { KeyQueues } from './key-queues.ts';
import { resumeText } from './remains.ts';
import { batchesOf, type WaitingBatch } from './waiting-batch.ts';

/**
 * Bounds of the time until the next look at a held timer. Each look appends a reference to the log, so the time doubles.
 * No message is late because of it: a parcel has the due time that was asked for. Lookups search only the next bucket
 * for a postponed timer.
 */
const FIRST_LOOK_MS = 1_000;
const LONGEST_LOOK_MS = BUCKET_MS;

const hasMoved = (batch: WaitingBatch, queues: KeyQueues, i: number): boolean =>
  'orderingKeyHash' in (batch.keyMove(queues, i)?.key ?? {});

const mustWait = (batch: WaitingBatch, queues: KeyQueues, i: number): boolean =>
  hasMoved(batch, queues, i) || batch.isSuccessor(queues, i);

/** Whether the hold keeps a batch back. */
export function isHeld(batch: WaitingBatch, queues: KeyQueues, waits = mustWait): boolean {
  return batch.indexes().some((i) => waits(batch, queues, i)) && batch.open() !== null;
}

/**
 * A sealed topic may get its hold before the entry that runs the job.
 * @throws LedgerError BUSY, which clients retry
 */
export function checkMayRunEarly(state: BrokerStateMachine, topic: TopicState, batch: WaitingBatch): void {
  if (state.seals.sealing.has(topic.id)) throw new LedgerError('BUSY', `the queues of ${topic.name} are changing`);

  if (state.keyMoves.holds.has(topic.id) && isHeld(batch, new KeyQueues(state, topic), hasMoved)) {
    throw new LedgerError('BUSY', `the job has not followed its key yet; ${resumeText(state, topic)}`);
  }
}

/**
 * The messages of a held batch that need not wait are delivered, or later ones of their keys would overtake them.
 * @returns for each due timer, how it waits for its parcel; undefined: it can be delivered
 * @throws as WaitingReferences.entriesOf()
 */
export async function heldPostponements(
  context: BrokerContext,
  waiting: WaitingReferences,
  references: readonly DeliveryReference[],
): Promise<(Postponement | undefined)[]> {
  const { replica, state } = context;
  const postponements = references.map((): Postponement | undefined => undefined);
  const timers = references.map((reference, at) => ({ reference, at }));
  const sends = timers.filter(({ reference }) => reference.attempts === 0);

  for (const [topicId, own] of Map.groupBy(sends, ({ reference }) => reference.topicId)) {
    if (!state.keyMoves.holds.has(topicId)) continue;

    const queues = new KeyQueues(state, state.topics.withId(topicId) as TopicState);
    for await (const [{ at }, batch] of batchesOf(context, waiting, own)) {
      if (!isHeld(batch, queues)) continue;
      const overdueMs = Math.floor(replica.logTimeMs() - batch.askedDueMs);
      postponements[at] = {
        waitMs: Math.min(Math.max(FIRST_LOOK_MS, overdueMs), LONGEST_LOOK_MS),
        except: batch.indexes().filter((i) => !mustWait(batch, queues, i)),
      };
    }
  }
  return postponements;
}
