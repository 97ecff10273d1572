/* How fast a consumer group works, from the histories of its broker groups. */

import {
  HISTORY_STEP_MS,
  HISTORY_VALUES,
  type HistoryResponse,
  type NotedPace,
} from '../../protocol/operations/history.ts';
import type { PopCounts } from '../../protocol/operations/pops.ts';
import type { Plot, Trend } from '../api/common.ts';
import type { GroupPace } from '../api/groups.ts';
import { type Histories, sumAt } from '../readings/recent-plot.ts';
import { STREAM_BEHIND_MS, WATCHED_MS } from './limits.ts';

/**
 * The figures cover a minute. For long jobs they cover this many of their durations, or the rates would jump with each
 * job.
 */
const WINDOW = { minMs: 60_000, maxMs: 900_000, durations: 4 } as const;
/** The present step may not be noted yet, and the clocks of broker groups differ. Older figures are not about now. */
const MAX_MISSING_STEPS = 3;
/**
 * Arrivals are a burst if they exceed the completions of their step, and the arrivals of each later step, by this
 * factor.
 */
const BURST = 4;
/** Rates that differ by less than this part count as equal. */
const TOLERANCE = 0.05;

/** One step, over all broker groups. */
interface Step extends Readonly<Record<Exclude<keyof NotedPace, 'retries'>, number>> {
  readonly timeMs: number;
  readonly lag: number;
}

/** What a group has to do now. */
export interface Workload {
  readonly lag: number;
  /** Age of its oldest message. */
  readonly oldestMs: number;
  /** null: the group does not pop. */
  readonly pop: (PopCounts & { readonly consumers?: readonly unknown[] }) | null;
}

/** The messages that wait for a free handler. It is 0 while they are young: some messages are always on their way. */
export function backlogOf({ lag, oldestMs, pop }: Workload): number {
  if (pop === null) return oldestMs < STREAM_BEHIND_MS ? 0 : lag;
  return oldestMs < WATCHED_MS ? 0 : pop.waiting - (pop.postponed ?? 0);
}

/** @returns null before the first rates, and if a broker group does not answer or is of a release that notes none */
export function paceOf(histories: Histories, workload: Workload): GroupPace | null {
  const steps = stepsOf(histories);
  const end = steps.findLastIndex((step) => step !== null) + 1;
  if (end === 0 || steps.length - end > MAX_MISSING_STEPS) return null;
  const window = windowOf(steps.slice(0, end));
  const arrivedPerS = sumOf(window, 'arrivedPerS') / window.length;
  const finishedPerS = sumOf(window, 'finishedPerS') / window.length;
  const isPopping = workload.pop !== null;
  // The oldest message may be a retry or a long job. Less than a second of work behind it is no backlog.
  const backlog = backlogOf(workload) < finishedPerS ? 0 : backlogOf(workload);
  // Removed jobs count as finished, but without workers that rate does not go on.
  const isDeserted = workload.pop?.consumers?.length === 0;
  return {
    overMs: window.length * HISTORY_STEP_MS,
    arrivedPerS,
    finishedPerS,
    handlingMs: isPopping ? handlingOf(window) : null,
    waitMs: isPopping ? popWaitOf(window) : streamWaitOf(window),
    backlog,
    goneInMs: goneInMs(backlog, arrivedPerS, isDeserted ? 0 : finishedPerS),
  };
}

/** @returns null if the backlog does not shrink */
function goneInMs(backlog: number, arrivedPerS: number, finishedPerS: number): number | null {
  if (backlog === 0) return 0;
  const isShrinking = directionOf({ arrivedPerS, finishedPerS }) === 'falling';
  return isShrinking ? (backlog * 1_000) / (finishedPerS - arrivedPerS) : null;
}

/** Where these rates move the backlog. */
export function directionOf({ arrivedPerS, finishedPerS }: Pick<GroupPace, 'arrivedPerS' | 'finishedPerS'>): Trend {
  if (Math.abs(arrivedPerS - finishedPerS) <= TOLERANCE * Math.max(arrivedPerS, finishedPerS)) return 'steady';
  return arrivedPerS > finishedPerS ? 'rising' : 'falling';
}

/** The last hour of the figures of paceOf(). A plot is null if it has no values. */
export function pacePlots(
  histories: Histories,
  isPopping: boolean,
): { readonly rates: Plot | null; readonly times: Plot | null } {
  const steps = stepsOf(histories);
  const first = steps.findIndex((step) => step !== null);
  const shown = steps.slice(first, steps.findLastIndex((step) => step !== null) + 1);
  const plot = (lines: Readonly<Record<string, (steps: readonly Step[]) => number | null>>): Plot | null => {
    const series = Object.entries(lines).map(([label, of]) => ({
      label,
      values: shown.map((step) => step && of([step])),
    }));
    if (series.every(({ values }) => values.every((value) => value === null))) return null;
    return { timesMs: shown.map((_, at) => (shown[0] as Step).timeMs + at * HISTORY_STEP_MS), series };
  };
  return {
    rates: plot({ arrived: (step) => sumOf(step, 'arrivedPerS'), ended: (step) => sumOf(step, 'finishedPerS') }),
    times: plot(isPopping ? { wait: popWaitOf, 'in progress': handlingOf } : { wait: streamWaitOf }),
  };
}

/** Further attempts of popped messages in the last minutes, as far as the present leaders have served them. */
export const popRetriesOf = ({ answers }: Histories): number =>
  answers.reduce((sum, { body }) => sum + (body.pace?.retries ?? 0), 0);

/** Oldest first. A step is null unless all broker groups know its rates. */
function stepsOf({ answers, failed }: Histories): (Step | null)[] {
  // Broker groups without this consumer group have no values.
  const known = answers.map(({ body }) => body).filter(({ values }) => values.length > 0);
  if (failed.length > 0 || known.length === 0) return [];
  const last = Math.min(...known.map(({ step }) => step));
  const listsOf = (figure: Exclude<keyof NotedPace, 'retries'>): Pick<HistoryResponse, 'step' | 'values'>[] =>
    known.map(({ step, pace }) => ({ step, values: pace?.[figure] ?? [] }));
  const arrived = listsOf('arrivedPerS');
  const finished = listsOf('finishedPerS');
  const ofPops = (['started', 'waitMs', 'handled', 'handlingMs'] as const).map(listsOf);
  return Array.from({ length: HISTORY_VALUES }, (_, at) => {
    const step = last - HISTORY_VALUES + 1 + at;
    const lag = sumAt(known, step);
    const arrivedPerS = sumAt(arrived, step);
    const finishedPerS = sumAt(finished, step);
    if (lag === null || arrivedPerS === null || finishedPerS === null) return null;
    // A broker group that has served no pops adds nothing: the means of the others remain true.
    const [started = 0, waitMs = 0, handled = 0, handlingMs = 0] = ofPops.map((lists) =>
      lists.reduce((sum, list) => sum + (sumAt([list], step) ?? 0), 0),
    );
    return {
      timeMs: (step + 0.5) * HISTORY_STEP_MS,
      lag,
      arrivedPerS,
      finishedPerS,
      started,
      waitMs,
      handled,
      handlingMs,
    };
  });
}

/**
 * The latest steps. A burst that has ended is left out: it is in the backlog, and says nothing about further arrivals.
 */
function windowOf(steps: readonly (Step | null)[]): Step[] {
  const within = (ms: number): Step[] => steps.slice(-Math.ceil(ms / HISTORY_STEP_MS)).filter((step) => step !== null);
  const durationMs =
    handlingOf(
      within(WINDOW.maxMs)
        .filter(({ handled }) => handled > 0)
        .slice(-WINDOW.durations),
    ) ?? 0;
  const window = within(Math.min(Math.max(WINDOW.minMs, WINDOW.durations * durationMs), WINDOW.maxMs));
  const burst = window.findLastIndex(({ arrivedPerS, finishedPerS }, at) => {
    const later = window.slice(at + 1);
    const isWorkedOff =
      later.length > 0 && later.every((step) => step.lag > 0 && arrivedPerS > BURST * step.arrivedPerS);
    return isWorkedOff && arrivedPerS > BURST * finishedPerS;
  });
  return window.slice(burst + 1);
}

const sumOf = (steps: readonly Step[], figure: keyof Step): number =>
  steps.reduce((sum, step) => sum + step[figure], 0);
const ratioOf = (sum: number, count: number): number | null => (count === 0 ? null : sum / count);

const handlingOf = (steps: readonly Step[]): number | null =>
  ratioOf(sumOf(steps, 'handlingMs'), sumOf(steps, 'handled'));
const popWaitOf = (steps: readonly Step[]): number | null => ratioOf(sumOf(steps, 'waitMs'), sumOf(steps, 'started'));
/**
 * Members fetch far ahead, so brokers do not see when a handler begins. This is the time in which the lag is committed.
 */
const streamWaitOf = (steps: readonly Step[]): number | null =>
  ratioOf(sumOf(steps, 'lag') * 1_000, sumOf(steps, 'finishedPerS'));
