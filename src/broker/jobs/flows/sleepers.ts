import { unlessAssertion } from '../../../base/assert.ts';
import type { Task } from '../../../base/task.ts';
import type { EarlierJob } from '../../../protocol/after-list.ts';
import { Property } from '../../../protocol/properties.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import type { EndWatches, Listener } from '../ends/end-watches.ts';
import { Rounds } from '../ends/rounds.ts';
import type { NoteReader } from '../notes/note-reader.ts';
import { readForKeys } from '../pop/by-key/key-hashes.ts';
import { KeyIndex } from '../pop/by-key/key-index.ts';
import type { PopService } from '../pop/service.ts';
import { idOf, messagesOf, type ReadMessage, textOf } from '../pop/serving/read-messages.ts';
import { expiryOf } from '../pop/serving/runnable.ts';
import type { Checkpoint } from '../pop/state/checkpoints.ts';
import type { PopQueueAddress } from '../pop/state/pop-queue.ts';
import { type PartPool, PartWatch, partsOf } from './part-watch.ts';
import { keyOfPlace, type SleepingJob, type Wakes } from './wakes.ts';

/** Sleeping jobs whose messages are read together, so that neighbours share a read of their batch. */
const READ_TOGETHER = 256;

/**
 * A worker's look records in a note which parts have finished. They then stay finished for the job, even if their topic
 * is deleted or their broker group removed. So that the note does not fall behind, a job is also woken when leading
 * parts have ended this long ago, and its note does not say so.
 */
const UNNOTED_MS = 30_000;
const MAX_NOTE_READS = 64;
/** A job that may block its own flow is logged when it has slept this long. */
const BLOCKING_MS = 600_000;
/** Sleeping jobs that one visit follows in search of a cycle. */
const MAX_CHAIN = 16;

/** What the leader knows of one sleeping job. */
class Sleeper implements SleepingJob {
  readonly key: string;
  readonly queue: PopQueueAddress;
  readonly checkpoint: Checkpoint;
  /** From its message, once that is read. */
  msgId = '';
  queuedMs = 0;
  expiresAtMs: number = Number.POSITIVE_INFINITY;
  /** null while the job's list of parts is being read. */
  watch: PartWatch | null = null;
  /** There was no room for all its parts. The last one usually ends last, and the others are watched then. */
  watchesOnlyLast = false;
  /** One of its parts was seen unfinished, so the sleep had a reason, and the wake needs no pause (`wakes.ts`). */
  hasWaited = false;
  hasPartInOwnTopic = false;
  /** It is becoming a dead letter, so no other job of its cycle needs to. */
  isGivenUp = false;
  /** The number of ended parts that its note is known to record, and the log time since which more have ended. */
  noted = 0;
  unnotedSinceMs: number | null = null;

  constructor(queue: PopQueueAddress, checkpoint: Checkpoint) {
    this.key = keyOfPlace(queue, checkpoint.baseOffset);
    this.queue = queue;
    this.checkpoint = checkpoint;
  }
}

interface Parts {
  readonly context: BrokerContext;
  readonly reader: Reader;
  readonly notes: NoteReader;
  readonly pool: PartPool;
  readonly pops: PopService;
  readonly wakes: Wakes;
  readonly watches: EndWatches;
}

const offsetOf = ({ checkpoint }: Sleeper): number => checkpoint.baseOffset;

/**
 * Watches the parts of each sleeping job at the leader, and wakes the job when they have ended. In any doubt it wakes
 * the job, too: the worker's look decides whether it may run.
 *
 * It also ends deadlocks. In a group with an order, job A may sleep until job B ends, while B stands behind A and
 * cannot start. A then becomes a dead letter, so that B can run.
 */
export class Sleepers {
  readonly #parts: Parts;
  /** By keyOfPlace(). A job goes when it is woken, when its checkpoint has ended, or with the leadership. */
  readonly #sleepers = new Map<string, Sleeper>();
  readonly #byCheckpoint = new WeakMap<Checkpoint, Sleeper>();
  readonly #rounds: Rounds<Sleeper>;
  /** The jobs whose lists of parts must be read from the log. */
  readonly #unread = new Set<Sleeper>();
  #isReading = false;
  #noteReads = 0;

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

  add(queue: PopQueueAddress, checkpoint: Checkpoint): void {
    const sleeper = new Sleeper(queue, checkpoint);
    const earlier = this.#sleepers.get(sleeper.key);
    if (earlier !== undefined) this.#forget(earlier);

    this.#sleepers.set(sleeper.key, sleeper);
    this.#byCheckpoint.set(checkpoint, sleeper);
    this.#rounds.start();
    this.#readSoon(sleeper);
  }

  /** What a sleeping job still waits for, as PartWatch.note() says it; undefined unless all its parts are watched. */
  noteOf(queue: PopQueueAddress, offset: number): string | undefined {
    const sleeper = this.#sleepers.get(keyOfPlace(queue, offset));
    return sleeper?.watchesOnlyLast === false ? sleeper.watch?.note() : undefined;
  }

  clear(): void {
    for (const sleeper of this.#sleepers.values()) this.#forget(sleeper);
  }

  /** Called in each round for each sleeping job. It finds what no watch reports, such as a removal or an expiry. */
  #visit(sleeper: Sleeper): void {
    const { replica, state } = this.#parts.context;
    const { checkpoint, watch } = sleeper;
    const { group, topicId, queueId } = sleeper.queue;
    const stored = state.topics.queue(topicId, queueId);
    const popped = state.pop.queue(group, topicId, queueId);
    const nowMs = replica.logTimeMs();
    this.#letPartsPassSeal(sleeper);

    // With order by key, an unfinished part that has the job's own key stands behind the job, and would never run. The
    // job is woken, and the worker's look reports that.
    const next = KeyIndex.of(popped)?.rule.isOrdered === true ? watch?.next : undefined;

    if (stored === undefined || popped?.checkpoints.get(checkpoint.id) !== checkpoint) this.#forget(sleeper);
    else if (sleeper.expiresAtMs <= nowMs || checkpoint.baseOffset < stored.minOffset) this.#wake(sleeper);
    else if (next?.ownKeyIn === queueId && next.brokerName === state.brokerName) this.#passed(sleeper);
    else if (watch !== null && watch.ended > sleeper.noted) {
      sleeper.unnotedSinceMs ??= nowMs;
      const isDue = nowMs - sleeper.unnotedSinceMs >= UNNOTED_MS && this.#noteReads < MAX_NOTE_READS;
      if (isDue) void this.#wakeUnlessNoted(sleeper, stored.topic, watch.ended);
    } else if (this.#parts.watches.aheadOfWatched.has(checkpoint))
      this.#checkBlocking(sleeper, stored.topic.name, nowMs);
  }

  /**
   * A part in the job's own topic may lie behind a seal that waits for the job itself. So the group passes that seal
   * key by key (`../../rescaling/seals/order-by-key.ts`).
   */
  #letPartsPassSeal({ hasPartInOwnTopic, queue: { group, topicId } }: Sleeper): void {
    if (hasPartInOwnTopic) this.#parts.context.state.seals.before(group, topicId)?.byKey.add(group);
  }

  /**
   * For a sleeping job that blocks a watched job, which may be one that its own flow needs. Only a proven cycle is
   * ended; a possible one is logged.
   */
  #checkBlocking(sleeper: Sleeper, topic: string, nowMs: number): void {
    const chain = this.#chainOf(sleeper);
    const hasSleptLong = nowMs - sleeper.checkpoint.delivery.sinceMs >= BLOCKING_MS;
    if (chain === 'cycle') void this.#giveUp(sleeper, topic);
    else if (chain === 'unknown' && hasSleptLong) this.#reportBlocking(sleeper, topic);
  }

  /**
   * Follows each job's next part to the sleeping job that holds it up.
   * @returns `cycle` if that leads to a job behind the first; `unknown` if it leaves the broker group, or is too far
   */
  #chainOf(first: Sleeper): 'ends' | 'cycle' | 'unknown' {
    const { context, watches } = this.#parts;
    let sleeper: Sleeper | undefined = first;
    for (let length = 0; length < MAX_CHAIN; length++) {
      const part: EarlierJob | undefined = sleeper.watch?.next;
      if (part === undefined || sleeper.isGivenUp) return 'ends';
      if (part.brokerName !== context.state.brokerName) return 'unknown';

      const blocker = watches.blockerOf(part);
      sleeper = blocker === null ? undefined : this.#byCheckpoint.get(blocker.checkpoint);
      if (sleeper === undefined) return 'ends';
      // The chain has led back to the first job as a part, not as a job that stands before one. Another job of this
      // cycle does stand before one, and is given up at its own visit.
      if (sleeper === first) return blocker?.isAhead === true ? 'cycle' : 'ends';
    }
    return 'unknown';
  }

  /** Makes the job a dead letter, to end its cycle. After a failure, the next visit tries again. */
  async #giveUp(sleeper: Sleeper, topic: string): Promise<void> {
    const { queue, checkpoint, watch } = sleeper;
    const receipt = { queueId: queue.queueId, checkpoint: checkpoint.id, offset: offsetOf(sleeper) };
    const cause = `it waits for job ${watch?.next?.msgId}, and so needs a job that is behind it in the order of its queue`;
    const reason = `${cause}. That job can run now: retry this one`;

    sleeper.isGivenUp = true;
    await this.#parts.pops.receipts
      .giveUp({ group: queue.group, topic, ...receipt, attempts: 1, reason })
      .catch(unlessAssertion);
    sleeper.isGivenUp = false;
  }

  #reportBlocking({ queue: { group }, msgId }: Sleeper, topic: string): void {
    const { metrics, observations } = this.#parts.context;
    if (observations.warned.add(`flow ${group} ${topic}`, null) > 1) return;
    const remedy = 'if its flow needs a job behind it, it never runs: remove it, and add it again';
    metrics.event('waiting job blocks its key', { group, topic, msgId, remedy });
  }

  /** Wakes the job unless its stored note already records `ended` parts. UNNOTED_MS has the reason. */
  async #wakeUnlessNoted(sleeper: Sleeper, topic: TopicState, ended: number): Promise<void> {
    sleeper.noted = ended;
    sleeper.unnotedSinceMs = null;
    this.#noteReads++;
    const isNoted = await this.#parts.notes
      .newest(topic, sleeper.queue.group, sleeper.msgId, 'wait')
      .then((json = '{}') => JSON.parse(json).ended >= ended)
      .catch(unlessAssertion);
    this.#noteReads--;
    if (isNoted === true || this.#sleepers.get(sleeper.key) !== sleeper) return;
    sleeper.hasWaited = true;
    this.#wake(sleeper);
  }

  #readSoon(sleeper: Sleeper): void {
    this.#unread.add(sleeper);
    if (this.#isReading) return;
    this.#isReading = true;
    this.#parts.context.clock.defer(() => void this.#readAll());
  }

  async #readAll(): Promise<void> {
    while (this.#unread.size > 0) {
      const some = [...this.#unread.values().take(READ_TOGETHER)].sort((a, b) => offsetOf(a) - offsetOf(b));
      for (const ofQueue of Map.groupBy(some, ({ queue }) => queue).values()) await this.#read(ofQueue);
    }
    this.#isReading = false;
  }

  /** Reads the first of the jobs, and those that fit into the same read. @param sleepers of one queue, by offset */
  async #read(sleepers: readonly Sleeper[]): Promise<void> {
    const { context, reader } = this.#parts;
    const first = sleepers[0] as Sleeper;
    const queue = context.state.topics.queue(first.queue.topicId, first.queue.queueId);
    const read = queue && (await readForKeys(reader, queue, sleepers.map(offsetOf)).catch(unlessAssertion));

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
    sleeper.msgId = idOf(message);
    sleeper.queuedMs = message.logTimeMs;
    sleeper.expiresAtMs = expiryOf(message);

    const { context, pool } = this.#parts;
    const parts = partsOf(textOf(message, Property.after) ?? undefined, sleeper.queue.group);
    const ownTopic = context.state.topics.withId(sleeper.queue.topicId)?.name;
    sleeper.hasPartInOwnTopic = parts.some(({ topic }) => topic === ownTopic);
    this.#letPartsPassSeal(sleeper);

    const isRest = sleeper.watchesOnlyLast;
    const hasRoom = pool.hasRoom(parts, isRest ? 'rest' : 'advance');
    if (parts.length === 0 || (isRest && !hasRoom)) {
      this.#wake(sleeper);
      return;
    }

    sleeper.watchesOnlyLast = !hasRoom;
    const ended = (): void => {
      sleeper.hasWaited ||= sleeper.watch?.hasWaited === true;
      this.#passed(sleeper);
    };
    const listener: Listener = (news) => {
      if (news === 'unknown') this.#wake(sleeper);
      else if (news === 'ended') ended();
    };
    // `ended` also runs when the last result is only proposed. If apply refuses that result, the job is delivered in
    // vain, and falls asleep again.
    sleeper.watch = hasRoom
      ? new PartWatch(pool, parts, listener, ended)
      : new PartWatch(pool, parts.slice(-1), listener);
    sleeper.watch.start();
  }

  /** There is nothing to wait for among the watched parts. Wakes the job, or goes on to watch its other parts. */
  #passed(sleeper: Sleeper): void {
    sleeper.watch?.close();
    sleeper.watch = null;
    if (sleeper.watchesOnlyLast) this.#readSoon(sleeper);
    else this.#wake(sleeper);
  }

  #wake(sleeper: Sleeper): void {
    this.#forget(sleeper);
    this.#parts.wakes.add(sleeper, sleeper.hasWaited, this.#parts.context.replica.logTimeMs() - sleeper.queuedMs);
  }

  #forget(sleeper: Sleeper): void {
    sleeper.watch?.close();
    this.#sleepers.delete(sleeper.key);
    this.#unread.delete(sleeper);
  }
}
