import type { LinkFaults, Links } from './net-link.ts';
import type { Prng } from './prng.ts';
import type { SimProcess } from './process.ts';
import { EventKind, type SimScheduler } from './scheduler.ts';
import { wireCopy } from './wire-copy.ts';

/**
 * Limit of unacknowledged bytes in the simulated kernels, per direction. Further bytes stay buffered in the writing
 * process.
 */
const SOCKET_BUFFER_BYTES = 256 * 1024;
const BYTES_PER_US = 1000;
const BASE_DELAY_US = 60;
const RETRANSMIT_US = 200_000;
/** Longest time until the sender's kernel takes a write. */
const MAX_FLUSH_US = 20;
/**
 * Share of the writes without a callback that wait for an event of the sender all the same, so that other events come
 * in between.
 */
const LATE_FLUSH_RATE = 1 / 16;

interface Outgoing {
  readonly bytes: Uint8Array;
  readonly onFlushed: (() => void) | undefined;
}
interface OnTheWire {
  readonly bytes: Uint8Array;
  readonly arrivesUs: number;
}

/** Interval at which the sender's kernel retries while the receiving machine doesn't answer. */
const RETRY_DEAD_US = 1_000_000;

/** The two ends of a pipe, as the pipe uses them. */
export interface PipeEnds {
  readonly from: SimProcess;
  readonly to: SimProcess;
  /** Not open yet, or the receiver stopped reading. */
  blocked(): boolean;
  /** The receiving life of the process has ended. */
  receiverDead(): boolean;
  /** Called when data arrives for a dead process. @returns false if its machine is down too, so that nothing answers */
  bounce(): boolean;
  deliver(bytes: Uint8Array): void;
  /** Everything that was written has arrived. */
  drained(): void;
}

/**
 * One direction of a connection: bytes arrive complete and in order, but may be late or never arrive. The writer's
 * buffer is read just before `onFlushed`, and never before the instant of the write has ended. That exposes a writer
 * that changes the buffer too early. Most messages take one event, their arrival: only a writer that waits for
 * `onFlushed` or for room needs an event of its own.
 */
export class Pipe {
  readonly #scheduler: SimScheduler;
  readonly #prng: Prng;
  readonly #link: Readonly<LinkFaults>;
  readonly #ends: PipeEnds;
  readonly #outgoing: Outgoing[] = [];
  readonly #wire: OnTheWire[] = [];
  bufferedBytes = 0;
  #wireBytes = 0;
  #lastArrivalUs = 0;
  #flushing = false;
  #arriving = false;
  closed = false;

  constructor(scheduler: SimScheduler, prng: Prng, links: Links, ends: PipeEnds) {
    this.#scheduler = scheduler;
    this.#prng = prng;
    this.#link = links.of(ends.from.name, ends.to.name);
    this.#ends = ends;
  }

  get idle(): boolean {
    return this.#outgoing.length === 0 && this.#wire.length === 0;
  }

  write(bytes: Uint8Array, onFlushed: (() => void) | undefined): void {
    this.#outgoing.push({ bytes, onFlushed });
    this.bufferedBytes += bytes.length;
    if (!this.#flushing) {
      this.#flushing = true;
      this.#scheduler.beforeTimePasses(this.#depart);
    }
  }

  /** Continues delivery after the link was healed or the reader has resumed. */
  nudge(): void {
    if (this.#wire.length > 0 && !this.#arriving && !this.closed) this.#awaitArrival(0);
  }

  readonly #depart = (): void => {
    const { from } = this.#ends;
    const delayUs = this.#prng.between(0, MAX_FLUSH_US);
    if (from.paused || this.#outgoing.some(hasCallback) || this.#prng.chance(LATE_FLUSH_RATE))
      this.#scheduler.schedule(from, delayUs, EventKind.net, () => this.#flush(0));
    else this.#flush(delayUs);
  };

  /** @param leavesInUs time until the bytes leave the sender's machine */
  #flush(leavesInUs: number): void {
    this.#flushing = false;
    if (this.closed) return;
    let taken = 0;
    while (taken < this.#outgoing.length && this.#wireBytes < SOCKET_BUFFER_BYTES) {
      const { bytes, onFlushed } = this.#outgoing[taken++] as Outgoing;
      this.bufferedBytes -= bytes.length;
      this.#wireBytes += bytes.length;
      const copy = wireCopy(bytes);
      this.#scheduler.trace.mixBytes(copy);
      this.#wire.push({ bytes: copy, arrivesUs: this.#arrivalUs(bytes.length, leavesInUs) });
      onFlushed?.();
      if (this.closed) return;
    }
    dropFirst(this.#outgoing, taken);
    if (this.#wire.length > 0 && !this.#arriving)
      this.#awaitArrival((this.#wire[0] as OnTheWire).arrivesUs - this.#scheduler.nowUs);
  }

  #arrivalUs(sizeBytes: number, leavesInUs: number): number {
    const link = this.#link;
    let delayUs =
      leavesInUs + BASE_DELAY_US + link.distanceMs * 1000 + this.#prng.exponential(20) + sizeBytes / BYTES_PER_US;
    if (link.delayMs > 0) delayUs += this.#prng.exponential(link.delayMs * 1000);
    for (
      let lost = link.lossRate, wait = RETRANSMIT_US;
      lost > 0 && wait < 4_000_000 && this.#prng.chance(lost);
      wait *= 2
    )
      delayUs += wait;
    this.#lastArrivalUs = Math.max(this.#lastArrivalUs, Math.ceil(this.#scheduler.nowUs + delayUs));
    return this.#lastArrivalUs;
  }

  /** The receiving process ended, and its scheduled events with it. The sender's kernel keeps retrying. */
  receiverDied(): void {
    this.#arriving = false;
    this.nudge();
  }

  #awaitArrival(delayUs: number): void {
    this.#arriving = true;
    // The event belongs to the receiver: while that is paused, the wire fills up and the sender has to wait.
    const owner = this.#ends.receiverDead() ? null : this.#ends.to;
    this.#scheduler.schedule(owner, delayUs, EventKind.net, () => this.#arrive());
  }

  #arrive(): void {
    this.#arriving = false;
    if (this.closed || this.#link.cut) return;
    if (this.#ends.receiverDead()) {
      if (!this.#ends.bounce()) this.#awaitArrival(RETRY_DEAD_US);
      return;
    }
    if (this.#ends.blocked()) return;
    let arrived = 0;
    while (arrived < this.#wire.length && (this.#wire[arrived] as OnTheWire).arrivesUs <= this.#scheduler.nowUs) {
      const { bytes } = this.#wire[arrived++] as OnTheWire;
      this.#wireBytes -= bytes.length;
      this.#ends.deliver(bytes);
      if (this.closed) return;
    }
    dropFirst(this.#wire, arrived);
    if (this.#wire.length > 0) this.#awaitArrival((this.#wire[0] as OnTheWire).arrivesUs - this.#scheduler.nowUs);
    if (this.#outgoing.length > 0 && !this.#flushing && this.#wireBytes < SOCKET_BUFFER_BYTES) {
      this.#flushing = true;
      this.#scheduler.schedule(this.#ends.from, 0, EventKind.net, () => this.#flush(0));
    }
    if (this.idle) this.#ends.drained();
  }
}

const hasCallback = ({ onFlushed }: Outgoing): boolean => onFlushed !== undefined;

/** Unlike splice(), it allocates nothing in the usual case of one item. */
function dropFirst(items: unknown[], count: number): void {
  if (count === 1) items.shift();
  else items.splice(0, count);
}
