import { findMessageProperty } from './batch-keys.ts';
import { Property } from './properties.ts';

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
  const offset = Buffer.from(digits).toString();
  return /^[1-9]?\d{1,15}$/.test(offset) ? { group: Buffer.from(group).toString(), offset: Number(offset) } : null;
}
