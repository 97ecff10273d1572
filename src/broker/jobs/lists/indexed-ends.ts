import { equalBytes, readU32 } from '../../../base/bytes.ts';
import { ENTRY_HEADER_BYTES, Entry } from '../../../log/layout.ts';
import { messagesWithKey, UNINDEXED_KEYS_HASH } from '../../../protocol/batch-keys.ts';
import { dedupKeyOf } from '../../../protocol/dedup.ts';
import { parseMessageId } from '../../../protocol/message-id.ts';
import { batchCount } from '../../../protocol/record-batch.ts';
import { keyHash } from '../../../protocol/record-batch-encoder.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import { msgIdOf, scopedKeyHash } from '../../sending/dedup/state/indexed-keys.ts';
import type { Fact, JournalReader } from '../events/journal-reader.ts';
import { sightingsFor } from '../job-state.ts';
import { Tracer, type TracerParts } from '../trace.ts';

/** Each page looks up all jobs of its key, so their number is bounded. */
const MAX_JOBS = 256;
const SEARCH = {
  fromTimeMs: 0,
  toTimeMs: Number.MAX_SAFE_INTEGER,
  beforePosition: Number.MAX_SAFE_INTEGER,
  max: MAX_JOBS + 1,
} as const;

interface Scope {
  readonly group: string;
  readonly topic: TopicState;
  readonly journal: JournalReader;
}

/**
 * Finds the `finished` events of jobs by the indexes of keys and ids, in time that does not grow with the queue.
 * `finished.ts` uses it for a list that is filtered by key, and `rows.ts` to find the last end of a retried job.
 */
export class IndexedEnds {
  readonly #parts: TracerParts;
  readonly #tracer: Tracer;

  constructor(parts: TracerParts) {
    this.#parts = parts;
    this.#tracer = new Tracer(parts);
  }

  /**
   * @param key a business key or a deduplication key
   * @returns null if the caller must search all ends instead @throws as Tracer.follow()
   */
  async ofKey(scope: Scope, key: string): Promise<Fact[] | null> {
    // Before the journal's start, an older release has written the key index. It has not recorded which batches have
    // keys that it left out (UNINDEXED_KEYS_HASH), so the index could miss jobs.
    if (scope.journal.start().position > this.#parts.context.state.segments.startPosition) return null;

    const ids = await this.#idsWith(scope, key);
    if (ids === null) return null;

    const ends: Fact[] = [];
    for (const id of ids) ends.push(...(await this.ofJob(scope, id)));
    return ends;
  }

  /** The last end of each message of a job. Each retry of its dead letter adds a message. @throws as ofKey() */
  async ofJob({ group, topic, journal }: Scope, id: string): Promise<Fact[]> {
    const sightings = await this.#tracer.follow(topic, parseMessageId(id), [], (trace) => sightingsFor(group, trace));

    // By queue and offset, because a message and the copy that retention has made of it are both sighted.
    const ends = new Map<string, Fact>();
    for (const { queue, offset } of sightings) {
      if (queue.topic !== topic || offset === null) continue;
      const { facts } = await journal.ofJob(queue.queueId, offset);
      const end = facts.findLast(({ type }) => type === 'finished');
      if (end !== undefined) ends.set(`${queue.queueId} ${offset}`, end);
    }
    return [...ends.values()];
  }

  /** @returns null if there are too many jobs, or too many batches that may have the key */
  async #idsWith({ group, topic }: Scope, key: string): Promise<Set<string> | null> {
    const { context, entries, ids: index } = this.#parts;
    const { jobKeys, workerGroups } = context.state;
    const bytes = Buffer.from(key);

    // A deduplication key is indexed together with the group that has added its job, or with none.
    const groups = new Set([null, group, ...workerGroups.of(topic), ...jobKeys.groupsOf(topic.id)]);
    const dedupHashes = groups.values().map((each) => scopedKeyHash({ key: bytes, group: each }));

    const ids = new Set<string>();
    for (const hash of [keyHash(key), UNINDEXED_KEYS_HASH, ...dedupHashes]) {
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
