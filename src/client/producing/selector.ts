import { LedgerError } from '../../protocol/errors.ts';
import { openPlaces } from '../../protocol/open-places.ts';
import type { TopicRoute } from '../../protocol/operations/routes.ts';
import { Property, type PropertyList } from '../../protocol/properties.ts';
import { tagHash } from '../../protocol/tag-hash.ts';
import { inFreshScopes } from '../callbacks/async-context.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import { refused } from '../options/field.ts';
import type { Message, MessageQueueSelector } from '../types.ts';

/**
 * The writable queues of a topic in all groups, sorted by brokerName, then queueId, so that all clients have the same
 * list. It includes queues of groups that are down, but not of drained groups.
 */
export function configuredQueues(route: TopicRoute): MessageQueue[] {
  return queuesOf({ ...route, placement: openPlaces(route.placement) });
}

/** All queues of a topic in the same order, including those of drained groups, which still have messages. */
export function queuesOf(route: TopicRoute): MessageQueue[] {
  const placement = [...route.placement].sort((a, b) => {
    if (a.brokerName === b.brokerName) return 0;
    return a.brokerName < b.brokerName ? -1 : 1;
  });
  return placement.flatMap(({ brokerName, queues }) =>
    Array.from({ length: queues }, (_, queueId) => ({ topic: route.topic, brokerName, queueId })),
  );
}

/**
 * RocketMQ's SelectMessageQueueByHash: |hashCode of the key mod queues|, over the configured queues. Without an
 * ordering key, `arg` is the key, as text; without both, any queue will do.
 */
export const selectByOrderingKeyHash: MessageQueueSelector = (queues, { orderingKey }, arg) => {
  if (orderingKey === undefined && arg === undefined) return undefined;
  return queueOfKeyHash(queues, tagHash(orderingKey ?? keyOf(arg)));
};

/** @param hash tagHash() of an ordering key */
export const queueOfKeyHash = (queues: readonly MessageQueue[], hash: number): MessageQueue | undefined =>
  queues[Math.abs((hash | 0) % queues.length)];

/** Marks a message whose key has not chosen its queue, so that it does not follow that key when the topic changes. */
export function withOwnQueue(reserved: PropertyList, message: Message, selector: MessageQueueSelector): PropertyList {
  const hasKey = message.orderingKey !== undefined || message.dedupKey !== undefined;
  const isChosen = Boolean(message.queue) || selector !== selectByOrderingKeyHash;
  return hasKey && isChosen ? [...reserved, [Property.ownQueue, '1']] : reserved;
}

/** A send may wait for its route or for room, so the application's selector cannot have the context of the sender. */
export function selectorOf(given: MessageQueueSelector | undefined): MessageQueueSelector {
  const selector = given ?? selectByOrderingKeyHash;
  return selector === selectByOrderingKeyHash ? selector : inFreshScopes(selector);
}

/** Rejects objects without a text of their own, such as options: all of them would be the same key. */
function keyOf(arg: unknown): string {
  const key = String(arg);
  if (typeof arg !== 'object' || key !== '[object Object]') return key;
  throw refused('the second argument', 'an ordering key (options such as delayMs belong in the message)', arg);
}

/** A parsed tag expression; null matches all messages. */
export type TagFilter = { readonly tags: ReadonlySet<string>; readonly hashes: readonly number[] } | null;

/**
 * Parses `*` or `A || B`. Empty parts are ignored, as in RocketMQ, since programs join such expressions.
 * @param isAnyTag allows `|` and `&&` within a tag, as RocketMQ's classic clients do
 * @throws LedgerError BAD_REQUEST
 */
export function parseTagFilter(expression: string | null | undefined, isAnyTag = false): TagFilter {
  if (expression === undefined || expression === null || expression.trim() === '' || expression.trim() === '*')
    return null;
  const tags = expression
    .split('||')
    .map((tag) => tag.trim())
    .filter((tag) => tag !== '');
  // `a && b` is always a mistake: it would be a single tag, which silently matches nothing.
  if (tags.length === 0 || tags.some((tag) => tag === '*' || (!isAnyTag && /\||&&/.test(tag)))) {
    throw new LedgerError(
      'BAD_REQUEST',
      `the tag filter ${JSON.stringify(expression)} is not valid: write * for all messages, or tags like A || B`,
    );
  }
  return { tags: new Set(tags), hashes: [...new Set(tags.map(tagHash))] };
}
