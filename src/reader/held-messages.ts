import type { TopicState } from '../broker/admin/topics/state/topics.ts';
import type { HalfMessage } from '../broker/sending/transactions/state/half-messages.ts';
import { referenceOfCommit } from '../broker/sending/transactions/state/transactions.ts';
import type { BrokerStateMachine } from '../broker/state/state-machine.ts';
import type { FoundBatch, StoredBatches } from './stored-batches.ts';

export interface HeldMessage {
  readonly half: HalfMessage;
  readonly topic: string;
  /** null if its bytes are gone. */
  readonly found: Omit<FoundBatch, 'cursor'> | null;
}

/**
 * The committed messages that wait behind an undecided transaction in one state. They are in no queue, so no replay of
 * the log finds them. Those of a key come in the order of their waitlist.
 */
export async function* heldMessages(
  state: BrokerStateMachine,
  batches: StoredBatches,
  isWanted: (topic: TopicState) => boolean,
): AsyncGenerator<HeldMessage> {
  for (const waitlist of state.transactions.waitlists.all()) {
    for (const half of waitlist.halves) {
      const topic = state.topics.withId(half.topicId);
      if (half.isHeld !== true || topic === undefined || !isWanted(topic)) continue;

      const place = { topic: topic.name, queueId: half.queueId, baseOffset: 0, timeMs: half.storedMs };
      const batch = await batches.ofReference(referenceOfCommit(half), place, state);
      yield { half, topic: topic.name, found: batch === null ? null : { batch, isHeld: true } };
    }
  }
}
