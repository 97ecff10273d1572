import { list, map, optional, type Schema, u53, type Value } from '../schema.ts';
import { name, operation } from './operation.ts';

/** One hour in steps of 15 s. */
export const HISTORY_STEP_MS = 15_000;
export const HISTORY_VALUES = 240;

/** −1: unknown, such as before the replica started. */
const measured: Schema<number> = (value, field) => (typeof value === 'number' && value >= -1 ? value : u53(value, field));

const historyResponse = map({
  /** Number of the last step since 1970, by the wall clock: steps of different brokers with the same number are at the same time. */
  step: u53,
  /** Oldest first; the last one belongs to `step`. */
  values: list(measured, HISTORY_VALUES),
});
export type HistoryResponse = Value<typeof historyResponse>;

/**
 * What the replica has seen in the last hour: the lag of `group` in messages, or the messages that were stored per second in `topic`. With
 * neither, it is the rate of all topics together.
 */
export const history = operation(48, {
  needs: 'login',
  answeredBy: 'any',
  request: map({ group: optional(name), topic: optional(name) }),
  response: historyResponse,
});
