import type { HistoryLine, NemesisValue, StoredRun } from '../history.ts';
import type { Checker, Operation } from './operation.ts';

const NS_PER_S = 1e9;
/** Minimum time after a fault that still counts as part of it, for the election, reconnects and catching up. */
export const SETTLE_S = 5;
/** Shorter fault-free windows are useless for measuring throughput. */
export const MIN_WINDOW_S = 1;

/** The actual duration of a fault. */
export interface FaultSpan {
  readonly id: number | string;
  readonly name: string;
  readonly beginNs: number;
  /** null: it did not end. */
  endNs: number | null;
  readonly targets: unknown;
  readonly index: number;
}

/** Records when faults began and ended, and the number of acknowledged messages per second. */
export class Windows implements Checker {
  readonly name = 'windows';
  readonly spans: FaultSpan[] = [];
  readonly notes: { readonly timeNs: number; readonly name: string; readonly text: string }[] = [];
  /** Messages acknowledged, by second of the run. */
  readonly perSecond: number[] = [];
  #firstSendNs = Number.POSITIVE_INFINITY;
  #lastSendNs = 0;

  nemesis({ f, value, time, index, error }: HistoryLine): void {
    const { phase, id, targets } = value as NemesisValue;
    if (phase === 'begin') this.spans.push({ id, name: f, beginNs: time, endNs: null, targets, index });
    else if (phase === 'end') {
      const span = this.spans.findLast((each) => each.id === id && each.name === f);
      if (span !== undefined) span.endNs = time;
    } else this.notes.push({ timeNs: time, name: f, text: error ?? JSON.stringify(value) });
  }

  invoked({ f, time }: HistoryLine): void {
    if (f !== 'send') return;
    this.#firstSendNs = Math.min(this.#firstSendNs, time);
    this.#lastSendNs = Math.max(this.#lastSendNs, time);
  }

  operation({ f, type, completed }: Operation): void {
    if (f !== 'send' || completed === null) return;
    // Clients whose sends hang begin no further ones, but that time has traffic too.
    this.#lastSendNs = Math.max(this.#lastSendNs, completed.time);
    if (type === 'fail') return;
    const second = Math.floor(completed.time / NS_PER_S);
    for (const [, , count] of (completed.value as { runs: readonly StoredRun[] }).runs)
      this.perSecond[second] = (this.perSecond[second] ?? 0) + count;
  }

  end(): readonly [] {
    return [];
  }

  /**
   * The time up to which a fault explains missing traffic. On busy cores, restarted replicas need longer than SETTLE_S
   * to recover.
   */
  settledNs({ endNs }: FaultSpan): number {
    if (endNs === null) return Number.POSITIVE_INFINITY;
    const recovery = this.notes.find(({ name, timeNs }) => name === 'recovery' && timeNs >= endNs);
    return Math.max(endNs + SETTLE_S * NS_PER_S, recovery?.timeNs ?? 0);
  }

  /** @returns the windows with traffic and without faults, in whole seconds since the start of the run: [from, to) */
  faultFree(): readonly (readonly [fromS: number, toS: number])[] {
    const windows: [number, number][] = [];
    let from = Math.ceil(this.#firstSendNs / NS_PER_S);
    const last = Math.floor(this.#lastSendNs / NS_PER_S);
    for (const span of this.spans.toSorted((a, b) => a.beginNs - b.beginNs)) {
      const to = Math.min(last, Math.floor(span.beginNs / NS_PER_S));
      if (to - from >= MIN_WINDOW_S) windows.push([from, to]);
      from = Math.max(from, Math.ceil(this.settledNs(span) / NS_PER_S));
    }
    if (last - from >= MIN_WINDOW_S) windows.push([from, last]);
    return windows;
  }

  /** The most fault-free seconds without an acknowledgement between them. A fault pauses the count. */
  longestStandstillS(): number {
    const windows = this.faultFree();
    const endS = windows.at(-1)?.[1] ?? 0;
    let longestS = 0;
    let standstillS = 0;
    for (let second = 0; second < endS; second++) {
      if ((this.perSecond[second] ?? 0) > 0) standstillS = 0;
      else if (windows.some(([from, to]) => from <= second && second < to)) standstillS++;
      longestS = Math.max(longestS, standstillS);
    }
    return longestS;
  }

  /** Messages per second in the fault-free windows; null when there is none. */
  faultFreeMsgsPerS(): number | null {
    let messages = 0;
    let seconds = 0;
    for (const [from, to] of this.faultFree()) {
      seconds += to - from;
      for (let second = from; second < to; second++) messages += this.perSecond[second] ?? 0;
    }
    return seconds === 0 ? null : messages / seconds;
  }
}
