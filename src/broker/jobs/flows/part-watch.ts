import type { Task } from '../../../base/task.ts';
import type { Scheduler } from '../../../io/scheduler.ts';
import { decodeAfter, type EarlierJob, isAfterFor, type NamedJob } from '../../../protocol/after-list.ts';
import { isGroupName, MAX_TOPIC_CHARACTERS } from '../../../protocol/names.ts';
import type { Listener, News, Unwatch } from '../ends/end-watches.ts';

/**
 * Limits on the unfinished parts that a leader watches. Each list may always watch one part. A whole list is watched
 * only while the total stays below the limit for its purpose:
 * - `advance`: a job has fallen asleep. Without room, only its last part is watched.
 * - `report`: a client asks how many parts are left. Without room, it gets no current count.
 * - `rest`: only the last part was watched, and has ended. Without room, the job is woken.
 */
const MAX_PARTS = { advance: 30_000, report: 60_000, rest: 100_000 } as const;
const ID = /^[0-9A-F]{16}00[01][0-9A-F]{13}$/;
const TOPIC = new RegExp(`^[!-~]{1,${MAX_TOPIC_CHARACTERS}}$`);

const isSound = ({ topic, group, msgId }: NamedJob): boolean =>
  TOPIC.test(topic) && isGroupName(group) && ID.test(msgId);

/**
 * Decodes the parts that a job waits for.
 * @param after the property of a job
 * @returns no parts if the list is not for this group, is damaged, or decompresses to more than `maxBytes`
 */
export function partsOf(after: string | undefined, group: string, maxBytes?: number): readonly EarlierJob[] {
  try {
    const parts = isAfterFor(after, group) ? decodeAfter(after, maxBytes).jobs : [];
    return parts.every(isSound) ? parts : [];
  } catch {
    return [];
  }
}

/** What all PartWatch objects of a leader share: the way to watch one job, and the count that MAX_PARTS limits. */
export class PartPool {
  readonly scheduler: Scheduler;
  /** Watches one job of this broker group or of another one. The arguments are those of EndWatches.watch(). */
  readonly watch: (part: NamedJob, listener: Listener, onEnding?: () => void) => Unwatch;
  /** The watched parts, without one for each list. */
  used = 0;

  constructor(scheduler: Scheduler, watch: PartPool['watch']) {
    this.scheduler = scheduler;
    this.watch = watch;
  }

  hasRoom({ length }: readonly EarlierJob[], purpose: keyof typeof MAX_PARTS): boolean {
    return length === 1 || this.used + length - 1 <= MAX_PARTS[purpose];
  }
}

interface OpenPart {
  readonly part: EarlierJob;
  /** Its watch has reported it unfinished. */
  isUnfinished: boolean;
  /** Its result was proposed. */
  isEnding: boolean;
  unwatch: Unwatch | null;
}

/**
 * Watches all parts of one job, for `sleepers.ts` and `wait-reports.ts`. The listener hears of the list as of a single
 * job: `unfinished` once each part has reported and some have not ended, `ended` when all have ended, and `unknown` if
 * the watch of any part cannot go on.
 */
export class PartWatch {
  /** Some part was seen unfinished. */
  hasWaited = false;
  readonly #pool: PartPool;
  readonly #listener: Listener;
  readonly #onEnding: (() => void) | undefined;
  readonly #count: number;
  /** The parts that have not ended, by their position in the list. */
  readonly #open: Map<number, OpenPart>;
  /** The number of parts that have not reported yet. */
  #withoutNews: number;
  /** The number of open parts with `isEnding`. */
  #ending = 0;
  #isClosed = false;

  /**
   * @param parts at least one
   * @param onEnding may be called when the results of all open parts are proposed. They do not count as ended yet
   */
  constructor(pool: PartPool, parts: readonly EarlierJob[], listener: Listener, onEnding?: () => void) {
    this.#onEnding = onEnding;
    this.#pool = pool;
    this.#listener = listener;
    this.#count = parts.length;
    this.#open = new Map(parts.map((part, at) => [at, { part, isUnfinished: false, isEnding: false, unwatch: null }]));
    this.#withoutNews = parts.length;
    pool.used += parts.length - 1;
  }

  /** The listener may be called during this call. */
  start(): void {
    this.#pool.scheduler.spawn(this.#watchAll(), { priority: 'request' });
  }

  /** Number of leading parts that have ended. */
  get ended(): number {
    const [first = this.#count] = this.#open.keys();
    return first;
  }

  /** The first part that has not ended, if that is known. */
  get next(): EarlierJob | undefined {
    const [first] = this.#open.values();
    return first?.isUnfinished === true ? first.part : undefined;
  }

  /**
   * How far the parts have come, as the JSON of a note of the kind `wait`; empty if all parts have ended.
   * @returns undefined if some part has not reported yet, or the watch is closed
   */
  note(): string | undefined {
    const [first] = this.#open;
    if (this.#withoutNews > 0 || this.#isClosed) return undefined;
    if (first === undefined) return '';

    const [ended, { part }] = first;
    const next = { topic: part.topic, group: part.group, msgId: part.msgId };
    return JSON.stringify({ jobs: this.#count, ended, finished: 0, remaining: this.#open.size, next });
  }

  /** Safe to repeat. */
  close(): void {
    this.#isClosed = true;
    this.#pool.used -= Math.max(0, this.#open.size - 1);
    for (const { unwatch } of this.#open.values()) unwatch?.();
    this.#open.clear();
  }

  *#watchAll(): Task {
    for (const [at, open] of this.#open) {
      const onEnding = this.#onEnding && (() => this.#heardEnding(open));
      open.unwatch = this.#pool.watch(open.part, (news) => this.#heard(at, open, news), onEnding);
      if (this.#pool.scheduler.shouldYield(8)) yield;
    }
  }

  #heardEnding(open: OpenPart): void {
    if (open.isEnding) return;
    open.isEnding = true;
    this.#ending++;
    if (this.#ending === this.#open.size) this.#onEnding?.();
  }

  #heard(at: number, open: OpenPart, news: News): void {
    if (news === 'unknown') {
      this.close();
      this.#listener(news);
      return;
    }

    const completesNews = !open.isUnfinished && --this.#withoutNews === 0;
    if (news === 'unfinished') {
      open.isUnfinished = true;
      this.hasWaited = true;
    } else if (this.#open.delete(at)) {
      if (open.isEnding) this.#ending--;
      if (this.#open.size > 0) this.#pool.used--;
    }

    if (this.#open.size === 0) this.#listener('ended');
    else if (completesNews) this.#listener('unfinished');
  }
}
