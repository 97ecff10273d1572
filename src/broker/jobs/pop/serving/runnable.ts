import { Property } from '../../../../protocol/properties.ts';
import { type BatchFilter, firstWanted } from '../../../streams/pull/batch-filter.ts';
import type { ReadResult } from '../../../streams/pull/pull-result.ts';
import type { ReadonlyOffsets } from '../by-key/sorted-offsets.ts';
import { messagesOf, type ReadMessage, textOf } from './read-messages.ts';

/**
 * If messages arrive faster than a rate allows, the oldest that has not expired is always about to, and would do so on
 * its way to the consumer. So the end of a message's life counts as expired: this fraction, and at most this time.
 */
const MARGIN = { fraction: 0.1, maxMs: 100 } as const;
const TIME = /^\d{1,15}$/;

/** The messages of a delivery that count towards a rate, and those that its consumer must skip instead. */
export interface Runnable {
  readonly offsets: readonly number[];
  readonly expired: readonly number[];
  /** Offset of the first runnable message beyond the maximum; Infinity: there is none. */
  readonly endOffset: number;
}

/** Besides its filter, a group skips its removed jobs and the replays for other groups. */
interface GroupFilter extends BatchFilter {
  readonly group: string;
  readonly removed: ReadonlyOffsets | undefined;
}

/**
 * For a delivery under a rate limit: finds the messages of a read that pass the filter and have not expired. Only these
 * are charged, or a backlog of expired messages would use up the rate without any handler running.
 * @param offsets ascending
 * @param max the messages that the rate allows
 */
export function runnableIn(
  read: ReadResult,
  offsets: Iterable<number>,
  filter: GroupFilter,
  max: number,
  logTimeMs: number,
): Runnable {
  const messageAt = messagesOf(read);
  const expired: number[] = [];
  const runnable: number[] = [];
  for (const offset of offsets) {
    const message = messageAt(offset);
    if (message === null || firstWanted(message.bytes, message.at, filter, message.index, message.index + 1) < 0)
      continue;
    const isForGroup =
      filter.removed?.has(offset) !== true && (textOf(message, Property.onlyGroup) ?? filter.group) === filter.group;
    if (!isForGroup || isExpired(message, logTimeMs)) expired.push(offset);
    else if (runnable.length === max) return { offsets: runnable, expired, endOffset: offset };
    else runnable.push(offset);
  }
  return { offsets: runnable, expired, endOffset: Number.POSITIVE_INFINITY };
}

/** The log time at which a message expires; Infinity: never. */
export function expiryOf(message: ReadMessage): number {
  const text = textOf(message, Property.expiresAtMs) ?? '';
  return TIME.test(text) ? Number(text) : Number.POSITIVE_INFINITY;
}

function isExpired(message: ReadMessage, logTimeMs: number): boolean {
  const expiresAtMs = expiryOf(message);
  const lifeMs = Math.max(0, expiresAtMs - message.logTimeMs);
  return expiresAtMs - logTimeMs <= Math.min(MARGIN.fraction * lifeMs, MARGIN.maxMs);
}
