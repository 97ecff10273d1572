import { equalBytes, readU32 } from '../../../base/bytes.ts';
import { ENTRY_HEADER_BYTES, Entry } from '../../../log/layout.ts';
import { messagesWithKey } from '../../../protocol/batch-keys.ts';
import { dedupKeyOf } from '../../../protocol/dedup.ts';
import { parseMessageId } from '../../../protocol/message-id.ts';
import { batchCount } from '../../../protocol/record-batch.ts';
import { keyHash } from '../../../protocol/record-batch-encoder.ts';
import { msgIdOf, scopedKeyHash } from '../../dedup/state/indexed-keys.ts';
import type { TopicState } from '../../topics/state/topics.ts';
import { Tracer, type TracerParts } from '../trace.ts';

/** Each page looks up all jobs of its key, so their number is bounded. */
const MAX_JOBS = 256;
const SEARCH = {
  fromTimeMs: 0,
  toTimeMs: Number.MAX_SAFE_INTEGER,
  beforePosition: Number.MAX_SAFE_INTEGER,
  max: MAX_JOBS + 1,
} as const;

export interface QueuePlace {
  readonly queueId: number;
  readonly offset: number;
}

/** Finds the jobs of a business key or a deduplication key by the key index, in time that does not grow with the queue. */
export class KeyedJobs {
  readonly #parts: TracerParts;
  readonly #tracer: Tracer;

  constructor(parts: TracerParts) {
    this.#parts = parts;
    this.#tracer = new Tracer(parts);
  }

  /** @returns their places in the topic's queues; null if the key has too many jobs @throws as Tracer.follow() */
  async placesOf(
    { group, topic }: { readonly group: string; readonly topic: TopicState },
    key: string,
  ): Promise<QueuePlace[] | null> {
    const ids = await this.#idsOf(group, topic, key);
    if (ids === null) return null;

    // A job and the copy that retention has made of it have the same place.
    const places = new Map<string, QueuePlace>();
    for (const id of ids) {
      const found = await this.#tracer.follow(topic, parseMessageId(id), [], ({ sightings }) => sightings);
      for (const { queue, offset } of found) {
        const { queueId } = queue;
        if (queue.topic === topic && offset !== null) places.set(`${queueId} ${offset}`, { queueId, offset });
      }
    }
    return [...places.values()];
  }

  async #idsOf(group: string, topic: TopicState, key: string): Promise<Set<string> | null> {
    const { context, entries, ids: index } = this.#parts;
    const bytes = Buffer.from(key);
    // A deduplication key is indexed with the group that it follows, or with none.
    const scopes = new Set([null, group, ...context.state.jobKeys.groupsOf(topic.id)]);
    const hashes = [keyHash(key), ...scopes.values().map((scope) => scopedKeyHash({ key: bytes, group: scope }))];

    const ids = new Set<string>();
    for (const hash of hashes) {
      const { positions, restBefore } = await index.findKey(topic.id, hash, SEARCH);
      if (restBefore !== null) return null;

      for (const position of positions) {
        if (context.scheduler.shouldYield()) await context.scheduler.pause('request');
        const entry = await entries.at(position);
        if (entry === null || readU32(entry, Entry.topicId) !== topic.id) continue;

        const batch = entry.subarray(ENTRY_HEADER_BYTES);
        for (const i of indexesWithKey(batch, key, bytes)) ids.add(msgIdOf(batch, i));
        if (ids.size > MAX_JOBS) return null;
      }
    }
    return ids;
  }
}

function indexesWithKey(batch: Uint8Array, key: string, bytes: Uint8Array): number[] {
  const count = batchCount(batch, 0);
  const found = messagesWithKey(batch, key, count);
  for (let i = 0; i < count; i++) {
    const dedupKey = dedupKeyOf(batch, i);
    if (dedupKey !== null && equalBytes(dedupKey, bytes)) found.push(i);
  }
  return found;
}
