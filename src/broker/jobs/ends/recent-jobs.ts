import { formatMessageId } from '../../../protocol/message-id.ts';
import { Property } from '../../../protocol/properties.ts';
import { batchCount, batchIdHigh, batchIdLow } from '../../../protocol/record-batch.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import type { QueueState, TopicState } from '../../topics/state.ts';
import { propertiesOf, propertyOf } from '../trace.ts';
import type { Place } from './places.ts';

/** Of each of the two generations: 32,768 jobs without results. */
const MAX_BYTES = 8 * 1024 * 1024;
const JOB_BYTES = 256;

/** A job that was added with `keepResult` for this group. */
export interface RecentJob {
  readonly topic: TopicState;
  readonly group: string;
  readonly place: Place;
  /** Set once its result is applied. */
  json: string | undefined;
}

const bytesOf = (json = ''): number => 2 * json.length;

/**
 * The jobs that the leader has lately stored or was asked for, by id. It may forget any of them. It forgets all at a trim or a reset of
 * offsets, so that it never gives another answer than the log would.
 */
export class RecentJobs {
  readonly #state: BrokerStateMachine;
  #newer = new Map<string, RecentJob>();
  #older = new Map<string, RecentJob>();
  #newerBytes = 0;
  #startPosition = 0;
  #resets = 0;

  constructor(state: BrokerStateMachine) {
    this.#state = state;
  }

  find(topic: TopicState, group: string, id: string): RecentJob | undefined {
    this.#forgetOutdated();
    const newer = this.#newer.get(id);
    const job = newer ?? this.#older.get(id);
    if (job?.topic !== topic || job.group !== group) return undefined;
    if (newer === undefined) this.#put(id, job);
    return job;
  }

  /** Apply has appended a batch to its queue. */
  stored(queue: QueueState, batch: Uint8Array, baseOffset: number): void {
    const [high, low, count] = [batchIdHigh(batch, 0), batchIdLow(batch, 0), batchCount(batch, 0)];
    for (let i = 0; i < count; i++) {
      const group = propertyOf(batch, i, Property.keepResult);
      if (group === undefined || !this.#state.notes.isMarked(group, queue.topic.id)) continue;
      const { expiresAtMs, isReplay, onlyGroup = group } = propertiesOf(batch, i);
      // A replay may have a result from an earlier run.
      if (isReplay || onlyGroup !== group) continue;
      this.placed(queue.topic, group, formatMessageId({ high, low: low + i }), { queue, offset: baseOffset + i, expiresAtMs });
    }
  }

  placed(topic: TopicState, group: string, id: string, place: Place): void {
    if (this.find(topic, group, id)?.json === undefined) this.#put(id, { topic, group, place, json: undefined });
  }

  finished(topic: TopicState, group: string, id: string, json: string): void {
    const job = this.find(topic, group, id);
    if (job === undefined) return;
    job.json = json;
    this.#grow(bytesOf(json));
  }

  clear(): void {
    this.#newer.clear();
    this.#older.clear();
    this.#newerBytes = 0;
  }

  #forgetOutdated(): void {
    const startPosition = this.#state.startPosition();
    const { resets } = this.#state.pop;
    if (startPosition === this.#startPosition && resets === this.#resets) return;
    this.#startPosition = startPosition;
    this.#resets = resets;
    this.clear();
  }

  #put(id: string, job: RecentJob): void {
    this.#newer.set(id, job);
    this.#grow(JOB_BYTES + bytesOf(job.json));
  }

  #grow(bytes: number): void {
    this.#newerBytes += bytes;
    if (this.#newerBytes < MAX_BYTES) return;
    this.#older = this.#newer;
    this.#newer = new Map();
    this.#newerBytes = 0;
  }
}
