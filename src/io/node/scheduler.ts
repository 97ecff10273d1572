import { subscribe } from 'node:diagnostics_channel';
import { performance } from 'node:perf_hooks';
import { type Stopwatch, TurnScheduler } from '../turn-scheduler.ts';
import { NodeClock } from './clock.ts';
import { realTimers } from './real-time.ts';

/** Reading the clock costs as much as several cheap rows. */
const ROWS_PER_READING = 64;
/** Longest time for which tasks wait while connections are accepted. */
const MAX_ACCEPTING_MS = 4;
/**
 * Monitoring rests for this time after each slice. A scrape of 1,000 job queues would otherwise take a whole core for a
 * tenth of a second, and every turn of every job meanwhile would wait for a slice.
 */
const REST_MS = 1;
/** Longer work then goes on without rests, so that the largest scrapes end before Prometheus gives up. */
export const RESTS_FOR_MS = 1_000;
/** Node publishes each accepted TCP connection here. */
const ACCEPTED = 'net.server.socket';

export class ClockStopwatch implements Stopwatch {
  #readMs = 0;
  #rows = 0;

  nowMs(): number {
    this.#rows = 0;
    this.#readMs = performance.now();
    return this.#readMs;
  }

  afterRows(rows: number = ROWS_PER_READING): number {
    this.#rows += rows;
    return this.#rows < ROWS_PER_READING ? this.#readMs : this.nowMs();
  }
}

/**
 * Connections that this thread has accepted. Counted from the first waiting task on, so a client's process pays nothing
 * for it.
 */
let accepted: number | null = null;

function acceptedConnections(): number {
  if (accepted === null) {
    subscribe(ACCEPTED, () => {
      accepted = (accepted ?? 0) + 1;
    });
  }
  accepted ??= 0;
  return accepted;
}

/**
 * Measures work by the clock, and lets tasks wait while connections arrive. Node accepts only one connection of a port
 * in each turn: with turns of 8 ms, the last of 1,000 clients would wait for longer than its handshake may take.
 */
export class NodeScheduler extends TurnScheduler {
  #seenAccepted = accepted ?? 0;
  /** Start of the turns in which no task ran; null: one ran in the last turn. */
  #acceptingSinceMs: number | null = null;

  constructor() {
    super(new NodeClock(), new ClockStopwatch());
  }

  protected override restsMonitoring(forMs: number, wake: () => void): boolean {
    if (forMs >= RESTS_FOR_MS) return false;
    realTimers.setTimer(REST_MS, wake);
    return true;
  }

  protected override holdsTasksBack(): boolean {
    const count = acceptedConnections();
    const nowMs = performance.now();
    const sinceMs = this.#acceptingSinceMs ?? nowMs;
    const isAccepting = count !== this.#seenAccepted && nowMs - sinceMs < MAX_ACCEPTING_MS;
    this.#seenAccepted = count;
    this.#acceptingSinceMs = isAccepting ? sinceMs : null;
    return isAccepting;
  }
}
