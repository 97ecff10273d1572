import { Property } from '../../../../protocol/properties.ts';
import type { QueueState } from '../../../admin/topics/state/topics.ts';
import type { ReadResult } from '../../../streams/pull/pull-result.ts';
import type { Reader } from '../../../streams/pull/reader.ts';
import { messagesOf, propertyRange } from '../serving/read-messages.ts';
import { NO_KEY } from './key.ts';
import type { OwnKeys } from './own-keys.ts';

/** Bytes of one read for keys. */
const READ_BYTES = 2 * 1024 * 1024;
/** The index serves all consumers of a group, so its reads do not depend on the connection of one. */
const NO_SESSION = { closed: false, congested: false } as const;

/**
 * Reads messages to learn their ordering keys. The read may end before the last of them.
 * @param only their offsets: ascending, and not empty
 */
export async function readForKeys(
  reader: Reader,
  queue: QueueState,
  only: readonly number[],
): Promise<ReadResult | null> {
  const offset = only[0] as number;
  const endOffset = (only.at(-1) as number) + 1;
  const bounds = { maxBytes: READ_BYTES, maxMessages: Number.POSITIVE_INFINITY, maxExcess: 1 };
  return await reader.read(queue, {
    offset,
    endOffset,
    only,
    ...bounds,
    tagHashes: [],
    sql: null,
    sharesReads: true,
    session: NO_SESSION,
  });
}

/**
 * Hashes the ordering keys of the messages that were read. A collision only makes two keys share their order and the
 * common limits: a key with its own limit or pause is told apart by its text.
 * @returns a function that must be called with ascending offsets
 */
export function keyHashesOf(read: ReadResult, ownKeys: OwnKeys): (offset: number) => number {
  const messageAt = messagesOf(read);
  return (offset) => {
    const message = messageAt(offset);
    const key = message && propertyRange(message, Property.shardingKey);
    return message === null || key === null ? NO_KEY : ownKeys.idOf(message.bytes, key.from, key.to);
  };
}
