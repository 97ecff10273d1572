/**
 * A *walk* is one pass over all timers of a broker group, in which a command fetches the parcels for one receiver.
 *
 * Parcels take the delayed messages in the order of their due times. So a message that has arrived cannot overtake one
 * that still waits here, however long the command pauses. The lists of timers are in log order, and a hold postpones
 * timers by different times. So the leader sorts them once for each walk, and keeps the result between the walk's
 * requests. That is only a cache: a walk that the leader does not know begins again.
 */
import type { PackRequest, TimerCursor } from '../../../protocol/operations/moves.ts';
import type { BrokerContext } from '../../context.ts';
import { StateLimits } from '../../limits.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import type { PendingTimer, ReadOffsets } from '../../sending/delay/pending-timers.ts';

/** About 10 MB. The later timers are read again when these have left. */
const MAX_SORTED_TIMERS = 32_768;
/** After this time without a request, the walk's command has died. */
const IDLE_MS = 60_000;

export interface LeavingTimer extends PendingTimer {
  /** The due time that its messages get in a parcel. */
  readonly leavingDueMs: number;
}

/** Messages with one due time keep the order of their sends. */
const compare = (a: LeavingTimer, b: LeavingTimer): number =>
  a.leavingDueMs - b.leavingDueMs ||
  a.reference.position - b.reference.position ||
  a.reference.messageIndex - b.reference.messageIndex;

/** The first timers whose messages are for one addressee. */
export class Walk {
  /** How far the scan has read each list of timers. */
  readonly offsets: ReadOffsets = new Map();
  /** The timers that are found and have not left yet. sort() puts them in the order in which parcels take them. */
  timers: LeavingTimer[] = [];
  /** The number of jobs that belong into a parcel, but cannot leave. */
  left = 0;
  /** The earliest timer beyond MAX_SORTED_TIMERS. It and all later ones are left out until restart(). */
  #firstOmitted: LeavingTimer | null = null;

  get omitsAfterMs(): number {
    return this.#firstOmitted?.leavingDueMs ?? Number.POSITIVE_INFINITY;
  }

  get hasOmitted(): boolean {
    return this.#firstOmitted !== null;
  }

  add(timer: LeavingTimer): void {
    if (this.#firstOmitted === null || compare(timer, this.#firstOmitted) < 0) this.timers.push(timer);
  }

  /** Call it when no timer is left. The next scan finds the omitted ones, and counts again those that stay. */
  restart(): void {
    this.offsets.clear();
    this.left = 0;
    this.#firstOmitted = null;
  }

  /** Of two timers for the same messages, the one that was added later has replaced the other. */
  sort(): void {
    const sorted = this.timers.sort(compare).filter((timer, i, all) => {
      const next = all[i + 1];
      return next === undefined || compare(timer, next) !== 0;
    });

    this.#firstOmitted = sorted[MAX_SORTED_TIMERS] ?? this.#firstOmitted;
    this.timers = sorted.slice(0, MAX_SORTED_TIMERS);
  }
}

interface PausedWalk extends Deadline {
  /** What the walk is for (subjectOf()). A request with the right cursor and another subject begins a new walk. */
  readonly subject: string;
  readonly walk: Walk;
}

const subjectOf = (topicId: number, { to, purpose, releases }: PackRequest): string =>
  `${topicId} ${to} ${purpose} ${releases}`;

/** Keeps the walks between their requests. */
export class Walks {
  readonly #context: BrokerContext;
  /**
   * By the `unit` of the cursor that the command has got, oldest first. An entry goes at the walk's next request, after
   * IDLE_MS, or when there are too many.
   */
  readonly #paused = new Map<number, PausedWalk>();
  #lastId = 0;

  constructor(context: BrokerContext) {
    this.#context = context;
  }

  /** A cursor is valid once, so no two requests share a walk. */
  resume(topicId: number, request: PackRequest): Walk {
    const id = request.cursor.unit;
    const paused = this.#paused.get(id);
    if (paused?.subject !== subjectOf(topicId, request)) return new Walk();

    this.#forget(id);
    return paused.walk;
  }

  pause(topicId: number, request: PackRequest, walk: Walk): TimerCursor {
    const { deadlines, replica } = this.#context;
    const [oldest = 0] = this.#paused.keys();
    if (this.#paused.size >= StateLimits.maxParcels) this.#forget(oldest);

    // The log time keeps the ids of different leaders apart.
    const id = Math.max(this.#lastId + 1, Math.floor(replica.logTimeMs()));
    this.#lastId = id;

    const paused = { subject: subjectOf(topicId, request), walk, dueMs: 0, slot: -1, due: () => this.#forget(id) };
    this.#paused.set(id, paused);
    deadlines.set(paused, IDLE_MS);
    return { list: 0, unit: id };
  }

  #forget(id: number): void {
    const paused = this.#paused.get(id);
    if (paused !== undefined) this.#context.deadlines.remove(paused);
    this.#paused.delete(id);
  }
}
