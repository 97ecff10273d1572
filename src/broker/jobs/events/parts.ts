import type { EventRow } from '../../../protocol/operations/job-events.ts';
import type { QueueState, TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { MessageIdIndex } from '../../ports.ts';
import type { StoredEntries } from '../../storage/search/stored-entries.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import { QueueEnds } from '../state/queue-ends.ts';
import { JournalReader } from './journal-reader.ts';

/** The limit for all errors, stacks, lines and results in one history or page of events. */
export const MAX_TEXT_BYTES = 1024 * 1024;

export interface EventParts {
  readonly context: BrokerContext;
  readonly reader: Reader;
  readonly entries: StoredEntries;
  readonly ids: MessageIdIndex;
}

export const sizeOf = ({ text, stack, json }: EventRow): number => (text ?? stack ?? json ?? '').length;

export function journalOf({ ids, context }: EventParts, group: string, topic: Pick<TopicState, 'id'>): JournalReader {
  return new JournalReader(ids, context.state.journal.ownerOf(group, topic.id), context.state);
}

/** Whether the group has, or may have, removed the job. Its texts must then stay hidden. */
export function isRemovedAt(
  { context }: Pick<EventParts, 'context'>,
  group: string,
  queue: QueueState,
  offset: number,
): boolean {
  return new QueueEnds(context.state, group, queue).mayBeRemoved(offset);
}
