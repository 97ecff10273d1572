import type { Clock } from '../../io/clock.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { isWait, Op, operationOf, type RequestOp, type ResponseBody } from '../../protocol/operations.ts';
import type { RequestKey } from '../../protocol/request-key.ts';
import { type Deadline, DeadlineTimer } from '../waiting/deadline-timer.ts';
import { FlowWindow, type WindowBounds } from './flow-window.ts';

/** Unanswered lookups of one connection. */
export const LOOKUPS: WindowBounds = { least: 2, first: 16, most: 64, queueingMs: 1_000 };
/** Waits that the broker is not known to have parked. Each job of a peak can have one, so they need more places. */
export const WAITS: WindowBounds = { ...LOOKUPS, most: 512 };
const NO_BYTES = new Uint8Array(0);

type Answer = (error: LedgerError | null, body: unknown, raw: Uint8Array) => void;

export interface LookupRequest {
  readonly op: RequestOp;
  readonly body: object;
  readonly key: RequestKey | null;
}

interface Lookup extends LookupRequest {
  readonly deadline: Deadline;
  readonly deadlineAt: number;
  /** null once the caller has its answer or error. */
  answer: Answer | null;
  timer: DeadlineTimer | null;
  isSent: boolean;
}

/** Whether a program can make any number of such requests, for which no consumer and no send waits. */
export function isLookup(op: RequestOp, body: object): boolean {
  // A worker asks without waiting whether the earlier jobs of a flow have ended.
  if (op === Op.jobOutcomes) return isWait(op, body);
  const operation = operationOf(op);
  return operation?.answeredBy === 'currentLeader' && !operation.isUrgent;
}

/**
 * Lookups that wait for a place. The oldest goes first, until one has run out of time. That proves that not all can be
 * served, so from then on the newest goes first: its answer is still of use, and new calls are quick again as soon as
 * the peak ends.
 */
class HeldLookups {
  #lookups: Lookup[] = [];
  /** The entries before it are gone: shifting a long array for each would be quadratic. */
  #head = 0;
  #isOverloaded = false;

  get count(): number {
    return this.#lookups.length - this.#head;
  }

  add(lookup: Lookup): void {
    this.#lookups.push(lookup);
  }

  /** Forgets the oldest lookups as far as they are late. Their timers refuse them. */
  dropLate(isLate: (lookup: Lookup) => boolean): void {
    while (this.count > 0 && isLate(this.#lookups[this.#head] as Lookup)) {
      this.#head++;
      this.#isOverloaded = true;
    }
    if (this.count === 0) this.#isOverloaded = false;
    if (this.#head > this.count) {
      this.#lookups = this.#lookups.slice(this.#head);
      this.#head = 0;
    }
  }

  take(isLate: (lookup: Lookup) => boolean): Lookup | undefined {
    this.dropLate(isLate);
    while (this.count > 0) {
      const next = (this.#isOverloaded ? this.#lookups.pop() : this.#lookups[this.#head++]) as Lookup;
      if (!isLate(next)) return next;
    }
    return undefined;
  }
}

/**
 * Sends the lookups of one connection, such as state(), counts() and result(), as fast as the broker answers them. The
 * others are held here, so that the sends, pops and acknowledgements of this client do not queue behind them at the
 * broker. A lookup that gets no place in time fails with BUSY, and was never sent. One that was sent keeps its place
 * until the broker has answered, even if its caller has given up.
 *
 * A *wait* is a lookup that the broker parks until a job ends. A parked wait costs nothing, so thousands may be open,
 * but the broker does not say when it has parked one. So the wait that gets the last place is sent as a *probe*, which
 * asks without waiting. Its answer proves that the earlier waits are parked, and frees their places. A connection has a
 * second window for its waits: they have no deadline, and in a shared one they would take all places from the lookups.
 */
export class LookupWindow {
  readonly #clock: Clock;
  readonly #endpoint: string;
  readonly #send: (request: LookupRequest, answer: Answer) => void;
  readonly #window: FlowWindow;
  readonly #held = new HeldLookups();
  /** The lookups that have a place, in the order in which they were sent, and whether each may be parked. */
  readonly #placed = new Map<Lookup, boolean>();
  #placedWaits = 0;
  /** Waits that have left their places since the last probe. Their own times include the parking, and say nothing. */
  #servedWaits = 0;
  /** All lookups that were not sent and not refused yet, also the late ones. */
  readonly #unsent = new Set<Lookup>();
  #isFillDue = false;

  /** @param send sends a request without a deadline. Its answer is an error if the connection ends */
  constructor(
    clock: Clock,
    endpoint: string,
    bounds: WindowBounds,
    send: (request: LookupRequest, answer: Answer) => void,
  ) {
    this.#clock = clock;
    this.#endpoint = endpoint;
    this.#window = new FlowWindow(bounds);
    this.#send = send;
  }

  get heldCount(): number {
    return this.#unsent.size;
  }

  /** @param deadline can be extended only after the lookup was sent */
  add({ op, body, key }: LookupRequest, deadline: Deadline, answer: Answer): void {
    const deadlineAt = this.#clock.monotonicMs() + deadline.ms;
    const lookup: Lookup = { op, body, key, deadline, deadlineAt, answer, timer: null, isSent: false };
    this.#expireIn(lookup, deadline.ms);
    if (this.#unsent.size === 0 && this.#hasPlace) this.#place(lookup, this.#needsProbe);
    else {
      this.#unsent.add(lookup);
      this.#held.add(lookup);
      this.#fillLater();
    }
  }

  /** Fails the lookups that were not sent. */
  refuseHeld(error: LedgerError): void {
    for (const lookup of [...this.#unsent]) this.#settle(lookup, error, null, NO_BYTES);
  }

  readonly #isLate = ({ answer, deadline, deadlineAt }: Lookup): boolean =>
    answer === null || deadlineAt - this.#clock.monotonicMs() < this.#window.reserveMs(deadline.wholeMs ?? deadline.ms);

  /** There is always a place for a lookup whose answer would free those of the waits. */
  get #hasPlace(): boolean {
    return this.#placed.size < this.#window.size || this.#placed.size === this.#placedWaits;
  }

  /** Whether one more wait would leave no place and no lookup that the broker answers at once. */
  get #needsProbe(): boolean {
    return this.#placed.size === this.#placedWaits && this.#placed.size + 1 >= this.#window.size;
  }

  /**
   * Gives out the free places at the end of the turn. A call that needs several lookups, such as get(), has made its
   * next one by then. That is the newest, so under overload it goes first, and the work for the earlier ones is not lost.
   */
  #fillLater(): void {
    if (this.#isFillDue || this.#unsent.size === 0) return;
    this.#isFillDue = true;
    this.#clock.defer(() => {
      this.#isFillDue = false;
      while (this.#hasPlace) {
        const next = this.#held.take(this.#isLate);
        if (next === undefined) break;
        this.#place(next, this.#needsProbe);
      }
      this.#held.dropLate(this.#isLate);
    });
  }

  #place(lookup: Lookup, needsProbe: boolean): void {
    const { op, body, key } = lookup;
    const isProbe = needsProbe && isWait(op, body);
    const mayBeParked = !needsProbe && isWait(op, body);
    lookup.isSent = true;
    this.#unsent.delete(lookup);
    this.#placed.set(lookup, mayBeParked);
    if (mayBeParked) this.#placedWaits++;

    const unanswered = this.#placed.size;
    const sentAtMs = this.#clock.monotonicMs();
    this.#send({ op, key, body: isProbe ? { ...body, waitMs: 0 } : body }, (error, response, raw) => {
      if (!mayBeParked) this.#freeWaitsBefore(lookup);
      this.#free(lookup);
      if (!mayBeParked && error === null) {
        this.#window.answered(1, unanswered, sentAtMs, this.#clock.monotonicMs(), this.#servedWaits);
        this.#servedWaits = 0;
      }

      const mustWait = isProbe && error === null && (response as ResponseBody<'jobOutcomes'>).ends.length === 0;
      if (mustWait && lookup.answer !== null) this.#place(lookup, false);
      else this.#settle(lookup, error, response, raw);
      this.#fillLater();
    });
  }

  #freeWaitsBefore(answered: Lookup): void {
    for (const [lookup, mayBeParked] of this.#placed) {
      if (lookup === answered || this.#placedWaits === 0) break;
      if (mayBeParked) this.#free(lookup);
    }
  }

  #free(lookup: Lookup): void {
    if (this.#placed.get(lookup) === true) {
      this.#placedWaits--;
      this.#servedWaits++;
    }
    this.#placed.delete(lookup);
  }

  #expireIn(lookup: Lookup, delayMs: number): void {
    lookup.timer = new DeadlineTimer(this.#clock, delayMs, () => {
      const furtherMs = lookup.isSent ? lookup.deadline.extension() : 0;
      if (furtherMs > 0) this.#expireIn(lookup, furtherMs);
      else this.#settle(lookup, this.#lateError(lookup), null, NO_BYTES);
    });
  }

  #lateError({ isSent }: Lookup): LedgerError {
    if (isSent) return new LedgerError('DEADLINE_EXCEEDED', `${this.#endpoint} did not answer in time`);
    const cause = `the request was not sent, because ${this.#endpoint} did not answer the earlier ones in time`;
    return new LedgerError('BUSY', `${cause}; make fewer calls at a time, or give the brokers more processor time`);
  }

  #settle(lookup: Lookup, error: LedgerError | null, body: unknown, raw: Uint8Array): void {
    const { answer } = lookup;
    lookup.answer = null;
    lookup.timer?.clear();
    this.#unsent.delete(lookup);
    answer?.(error, body, raw);
  }
}
