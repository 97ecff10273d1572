import { isPromise } from 'node:util/types';
import { LedgerError } from '../../protocol/errors.ts';
import { Property } from '../../protocol/properties.ts';
import type { MessageQueue } from '../message-queue.ts';
import type { AnyMessage, Message, MessageQueueSelector } from '../types.ts';
import { queueOfDedupKey } from './dedup.ts';
import type { PendingMessage } from './out-batch.ts';

/**
 * Returns the queue that the message or the selector asks for; null if any queue will do.
 * @throws LedgerError BAD_REQUEST
 */
export function wantedQueue(
  select: MessageQueueSelector,
  queues: readonly MessageQueue[],
  message: Message,
  arg: unknown,
): MessageQueue | null {
  const queue = message.queue ?? select(queues, message, arg);
  if (queue) {
    if (isPromise(queue))
      throw new LedgerError('BAD_REQUEST', 'messageQueueSelector must return a queue, not a promise');
    return queue;
  }
  if (queues.length === 0) return null;
  if (message.orderingKey === undefined && arg === undefined)
    return message.dedupKey === undefined ? null : queueOfDedupKey(queues, message.dedupKey);
  throw new LedgerError('BAD_REQUEST', 'messageQueueSelector returned no queue');
}

/** The field by which a later message of a batch asks for another queue than the first one; null if none does. */
export function ignoredPlacement(batch: readonly AnyMessage[]): 'orderingKey' | 'queue' | null {
  const { queue, orderingKey } = batch[0] ?? {};
  // The messages are not checked yet.
  for (const message of batch) {
    if (message?.queue && (message.queue.brokerName !== queue?.brokerName || message.queue.queueId !== queue?.queueId))
      return 'queue';
    if (queue === undefined && (message?.orderingKey ?? orderingKey) !== orderingKey) return 'orderingKey';
  }
  return null;
}

/**
 * Rebuilds a message for the selector when the topic's queues have changed, so that the selector gets the same input as
 * before.
 */
export function placedAgain(
  topic: string,
  { body, isText, tag, keys, properties, shardingKey, dedupKey }: PendingMessage,
): Message {
  const priority = properties?.find(([name]) => name === Property.priority)?.[1];
  return {
    topic,
    body: isText ? Buffer.from(body).toString() : body,
    ...(tag === undefined ? {} : { tag }),
    ...(keys === undefined ? {} : { keys }),
    ...(properties === undefined ? {} : { properties: Object.fromEntries(properties) }),
    ...(shardingKey === undefined ? {} : { orderingKey: shardingKey }),
    ...(dedupKey === undefined ? {} : { dedupKey }),
    ...(priority === undefined ? {} : { priority: Number(priority) }),
  };
}
