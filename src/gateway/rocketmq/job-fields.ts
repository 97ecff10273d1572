import { MAX_TTL_MS } from '../../client/producing/send-expiry.ts';
import type { Message } from '../../client/types.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { TopicRoute } from '../../protocol/operations/routes.ts';

/**
 * RocketMQ's clients have no field for a time to live, so they set this user property. Consumers see it like any other.
 */
const TTL_PROPERTY = 'LEDGERMQ_TTL_MS';

/** @throws LedgerError BAD_REQUEST */
export function ttlOf(properties: Readonly<Record<string, string>>): Pick<Message, 'ttlMs'> {
  const text = properties[TTL_PROPERTY];
  if (text === undefined) return {};
  const ttlMs = /^\d+$/.test(text.trim()) ? Number(text) : 0;
  if (ttlMs >= 1 && ttlMs <= MAX_TTL_MS) return { ttlMs };
  const given = JSON.stringify(text.slice(0, 40));
  throw new LedgerError(
    'BAD_REQUEST',
    `the property ${TTL_PROPERTY} must be a whole number of ms from 1 to ${MAX_TTL_MS}, not ${given}`,
  );
}

/**
 * As in RocketMQ, a priority above the highest counts as the highest. A topic without priorities stores the message
 * without one.
 */
export function priorityIn(
  { priorities }: Pick<TopicRoute, 'priorities'>,
  priority: number | undefined,
): Pick<Message, 'priority'> {
  return priority === undefined || priorities === undefined ? {} : { priority: Math.min(priority, priorities - 1) };
}
