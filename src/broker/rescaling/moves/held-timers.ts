/**
 * While a topic has a hold (`state/key-moves.ts`), the leader postpones two kinds of delayed messages when they are
 * due:
 *
 *  - A message whose ordering key now has another queue. In the old queue, it would run beside the later messages of
 *    its key. It waits for a parcel.
 *  - A *successor*: a message with a delay level that is already in the new queue of its key. It would overtake earlier
 *    messages of its key and level that are still on their way. When those have arrived from all broker groups, a last
 *    walk *releases* the successors: it gives them new timers, behind the messages that have arrived.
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
 * Bounds of the time by which a held timer is postponed. Each postponement appends a reference to the log, so the time
 * doubles. That makes no message late, because a parcel gives it the due time that its sender asked for. The upper
 * bound is needed because lookups search for a postponed timer only up to the next bucket of the wheel.
 */
const FIRST_LOOK_MS = 1_000;
const LONGEST_LOOK_MS = BUCKET_MS;

const hasMoved = (batch: WaitingBatch, queues: KeyQueues, i: number): boolean =>
  'orderingKeyHash' in (batch.keyMove(queues, i)?.key ?? {});

const mustWait = (batch: WaitingBatch, queues: KeyQueues, i: number): boolean =>
  hasMoved(batch, queues, i) || batch.isSuccessor(queues, i);

/**
 * Whether the hold makes any message of this batch wait. A batch that no parcel can take (see WaitingBatch.open()) is
 * never held, because it would wait for ever.
 */
export function isHeld(batch: WaitingBatch, queues: KeyQueues, waits = mustWait): boolean {
  return batch.indexes().some((i) => waits(batch, queues, i)) && batch.open() !== null;
}

/**
 * Refuses to deliver a delayed job early if it may be in the wrong queue. That includes a sealed topic, whose hold may
 * begin before the entry that delivers the job is applied.
 * @throws LedgerError BUSY, which clients retry
 */
export function checkMayRunEarly(state: BrokerStateMachine, topic: TopicState, batch: WaitingBatch): void {
  if (state.seals.sealing.has(topic.id)) throw new LedgerError('BUSY', `the queues of ${topic.name} are changing`);

  if (state.keyMoves.holds.has(topic.id) && isHeld(batch, new KeyQueues(state, topic), hasMoved)) {
    throw new LedgerError('BUSY', `the job has not followed its key yet; ${resumeText(state, topic)}`);
  }
}

/**
 * Decides which of the due timers a hold postpones. If only some messages of a batch must wait, the others are
 * delivered now, or later messages of their keys would overtake them.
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
