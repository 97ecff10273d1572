/** The keys of a fair group that have their own limit or pause. They are a part of the group's KeyLimit. */
import type { KeyLimit, OwnAmounts, OwnLimit } from '../../../../protocol/operations/group-controls.ts';

/** The limits of one key, as commands and snapshots have them. null: the common limit of all keys applies. */
export type PackedAmounts = readonly [concurrency: number | null, messages: number | null, perMs: number | null];
export type PackedOwnLimit = readonly [orderingKey: string, amounts: PackedAmounts, isPaused: boolean];

/** Whether any key has a rate. */
export const hasKeyRate = (limit: KeyLimit | undefined): boolean =>
  limit !== undefined && (limit.messages > 0 || limit.ofKeys?.some(({ messages = 0 }) => messages > 0) === true);

/** Whether a single key has its own rate or concurrency. */
export const hasOwnAmounts = (limit: KeyLimit | undefined): boolean =>
  limit?.ofKeys?.some(({ messages = 0, concurrency = 0 }) => messages + concurrency > 0) === true;

/** Whether any key has a rate or a concurrency. */
export const hasKeyAmounts = (limit: KeyLimit | undefined): boolean =>
  limit !== undefined && (limit.messages + limit.concurrency > 0 || hasOwnAmounts(limit));

export function packAmounts({ concurrency, messages, perMs = 1_000 }: OwnAmounts): PackedAmounts {
  return [concurrency ?? null, messages ?? null, messages === undefined ? null : perMs];
}

export const packOwnLimit = (own: OwnLimit): PackedOwnLimit => [own.orderingKey, packAmounts(own), own.isPaused];

export function unpackOwnLimit([orderingKey, [concurrency, messages, perMs], isPaused]: PackedOwnLimit): OwnLimit {
  const rate = messages !== null && perMs !== null && { messages, perMs };
  return { orderingKey, ...(concurrency !== null && { concurrency }), ...rate, isPaused };
}

/** A key that no longer differs from the others leaves the list. null keeps that part of the key's limit. */
export function withOwnLimit(
  { ofKeys = [], ...common }: KeyLimit,
  orderingKey: string,
  amounts: PackedAmounts | null,
  isPaused: boolean | null,
): KeyLimit {
  const before = ofKeys.find((each) => each.orderingKey === orderingKey);
  const own = unpackOwnLimit([
    orderingKey,
    amounts ?? packAmounts(before ?? {}),
    isPaused ?? before?.isPaused ?? false,
  ]);
  const differs = own.isPaused || own.concurrency !== undefined || own.messages !== undefined;

  const all = ofKeys.filter((each) => each !== before);
  if (differs) all.push(own);
  all.sort((a, b) => (a.orderingKey < b.orderingKey ? -1 : 1));
  return all.length === 0 ? common : { ...common, ofKeys: all };
}
