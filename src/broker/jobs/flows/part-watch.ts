import type { Task } from '../../../base/task.ts';
import type { Scheduler } from '../../../io/scheduler.ts';
import { decodeAfter, type EarlierJob, isAfterFor, type NamedJob } from '../../../protocol/after-list.ts';
import { isGroupName, MAX_TOPIC_CHARACTERS } from '../../../protocol/names.ts';
import type { Listener, News, Unwatch } from '../ends/end-watches.ts';

/**
 * Unfinished parts that are watched, besides one for each list. A whole list is watched only while the total stays
 * below the number for its purpose: in `advance` of any need, for a `report` of its count, or for the `rest` of a list
 * whose last part has ended.
 */
const MAX_PARTS = { advance: 30_000, report: 60_000, rest: 100_000 } as const;
const ID = /^[0-9A-F]{16}00[01][0-9A-F]{13}$/;
const TOPIC = new RegExp(`^[!-~]{1,${MAX_TOPIC_CHARACTERS}}$`);

const isSound = ({ topic, group, msgId }: NamedJob): boolean =>
  TOPIC.test(topic) && isGroupName(group) && ID.test(msgId);

/**
 * @param after the property of a job
 * @returns no parts if the group does not obey it, it is damaged, or it inflates to more than `maxBytes`
 */
export function partsOf(after: string | undefined, group: string, maxBytes?: number): readonly EarlierJob[] {
  try {
    const parts = isAfterFor(after, group) ? decodeAfter(after, maxBytes).jobs : [];
    return parts.every(isSound) ? parts : [];
  } catch {
    return [];
  }
}

/** What all watches of parts share. */
export class PartPool {
  readonly scheduler: Scheduler;
  /** As EndWatches.watch(). */
  readonly watch: (part: NamedJob, listener: Listener, onEnding?: () => void) => Unwatch;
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
  isUnfinished: boolean;
  /** Its result was proposed. */
  isEnding: boolean;
  unwatch: Unwatch | null;
}

/** Watches a list of parts as one job: it is `unfinished` once each part has given news, and `ended` when all have. */
export class PartWatch {
  /** Some part was seen unfinished. */
  hasWaited = false;
  readonly #pool: PartPool;
  readonly #listener: Listener;
  readonly #onEnding: (() => void) | undefined;
  readonly #count: number;
  /** The parts that have not ended, by their position in the list. */
  readonly #open: Map<number, OpenPart>;
  #withoutNews: number;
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
   * The JSON of a note of the kind `wait`; empty if all parts have ended.
   * @returns undefined if some part has given no news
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
