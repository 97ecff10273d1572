/**
 * # Jobs that outlast their messages
 *
 * A job can be looked up for the retention time after its end. But a trim deletes the message of an old job as soon as
 * the job has ended, and only the message says which id an offset has. So an entry that delivers a job from an earlier
 * segment repeats the job's id, and the key index finds that entry by the id.
 *
 * Say that the retention is 72 hours, and that a job succeeds after 70. Two hours later, a trim can delete its message.
 * The last delivery stays for another 70 hours. It leads from the id to the offset, and the journal has the rest.
 */
import { equalBytes } from '../../../base/bytes.ts';
import type { MessageId } from '../../../protocol/message-id.ts';
import { Property } from '../../../protocol/properties.ts';
import { batchCount, batchIdHigh, batchIdLow } from '../../../protocol/record-batch.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { Asked } from '../../requests/proposals/pending-commands.ts';
import type { Command } from '../../state/commands.ts';
import type { Segments } from '../../storage/retention/state/segments.ts';
import type { ReadResult } from '../../streams/pull/pull-result.ts';
import { type ReadMessage, textOf } from '../pop/serving/read-messages.ts';
import { expiryOf } from '../pop/serving/runnable.ts';
import type { EventParts } from './parts.ts';
import { type TakenIds, takenHash } from './state/taken-ids.ts';
import type { EventTexts } from './texts.ts';

/** Only the newest entries are read for one id. The id shares its hash with its neighbours, and with other groups. */
const SEARCH = {
  fromTimeMs: 0,
  toTimeMs: Number.MAX_SAFE_INTEGER,
  beforePosition: Number.MAX_SAFE_INTEGER,
  max: 4_096,
} as const;

/** Where a group has got a job. */
export interface FormerPlace {
  readonly group: string;
  readonly queueId: number;
  readonly offset: number;
  /** The job has expired by then; Infinity: it has no expiry, or that is not known. */
  readonly expiresAtMs: number;
}

/**
 * The ids that an entry must repeat if it delivers the jobs of this read to the group. Jobs that were stored after the
 * last trim point of the log need none: no trim can separate them from their delivery.
 */
export function takenIdsOf(segments: Segments, group: string, queueId: number, read: ReadResult): TakenIds[] {
  const { batches, raw: bytes, headroomBytes, nextOffset } = read;
  const lastPlace = segments.starts.at(-1);
  if (bytes === null || lastPlace === undefined) return [];

  const all: TakenIds[] = [];
  let next = headroomBytes;
  for (const { baseOffset, logTimeMs, sizeBytes, reference } of batches) {
    const at = next;
    next += sizeBytes;
    if (logTimeMs > lastPlace.logTimeMs) break;

    const first = { bytes, at, index: reference?.messageIndex ?? 0, logTimeMs };
    if ((textOf(first, Property.onlyGroup) ?? group) !== group) continue;

    const inBatch = reference === undefined ? batchCount(bytes, at) : (reference.count ?? 1);
    const count = Math.min(inBatch, nextOffset - baseOffset);
    // A copy, because a long attempt keeps its ids.
    const high = Uint8Array.from(batchIdHigh(bytes, at));
    const ids = [queueId, baseOffset, count, high, batchIdLow(bytes, at) + first.index] as const;
    const expiresAtMs = lastExpiryOf(first, count);
    all.push(Number.isFinite(expiresAtMs) ? [...ids, expiresAtMs] : ids);
  }
  return all;
}

function lastExpiryOf(first: ReadMessage, count: number): number {
  let lastMs = 0;
  for (let i = 0; i < count && Number.isFinite(lastMs); i++)
    lastMs = Math.max(lastMs, expiryOf({ ...first, index: first.index + i }));
  return lastMs;
}

/** Adds a job's id to the envelope of a command that ends the job, because it may never have been delivered. */
export function repeatingId(asked: Asked, queueId: number, offset: number, { high, low }: MessageId): Asked {
  return repeating(asked, [[queueId, offset, 1, high, low]]);
}

export function repeating(asked: Asked | undefined, ids: readonly TakenIds[]): Asked {
  return { key: null, ...asked, envelope: { actor: asked?.envelope?.actor ?? '', ids } };
}

/** @returns a place for each entry that has repeated the id, newest first @throws LedgerError REPAIRING */
export async function formerPlacesOf(
  { context: { scheduler }, ids: index }: EventParts,
  texts: EventTexts,
  topic: TopicState,
  id: MessageId,
): Promise<FormerPlace[]> {
  const places: FormerPlace[] = [];
  for (const position of (await index.findKey(0, takenHash(id), SEARCH)).positions) {
    if (scheduler.shouldYield()) await scheduler.pause('request');
    const { command, ids = [] } = (await texts.at(position)) ?? {};
    if (command === undefined || !('group' in command)) continue;

    for (const [queueId, offset, count, high, low, expiresAtMs = Number.POSITIVE_INFINITY] of ids) {
      const hasId = id.low >= low && id.low < low + count && equalBytes(high, id.high);
      if (hasId && isInTopic(command, topic, queueId, offset))
        places.push({ group: command.group, queueId, offset: offset + id.low - low, expiresAtMs });
    }
  }
  return places;
}

/** One removal can have the dead letters of several topics. */
function isInTopic(command: Command, { id }: TopicState, queueId: number, offset: number): boolean {
  if (command.type !== 'jobCopiesRemove') return 'topicId' in command && command.topicId === id;
  return command.copies.some(([topicId, inQueue, at]) => topicId === id && inQueue === queueId && at === offset);
}
