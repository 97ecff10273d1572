import { formatMessageId } from '../../../protocol/message-id.ts';
import { Property } from '../../../protocol/properties.ts';
import { batchCount, batchIdHigh, batchIdLow } from '../../../protocol/record-batch.ts';
import type { QueueState, TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import { propertiesOf, propertyOf } from '../trace.ts';
import type { JobLocation } from './places.ts';

/** The size of one generation of a cache. A place counts as JOB_BYTES, so a generation has 32,768 of them. */
const MAX_BYTES = 8 * 1024 * 1024;
const JOB_BYTES = 256;

interface Row<T> {
  readonly topic: TopicState;
  readonly group: string;
  readonly value: T;
  readonly bytes: number;
}

/**
 * Values by job. When the newer generation is full, the older one is dropped. A value that is used moves to the newer
 * one.
 */
class Generations<T> {
  #newer = new Map<string, Row<T>>();
  #older = new Map<string, Row<T>>();
  #newerBytes = 0;

  get(topic: TopicState, group: string, id: string): T | undefined {
    const newer = this.#newer.get(id);
    const row = newer ?? this.#older.get(id);
    if (row?.topic !== topic || row.group !== group) return undefined;
    if (newer === undefined) this.set(id, row);
    return row.value;
  }

  set(id: string, row: Row<T>): void {
    this.#newer.set(id, row);
    this.#newerBytes += row.bytes;
    if (this.#newerBytes < MAX_BYTES) return;
    this.#older = this.#newer;
    this.#newer = new Map();
    this.#newerBytes = 0;
  }

  clear(): void {
    this.#newer.clear();
    this.#older.clear();
    this.#newerBytes = 0;
  }
}

/**
 * A cache of the places and results of jobs with `keepResult`, at the leader. A job enters it when apply stores it, or
 * when it is traced. The cache may forget any job. It forgets all at a trim or a reset of offsets, so that it never
 * gives another answer than the log would.
 */
export class RecentJobs {
  readonly #state: BrokerStateMachine;
  readonly #places = new Generations<JobLocation>();
  /** A separate cache, so that large results cannot displace the places of jobs that callers wait for. */
  readonly #results = new Generations<string>();
  /** The log's start and the number of resets when the caches were last checked. A change empties them. */
  #startPosition = 0;
  #resets = 0;

  constructor(state: BrokerStateMachine) {
    this.#state = state;
  }

  /** @returns the JSON of its result, or else its last known place */
  find(topic: TopicState, group: string, id: string): string | JobLocation | undefined {
    this.#forgetOutdated();
    return this.#results.get(topic, group, id) ?? this.#places.get(topic, group, id);
  }

  /** Apply has appended a batch to its queue. */
  stored(queue: QueueState, batch: Uint8Array, baseOffset: number): void {
    const high = batchIdHigh(batch, 0);
    const low = batchIdLow(batch, 0);
    const count = batchCount(batch, 0);
    for (let i = 0; i < count; i++) {
      const group = propertyOf(batch, i, Property.keepResult);
      if (group === undefined || !this.#state.notes.isMarked(group, queue.topic.id)) continue;
      const { expiresAtMs, isReplay, onlyGroup = group } = propertiesOf(batch, i);
      // A replay may have a result from an earlier run.
      if (isReplay || onlyGroup !== group) continue;
      this.placed(queue.topic, group, formatMessageId({ high, low: low + i }), {
        queue,
        offset: baseOffset + i,
        expiresAtMs,
      });
    }
  }

  placed(topic: TopicState, group: string, id: string, place: JobLocation): void {
    this.#forgetOutdated();
    this.#places.set(id, { topic, group, value: place, bytes: JOB_BYTES });
  }

  /**
   * Apply has accepted a result. It is cached only if its job is: the results of an old backlog are seldom requested.
   */
  finished(topic: TopicState, group: string, id: string, json: string): void {
    if (this.find(topic, group, id) !== undefined)
      this.#results.set(id, { topic, group, value: json, bytes: JOB_BYTES + 2 * json.length });
  }

  clear(): void {
    this.#places.clear();
    this.#results.clear();
  }

  #forgetOutdated(): void {
    const startPosition = this.#state.startPosition();
    const { resets } = this.#state.pop;
    if (startPosition === this.#startPosition && resets === this.#resets) return;
    this.#startPosition = startPosition;
    this.#resets = resets;
    this.clear();
  }
}
