import type { LedgerClient } from '../../../src/index.ts';
import type { Clock } from '../../../src/io/clock.ts';
import { sleep } from '../../../src/io/waits.ts';
import type { LedgerError } from '../../../src/protocol/errors.ts';
import type { Prng } from '../prng.ts';
import { callsOf, type Kind, type Stock } from './calls.ts';

const TICK_MS = 20;

/** One call, with times of the simulator. */
export interface Made {
  readonly kind: Kind;
  readonly beganMs: number;
  /** Infinity while it is open. */
  endedMs: number;
  error: LedgerError | null;
}

/** Clients that make calls of some kinds, and share a demand equally. */
export class Callers {
  /** Loops that each await their call before the next one. */
  lanes = 0;
  /** Calls that are made at a steady rate, whatever their answers take. */
  perSecond = 0;
  /** Each call is drawn from these. */
  kinds: readonly Kind[];
  openCalls = 0;
  readonly made: Made[] = [];
  /** When calls succeeded. Each half of a double call counts by itself: its job is stored and worked in any case. */
  readonly #successes: { readonly atMs: number; readonly kind: Kind; readonly part: number }[] = [];
  readonly #stock: Stock;
  readonly #nowMs: () => number;
  #clients = 0;

  constructor(kinds: readonly Kind[], stock: Stock, nowMs: () => number) {
    this.kinds = kinds;
    this.#stock = stock;
    this.#nowMs = nowMs;
  }

  /** Lets a client take part, until the simulation ends. */
  async join(client: LedgerClient, clock: Clock, prng: Prng): Promise<never> {
    this.#clients++;
    const calls = callsOf(client, prng, this.#stock);
    const call = async (): Promise<void> => {
      const made: Made = { kind: prng.pick(this.kinds), beganMs: this.#nowMs(), endedMs: Infinity, error: null };
      this.made.push(made);
      this.openCalls++;
      let rest = 1;
      const succeeded = (part: number): void => {
        this.#successes.push({ atMs: this.#nowMs(), kind: made.kind, part });
        rest -= part;
      };
      await calls[made.kind](() => succeeded(0.5)).then(
        () => succeeded(rest),
        (error: LedgerError) => (made.error = error),
      );
      this.openCalls--;
      made.endedMs = this.#nowMs();
    };

    let lanes = 0;
    const runLane = async (): Promise<void> => {
      lanes++;
      while (lanes <= this.lanes / this.#clients) await call();
      lanes--;
    };

    for (let due = 0; ; await sleep(clock, TICK_MS)) {
      while (lanes < this.lanes / this.#clients) void runLane();
      for (due += (this.perSecond * TICK_MS) / 1_000 / this.#clients; due >= 1; due--) void call();
    }
  }

  /** The kinds of the calls that succeeded between two times: two entries for a whole call, and one for a half. */
  kindsBetween(fromMs: number, toMs: number): Kind[] {
    const done = this.#successes.filter(({ atMs }) => atMs >= fromMs && atMs < toMs);
    return done.flatMap(({ kind, part }) => (part === 1 ? [kind, kind] : [kind]));
  }

  /** The calls that succeeded in a second, between two times. */
  rateBetween(fromMs: number, toMs: number): number {
    const done = this.#successes.filter(({ atMs }) => atMs >= fromMs && atMs < toMs);
    return (1_000 * done.reduce((sum, { part }) => sum + part, 0)) / (toMs - fromMs);
  }
}
