import { list, map, optional, type Schema, text, u53, u53OrNone, type Value } from '../schema.ts';
import { name, operation } from './operation.ts';

/** One hour in steps of 15 s. */
export const HISTORY_STEP_MS = 15_000;
export const HISTORY_VALUES = 240;

/** −1: unknown, such as before the replica started. */
const measured: Schema<number> = (value, field) =>
  typeof value === 'number' && value >= -1 ? value : u53(value, field);

export const SENDS_WINDOW_MS = 300_000;

/** Send requests that the replica has answered in the last SENDS_WINDOW_MS ms. A request may have many messages. */
const sendFigures = map({
  count: u53,
  /**
   * 99% were answered within this time: a bound of the latency histogram. −1: above its last one. 0: there were none.
   */
  p99Ms: u53OrNone,
  refused: list(map({ code: text, count: u53 })),
});
export type SendFigures = Value<typeof sendFigures>;

export const RETRIES_WINDOW_MS = 600_000;

const steps = list(measured, HISTORY_VALUES);

/**
 * The pace of a consumer group, in the steps of `values`. The lists about pops are empty if the replica has served
 * none.
 */
const notedPace = map({
  /** Messages that entered the backlog, and messages that left it. */
  arrivedPerS: steps,
  finishedPerS: steps,
  /** Messages that were popped for their first attempt, and the sum of the times since they entered their queues. */
  started: steps,
  waitMs: steps,
  /** Attempts that were acknowledged or have failed, and the sum of their durations. */
  handled: steps,
  handlingMs: steps,
  /** Messages that were popped for a further attempt in the last RETRIES_WINDOW_MS ms. */
  retries: u53,
});
export type NotedPace = Value<typeof notedPace>;

const historyResponse = map({
  /**
   * Number of the last step since 1970, by the wall clock: steps of different brokers with the same number are at the
   * same time.
   */
  step: u53,
  /** Oldest first; the last one belongs to `step`. */
  values: steps,
  /** Only without `group` and `topic`. */
  sends: optional(sendFigures),
  /** Only with `group`. */
  pace: optional(notedPace),
});
export type HistoryResponse = Value<typeof historyResponse>;

/**
 * What the replica has seen in the last hour: the lag of `group` in messages, or the messages that were stored per
 * second in `topic`. With neither, it is the rate of all topics together. It has a value for each step of
 * HISTORY_STEP_MS ms.
 */
export const history = operation(48, {
  needs: 'login',
  answeredBy: 'any',
  request: map({ group: optional(name), topic: optional(name) }),
  response: historyResponse,
});
