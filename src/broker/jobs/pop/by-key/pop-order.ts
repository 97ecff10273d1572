import type { GroupOrder, KeyLimit } from '../../../../protocol/operations/group-controls.ts';
import type { PopRequest } from '../../../../protocol/operations/pops.ts';
import type { QueueState } from '../../../admin/topics/state/topics.ts';
import type { KeyFilter } from '../../../rescaling/seals/state/key-filter.ts';
import type { Seal, Seals } from '../../../rescaling/seals/state/seals.ts';
import { hasKeyAmounts, hasOwnAmounts } from '../../controls/state/own-limits.ts';

/** A pop as the leader serves it. With `perKey`, its group is fair on the topic. */
export interface ServedRequest extends PopRequest {
  readonly perKey?: KeyLimit;
}

/** Whether the pop is served from the index of keys (keyed-pops.ts). */
export const isKeyed = ({ byKey, perKey }: ServedRequest): boolean => byKey !== undefined || perKey !== undefined;

/** Whether a job may have to wait because another one of its key has started. */
export const isLimitedByKey = ({ byKey, perKey }: ServedRequest): boolean =>
  byKey !== undefined || hasKeyAmounts(perKey);

/**
 * Whether a pop must wait at a seal. A pop with an order always must. Without one, only the limits of keys matter,
 * because a key that has moved could exceed them with jobs in both its old queue and its new one.
 *
 * When a whole job queue moves (the purpose is not `order`), a loan enforces the common limit of its keys, and does not
 * wait for retries. The own limit of a single key needs the seal instead: under a loan, all keys would wait for the
 * backlog of that one key.
 */
function stopsAt({ purpose }: Seal, request: ServedRequest): boolean {
  if (request.ordered || request.byKey !== undefined) return true;
  return purpose === 'order' ? isLimitedByKey(request) : hasOwnAmounts(request.perKey);
}

/** The first seal that holds the pop back. */
export const sealFor = (seals: Seals, topicId: number, request: ServedRequest): Seal | undefined =>
  seals.isIdle
    ? undefined
    : seals.of(topicId).find((seal) => seal.waiting.has(request.group) && stopsAt(seal, request));

/** A seal in one queue. From `end` on, the messages of its unfinished keys wait; all do while those are unknown. */
export interface Barrier {
  readonly end: number;
  readonly unfinishedKeys: KeyFilter | undefined;
}
const NO_BARRIERS: readonly Barrier[] = [];

/** The seals that hold a pop back in one queue, oldest first. */
export function barriersFor(
  seals: Seals,
  topicId: number,
  queueId: number,
  request: ServedRequest,
): readonly Barrier[] {
  const { group } = request;
  if (seals.before(group, topicId) === undefined) return NO_BARRIERS;
  return seals
    .of(topicId)
    .filter((seal) => seal.waiting.has(group) && stopsAt(seal, request))
    .map(({ ends, unfinishedKeys }) => ({
      end: ends[queueId] ?? 0,
      unfinishedKeys: isKeyed(request) ? unfinishedKeys.get(group) : undefined,
    }));
}

/** The end of the messages that the pop may take, or whose keys it may look at. */
export function endForPop(seals: Seals, { topic, queueId, nextOffset }: QueueState, request: ServedRequest): number {
  return (
    barriersFor(seals, topic.id, queueId, request).find(({ unfinishedKeys }) => unfinishedKeys === undefined)?.end ??
    nextOffset
  );
}

/**
 * A pop with the order in which it is served. The result has `byKey` if that order is by key; then it is not `ordered`,
 * and `maxMessages` counts as for any other pop.
 * @param order that of the group, which replaces the consumer's choice (../consumers/worker-orders.ts)
 */
export function inOrder(asked: PopRequest, order: GroupOrder | undefined): PopRequest {
  if (order === undefined && asked.byKey === undefined) return asked;
  const { byKey, ...plain } = asked;
  // Unless a consumer handles the messages of a delivery one after the other, order by queue needs a delivery for each.
  if (order === 'queue')
    return asked.ordered && byKey === undefined ? asked : { ...plain, ordered: true, maxMessages: 1 };
  // With order by key, a consumer that handles a delivery in sequence gets one message at a time, unless it names a
  // number: a failing message would hold up the other keys of its delivery.
  const maxMessages = byKey?.maxMessages ?? (asked.ordered ? 1 : asked.maxMessages);
  return { ...plain, ordered: false, maxMessages, byKey: { maxMessages } };
}
