/** The fields of the dialogs for a group's controls. They know the limits, whose refusals would name fields of the API. */
import {
  MAX_GROUP_ATTEMPTS,
  MAX_GROUP_RETRY_DELAY_MS,
  MAX_GROUP_RETRY_DELAYS,
  MAX_LIMIT_CONCURRENCY,
  MAX_LIMIT_MESSAGES,
  MAX_LIMIT_PERIOD_MS,
  MAX_PAUSE_MS,
} from '../../protocol/control-limits.ts';
import { DELAYS_FORMS, DURATION_FORMS, delaysMsOf, durationMsOf, RATE_FORMS, rateOf } from './control-input.ts';
import { durationText } from './control-texts.ts';
import { formatCount } from './format.ts';

export interface FieldReader<T> {
  /** @returns null if the text cannot be read, or is out of range */
  read(text: string): T | null;
  /** What the user may type. */
  readonly forms: string;
}

function field<T>(parse: FieldReader<T>['read'], isAllowed: (value: T) => boolean, forms: string): FieldReader<T> {
  const read = (text: string): T | null => {
    const value = parse(text);
    return value !== null && isAllowed(value) ? value : null;
  };
  return { read, forms };
}

const isUpTo = (value: number, max: number): boolean => value >= 1 && value <= max;

const countOf = (text: string): number | null => (/^\s*\d{1,9}\s*$/.test(text) ? Number(text) : null);

const countUpTo = (max: number): FieldReader<number> =>
  field(countOf, (count) => isUpTo(count, max), `a whole number from 1 to ${formatCount(max)}`);

export const ATTEMPTS = countUpTo(MAX_GROUP_ATTEMPTS);
export const CONCURRENCY = countUpTo(MAX_LIMIT_CONCURRENCY);

export const PAUSE = field(
  durationMsOf,
  (ms) => isUpTo(ms, MAX_PAUSE_MS),
  `${DURATION_FORMS}, above 0 and up to ${durationText(MAX_PAUSE_MS)}`,
);

export const DELAYS = field(
  delaysMsOf,
  (delaysMs) => delaysMs.length <= MAX_GROUP_RETRY_DELAYS && delaysMs.every((ms) => ms <= MAX_GROUP_RETRY_DELAY_MS),
  `up to ${MAX_GROUP_RETRY_DELAYS} ${DELAYS_FORMS}, of at most ${durationText(MAX_GROUP_RETRY_DELAY_MS)} each`,
);

export const RATE = field(
  rateOf,
  ({ messages, perMs }) => isUpTo(messages, MAX_LIMIT_MESSAGES) && isUpTo(perMs, MAX_LIMIT_PERIOD_MS),
  `${RATE_FORMS}: 1 to ${formatCount(MAX_LIMIT_MESSAGES)} in at most ${durationText(MAX_LIMIT_PERIOD_MS)}`,
);
