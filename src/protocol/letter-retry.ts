import { equalBytes } from '../base/bytes.ts';
import { findMessageProperty } from './batch-keys.ts';
import { Property } from './properties.ts';

const ZERO = 0x30;
const MAX_DIGITS = 16;

/**
 * Why the retry of a dead letter was not stored. In the answer, it takes the place of the bitmap of dropped messages.
 */
export const RetryDrop = {
  /** A newer job has its unique key. */
  keyTaken: 1,
  /** The letter was retried, replayed or deleted before. */
  notDead: 2,
} as const;

/**
 * The dead letter that a checked batch retries: its group, and its offset in `%DLQ%group`.
 * @returns null if the batch names none
 */
export function retriedLetterOf(batch: Uint8Array): { readonly group: string; readonly offset: number } | null {
  const group = findMessageProperty(batch, 0, Property.onlyGroup);
  const digits = findMessageProperty(batch, 0, Property.retriedLetter);
  if (group === null || digits === null) return null;

  const offset = numberOf(digits);
  return offset === null ? null : { group: textOf(group), offset };
}

/** Each replica reads each retry, so this makes no text. @returns null unless it matches /^[1-9]?\d{1,15}$/ */
function numberOf(digits: Uint8Array): number | null {
  const mostDigits = digits[0] === ZERO ? MAX_DIGITS - 1 : MAX_DIGITS;
  if (digits.length === 0 || digits.length > mostDigits) return null;

  let value = 0;
  for (const digit of digits) {
    if (digit < ZERO || digit > ZERO + 9) return null;
    value = value * 10 + (digit - ZERO);
  }
  return value;
}

let lastGroup = { bytes: new Uint8Array(), text: '' };

/** The retries of a request have one group, and maps find a text sooner if they have seen it. */
function textOf(group: Uint8Array): string {
  if (!equalBytes(group, lastGroup.bytes))
    lastGroup = { bytes: new Uint8Array(group), text: Buffer.from(group).toString() };
  return lastGroup.text;
}
