import { AssertionError } from '../../../base/assert.ts';
import { take } from '../../../base/take.ts';
import type { Task } from '../../../base/task.ts';
import { Property } from '../../../protocol/properties.ts';
import type { BrokerContext } from '../../context.ts';
import { readForKeys } from '../../pop/by-key/key-hashes.ts';
import { KeyIndex } from '../../pop/by-key/key-index.ts';
import type { Checkpoint } from '../../pop/checkpoints.ts';
import type { Place } from '../../pop/pop-queue.ts';
import { messagesOf, type ReadMessage, textOf } from '../../pop/read-messages.ts';
import { expiryOf } from '../../pop/runnable.ts';
import type { Reader } from '../../pull/reader.ts';
import { Rounds } from '../ends/rounds.ts';
import { type PartPool, PartWatch, partsOf } from './part-watch.ts';
import { keyOfPlace, type SleepingJob, type Wakes } from './wakes.ts';

/** Neighbours share a read of their batch. */
const READ_TOGETHER = 256;

interface Sleeper extends SleepingJob {
  expiresAtMs: number;
  /** null while its list is being read. */
  watch: PartWatch | null;
  /** There was no room for all its parts. The last one usually ends last, and the others are watched then. */
  watchesOnlyLast: boolean;
  hasWaited: boolean;
}

interface Parts {
  readonly context: BrokerContext;
  readonly reader: Reader;
  readonly pool: PartPool;
  readonly wakes: Wakes;
}

const offsetOf = ({ checkpoint }: Sleeper): number => checkpoint.baseOffset;

/** Watches the parts of each sleeping job, and wakes it when they have ended. In any doubt it wakes the job, too: the look decides. */
export class Sleepers {
  readonly #parts: Parts;
  readonly #sleepers = new Map<string, Sleeper>();
  readonly #rounds: Rounds<Sleeper>;
  readonly #unread = new Set<Sleeper>();
  #isReading = false;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#rounds = new Rounds(parts.context, this.#sleepers, (sleeper) => this.#visit(sleeper));
  }

  /** Takes over the jobs that fell asleep under earlier leaders. */
  *rebuild(): Task {
    const { scheduler, state } = this.#parts.context;
    for (const queue of state.pop.withSleepers())
      for (const checkpoint of queue.checkpoints.values()) {
        if (checkpoint.isSleeping) this.add(queue, checkpoint);
        if (scheduler.shouldYield(4)) yield;
      }
  }

  add(queue: Place, checkpoint: Checkpoint): void {
    const key = keyOfPlace(queue, checkpoint.baseOffset);
    const earlier = this.#sleepers.get(key);
    if (earlier !== undefined) this.#forget(earlier);

    const sleeper = {
      key,
      queue,
      checkpoint,
      expiresAtMs: Number.POSITIVE_INFINITY,
      watch: null,
      watchesOnlyLast: false,
      hasWaited: false,
    };
    this.#sleepers.set(key, sleeper);
    this.#rounds.start();
    this.#readSoon(sleeper);
  }

  /** As PartWatch.note(). */
  noteOf(queue: Place, offset: number): string | undefined {
    const sleeper = this.#sleepers.get(keyOfPlace(queue, offset));
    return sleeper?.watchesOnlyLast === false ? sleeper.watch?.note() : undefined;
  }

  clear(): void {
    for (const sleeper of this.#sleepers.values()) this.#forget(sleeper);
  }

  #visit(sleeper: Sleeper): void {
    const { replica, state } = this.#parts.context;
    const { group, topicId, queueId } = sleeper.queue;
    const queue = state.pop.queue(group, topicId, queueId);
    if (queue?.checkpoints.get(sleeper.checkpoint.id) !== sleeper.checkpoint) this.#forget(sleeper);
    else if (sleeper.expiresAtMs <= replica.logTimeMs()) this.#wake(sleeper);
    else if (KeyIndex.of(queue)?.rule.isOrdered === true) {
      // An unfinished part with the job's own key is behind it, and would never run. The look reports that.
      const next = sleeper.watch?.next;
      if (next?.ownKeyIn === queueId && next.brokerName === state.brokerName) this.#passed(sleeper);
    }
  }

  #readSoon(sleeper: Sleeper): void {
    this.#unread.add(sleeper);
    if (this.#isReading) return;
    this.#isReading = true;
    this.#parts.context.clock.defer(() => void this.#readAll());
  }

  async #readAll(): Promise<void> {
    while (this.#unread.size > 0) {
      const some = [...take(this.#unread, READ_TOGETHER)].sort((a, b) => offsetOf(a) - offsetOf(b));
      for (const ofQueue of Map.groupBy(some, ({ queue }) => queue).values()) await this.#read(ofQueue);
    }
    this.#isReading = false;
  }

  /** Reads the first of the jobs, and those that fit into the same read. @param sleepers of one queue, by offset */
  async #read(sleepers: readonly Sleeper[]): Promise<void> {
    const { context, reader } = this.#parts;
    const first = sleepers[0] as Sleeper;
    const queue = context.state.topics.queue(first.queue.topicId, first.queue.queueId);
    const reading = queue && readForKeys(reader, queue, sleepers.map(offsetOf));
    const read = await reading?.catch((error: unknown) => {
      if (error instanceof AssertionError) throw error;
    });

    const messageAt = read ? messagesOf(read) : () => null;
    for (const sleeper of sleepers) {
      if (context.scheduler.shouldYield()) await context.scheduler.pause('request');
      const message = messageAt(offsetOf(sleeper));
      if (message === null && sleeper !== first) return;
      if (!this.#unread.delete(sleeper)) continue;
      if (message === null) this.#wake(sleeper);
      else this.#watch(sleeper, message);
    }
  }

  #watch(sleeper: Sleeper, message: ReadMessage): void {
    const { pool } = this.#parts;
    const parts = partsOf(textOf(message, Property.after) ?? undefined, sleeper.queue.group);
    const isRest = sleeper.watchesOnlyLast;
    const hasRoom = pool.hasRoom(parts, isRest ? 'rest' : 'advance');
    if (parts.length === 0 || (isRest && !hasRoom)) {
      this.#wake(sleeper);
      return;
    }

    sleeper.expiresAtMs = expiryOf(message);
    sleeper.watchesOnlyLast = !hasRoom;
    sleeper.watch = new PartWatch(pool, hasRoom ? parts : parts.slice(-1), (news) => {
      if (news === 'unknown') this.#wake(sleeper);
      if (news !== 'ended') return;
      sleeper.hasWaited ||= sleeper.watch?.hasWaited === true;
      this.#passed(sleeper);
    });
    sleeper.watch.start();
  }

  /** There is nothing to wait for among the parts that were watched. */
  #passed(sleeper: Sleeper): void {
    sleeper.watch?.close();
    sleeper.watch = null;
    if (sleeper.watchesOnlyLast) this.#readSoon(sleeper);
    else this.#wake(sleeper);
  }

  #wake(sleeper: Sleeper): void {
    this.#forget(sleeper);
    this.#parts.wakes.add(sleeper, sleeper.hasWaited);
  }

  #forget(sleeper: Sleeper): void {
    sleeper.watch?.close();
    this.#sleepers.delete(sleeper.key);
    this.#unread.delete(sleeper);
  }
}
