import { unlessAssertion } from '../../../base/assert.ts';
import type { Task } from '../../../base/task.ts';
import type { Scheduler } from '../../../io/scheduler.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { Checkpoint } from '../pop/state/checkpoints.ts';
import type { EndReader, Finding } from './end-reader.ts';
import type { Blocker, JobLocation, Places } from './places.ts';
import { Rounds } from './rounds.ts';

const MAX_READING = 8;
/**
 * The most jobs that are told of a result as soon as it is proposed. If more wait for it, they hear of it only after
 * apply, over several turns.
 */
const MAX_TOLD_EARLY = 64;
/** Bounds of the pause before a job is read again, if its read has failed or has found no place. The pause doubles. */
const AGAIN = { firstMs: 100, maxMs: 15_000 } as const;

/**
 * What a watch tells its listeners. `unfinished` is told once at most, when the job was first found. The other two end
 * the watch. `unknown` means that the watch cannot go on, for example because the leadership has ended.
 */
export type News = 'unfinished' | 'ended' | 'unknown';
/** It may be called before watch() returns. */
export type Listener = (news: News) => void;
/** Safe to repeat. */
export type Unwatch = () => void;

/** A hundred thousand jobs can wait for one, so this may take several turns. */
export function tellAll(scheduler: Scheduler, listeners: ReadonlySet<Listener>, news: News): void {
  if (listeners.size > 1) scheduler.spawn(tellEach(scheduler, listeners, news), { priority: 'request' });
  else for (const listener of listeners) listener(news);
}

function* tellEach(scheduler: Scheduler, listeners: ReadonlySet<Listener>, news: News): Task {
  for (const listener of listeners) {
    listener(news);
    if (scheduler.shouldYield(4)) yield;
  }
}

export interface WatchedJob {
  readonly topic: string;
  readonly group: string;
  /** In upper case. */
  readonly msgId: string;
}

interface Watch {
  readonly key: string;
  readonly topic: TopicState;
  readonly group: string;
  readonly msgId: string;
  readonly listeners: Set<Listener>;
  readonly onEnding: Set<() => void>;
  place: JobLocation | null;
  isUnfinished: boolean;
  /** Without a place: the monotonic time of the next read, and the pause after it. */
  readAtMs: number;
  pauseMs: number;
}

const UNREAD = { place: null, isUnfinished: false, readAtMs: 0, pauseMs: 0 } as const;

const keyOf = ({ id }: TopicState, group: string, msgId: string): string => `${id} ${msgId} ${group}`;

/**
 * Tells listeners when jobs of this broker group end. A result is reported at once, through finished(). All other ends
 * are found by comparing each job's place with the state again and again (`rounds.ts`), so the code for removals,
 * expiry and resets need not know of watches. This class has no limit: its callers bound the number of their watches.
 */
export class EndWatches {
  /**
   * The checkpoints of jobs that block a watched job, because their group has an order and they come first. If such a
   * job sleeps, it may be waiting for the very job that it blocks. `../flows/sleepers.ts` searches for that deadlock,
   * and this set spares it the search for all other sleeping jobs.
   *
   * #visit() adds a checkpoint whenever it finds a watched job behind one. Nothing removes it: an entry goes when its
   * checkpoint has ended and is garbage collected. An outdated entry only costs a search.
   */
  readonly aheadOfWatched: WeakSet<Checkpoint> = new WeakSet();
  readonly #context: BrokerContext;
  readonly #ends: EndReader;
  readonly #places: Places;
  /** One for each watched job. It goes when the job ends, when its last listener leaves, or with the leadership. */
  readonly #watches = new Map<string, Watch>();
  readonly #rounds: Rounds<Watch>;
  /** The watches whose jobs must be looked up in the log. Up to MAX_READING loops take them out and read. */
  readonly #unread = new Set<Watch>();
  #reading = 0;

  constructor(context: BrokerContext, ends: EndReader, places: Places) {
    this.#context = context;
    this.#ends = ends;
    this.#places = places;
    this.#rounds = new Rounds(context, this.#watches, (watch) => this.#visit(watch));
  }

  /** @param onEnding may be called when a result of the job is proposed, which apply can still refuse */
  watch({ topic: name, group, msgId }: WatchedJob, listener: Listener, onEnding?: () => void): Unwatch {
    const { leadership, state } = this.#context;
    const topic = state.topics.named(name);
    if (topic === undefined || !leadership.ready) {
      listener(leadership.ready ? 'ended' : 'unknown');
      return () => undefined;
    }

    const key = keyOf(topic, group, msgId);
    const known = this.#watches.get(key);
    const watch = known ?? { key, topic, group, msgId, listeners: new Set(), onEnding: new Set(), ...UNREAD };
    watch.listeners.add(listener);
    if (onEnding !== undefined) watch.onEnding.add(onEnding);
    if (known === undefined) {
      this.#watches.set(key, watch);
      this.#rounds.start();
      this.#find(watch);
    } else if (known.isUnfinished) listener('unfinished');

    return () => {
      if (onEnding !== undefined) watch.onEnding.delete(onEnding);
      if (watch.listeners.delete(listener) && watch.listeners.size === 0) this.#end(watch, 'unknown');
    };
  }

  /** A result is proposed. */
  finishing(topic: TopicState, group: string, msgId: string): void {
    const watch = this.#watchOf(topic, group, msgId);
    if (watch === undefined || watch.onEnding.size > MAX_TOLD_EARLY) return;
    for (const onEnding of watch.onEnding) onEnding();
  }

  finished(topic: TopicState, group: string, msgId: string): void {
    const watch = this.#watchOf(topic, group, msgId);
    if (watch !== undefined) this.#end(watch, 'ended');
  }

  #watchOf(topic: TopicState, group: string, msgId: string): Watch | undefined {
    return this.#watches.size === 0 ? undefined : this.#watches.get(keyOf(topic, group, msgId));
  }

  /** What keeps a watched job from ending, by the state as it is now. */
  blockerOf({ topic: name, group, msgId }: WatchedJob): Blocker | null {
    const topic = this.#context.state.topics.named(name);
    const place = topic && this.#watchOf(topic, group, msgId)?.place;
    return place && this.#places.isStillAt(place, topic, group) ? this.#places.blockerOf(place, group) : null;
  }

  stateChanged(): void {
    this.#rounds.hasten();
  }

  endAll(): void {
    for (const watch of this.#watches.values()) this.#end(watch, 'unknown');
  }

  #visit(watch: Watch): void {
    const { place, topic, group, readAtMs } = watch;
    if (place === null ? this.#context.clock.monotonicMs() >= readAtMs : !this.#places.isStillAt(place, topic, group))
      this.#find(watch);

    const blocker = watch.place && this.#places.blockerOf(watch.place, group);
    if (blocker?.isAhead === true) this.aheadOfWatched.add(blocker.checkpoint);
  }

  #find(watch: Watch): void {
    const { topic, group, msgId } = watch;
    const isDeleted = this.#context.state.topics.withId(topic.id) !== topic;
    const known: Finding | undefined = isDeleted ? { state: 'absent' } : this.#ends.known(topic, group, msgId, false);
    if (known !== undefined) {
      this.#found(watch, known);
      return;
    }

    watch.place = null;
    watch.readAtMs = Number.POSITIVE_INFINITY;
    this.#unread.add(watch);
    if (this.#reading < MAX_READING) void this.#readAll();
  }

  async #readAll(): Promise<void> {
    const { scheduler } = this.#context;
    this.#reading++;
    for (const watch of this.#unread) {
      this.#unread.delete(watch);
      const finding = await this.#ends.read(watch.topic, watch.group, watch.msgId, false).catch(unlessAssertion);
      if (finding !== undefined) this.#found(watch, finding);
      else if (watch.pauseMs < AGAIN.maxMs) this.#readLater(watch);
      // The read has failed for long. The watch ends, so that the client's next request meets the error and reports it.
      else this.#end(watch, 'unknown');
      if (scheduler.shouldYield()) await scheduler.pause('request');
    }
    this.#reading--;
  }

  #found(watch: Watch, finding: Finding): void {
    if (finding.state !== 'unfinished') {
      this.#end(watch, 'ended');
      return;
    }

    watch.place = finding.place;
    if (finding.place === null) this.#readLater(watch);
    if (watch.isUnfinished || this.#watches.get(watch.key) !== watch) return;
    watch.isUnfinished = true;
    for (const listener of watch.listeners) listener('unfinished');
  }

  #readLater(watch: Watch): void {
    watch.readAtMs = this.#context.clock.monotonicMs() + watch.pauseMs;
    watch.pauseMs = Math.min(Math.max(2 * watch.pauseMs, AGAIN.firstMs), AGAIN.maxMs);
  }

  #end(watch: Watch, news: News): void {
    if (this.#watches.get(watch.key) !== watch) return;
    this.#watches.delete(watch.key);
    this.#unread.delete(watch);
    tellAll(this.#context.scheduler, watch.listeners, news);
  }
}
