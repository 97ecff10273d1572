import { equalBytes, readU32, readU53 } from '../../../base/bytes.ts';
import { ENTRY_HEADER_BYTES, Entry } from '../../../log/layout.ts';
import { findMessageProperty } from '../../../protocol/batch-keys.ts';
import { dedupGroupOf } from '../../../protocol/dedup.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { retriedLetterOf } from '../../../protocol/letter-retry.ts';
import { topicNotFound } from '../../../protocol/names.ts';
import type { NewestJob } from '../../../protocol/operations/dedup.ts';
import type { RequestBody, ResponseBody } from '../../../protocol/operations.ts';
import { Property } from '../../../protocol/properties.ts';
import { batchCount } from '../../../protocol/record-batch.ts';
import type { BrokerContext } from '../../context.ts';
import type { MessageIdIndex } from '../../ports.ts';
import type { StoredEntries } from '../../storage/search/stored-entries.ts';
import { holderOf, msgIdOf, type ScopedKey, scopedKeyHash, scopedKeyOf } from './state/indexed-keys.ts';

/** Requests that read the log at a time. Clients repeat the others. */
const MAX_READING = 256;
/**
 * The index is searched for one entry at a time, newest first. The first is nearly always the wanted job, and a key can
 * have thousands of older ones.
 */
const SEARCH = { fromTimeMs: 0, toTimeMs: Number.MAX_SAFE_INTEGER, max: 1 } as const;

type Answer = ResponseBody<'dedupKeyNewest'>;

/**
 * Answers `dedupKeyNewest`: finds the last job that has taken a deduplication key, also if the key is free again.
 * Clients ask when a program names a job by its key, for example to get its result or to retry its dead letter.
 *
 * The tables of keys forget a free key, so the search uses the key index (state/indexed-keys.ts) and reads the log.
 */
export class NewestJobs {
  readonly #context: BrokerContext;
  readonly #entries: StoredEntries;
  readonly #ids: MessageIdIndex;
  #reading = 0;

  constructor(context: BrokerContext, entries: StoredEntries, ids: MessageIdIndex) {
    this.#context = context;
    this.#entries = entries;
    this.#ids = ids;
  }

  /**
   * Call it behind a read barrier.
   * @throws LedgerError TOPIC_NOT_FOUND, TOO_MANY, NOT_READY, REPAIRING
   */
  find({ topic, group, key }: RequestBody<'dedupKeyNewest'>): Promise<Answer> {
    const { topics } = this.#context.state;
    const topicId = topics.named(topic)?.id;
    if (topicId === undefined) throw topicNotFound(topic);
    if (this.#reading >= MAX_READING)
      throw new LedgerError('TOO_MANY', `${MAX_READING} keys are being looked up, the maximum; try again`);

    this.#reading++;
    const look = (): Promise<Answer> => this.#look(topicId, Buffer.from(key), group);
    return this.#entries.steadily(look, ({ job }) => job !== undefined).finally(() => this.#reading--);
  }

  /** One search, under the key of each consumer group and under the key with a window. @param group '': all groups */
  async #look(topicId: number, key: Uint8Array, group: string): Promise<Answer> {
    const groups = group === '' ? this.#context.state.jobKeys.groupsOf(topicId) : [group];
    const found: (NewestJob | null)[] = [];
    for (const scope of [...groups, null]) found.push(await this.#newest(topicId, { key, group: scope }));

    const [job] = found.filter((each) => each !== null).sort((a, b) => b.storedMs - a.storedMs);
    return { ...(job !== undefined && { job }), deletedUntilMs: this.#context.state.segments.deletedUntilMs };
  }

  async #newest(topicId: number, wanted: ScopedKey): Promise<NewestJob | null> {
    const { replica, state } = this.#context;
    const nowMs = Math.floor(replica.logTimeMs());
    const holder = holderOf(state, topicId, wanted, nowMs);
    const indexed = await this.#indexed(topicId, wanted);
    // A taken key may be missing from the index: retention has deleted its job's entry, or the job was stored before
    // keys were indexed. The table's answer counts then.
    return holder === null ? indexed : { msgId: holder.msgId, storedMs: 0, ...indexed, hadKeyMs: nowMs };
  }

  /**
   * The newest job that the key index has for a key.
   *
   * A job with only a `dedupWindowMs` takes no key when its dead letter is retried. So the entry of that retry may
   * follow the entry of a newer job, and counts only if retention has deleted all other entries of the key.
   */
  async #indexed(topicId: number, wanted: ScopedKey): Promise<NewestJob | null> {
    let retried: NewestJob | null = null;
    for (let beforePosition: number | null = Number.MAX_SAFE_INTEGER; beforePosition !== null;) {
      const { positions, restBefore } = await this.#ids.findKey(topicId, scopedKeyHash(wanted), {
        ...SEARCH,
        beforePosition,
      });
      for (const position of positions) {
        const entry = await this.#entries.at(position);
        if (entry === null || readU32(entry, Entry.topicId) !== topicId) continue;
        const batch = entry.subarray(ENTRY_HEADER_BYTES);
        const msgId = idWithKey(batch, wanted);
        if (msgId === null) continue;

        const job = {
          msgId,
          storedMs: readU53(entry, Entry.logTimeMs),
          hadKeyMs: await this.#entries.timeAt(position),
        };
        if (isRetryWithWindow(batch)) retried ??= job;
        else return retried?.msgId === msgId ? { ...job, hadKeyMs: retried.hadKeyMs } : job;
      }
      beforePosition = restBefore;
    }
    return retried;
  }
}

const isRetryWithWindow = (batch: Uint8Array): boolean =>
  retriedLetterOf(batch) !== null &&
  dedupGroupOf(batch, 0) === null &&
  findMessageProperty(batch, 0, Property.dedupWindowMs) !== null;

function idWithKey(batch: Uint8Array, { key, group }: ScopedKey): string | null {
  for (let i = 0; i < batchCount(batch, 0); i++) {
    const own = scopedKeyOf(batch, i);
    if (own?.group === group && equalBytes(own.key, key)) return msgIdOf(batch, i);
  }
  return null;
}
