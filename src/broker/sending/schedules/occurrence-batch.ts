import { hash } from 'node:crypto';
import { configuredQueues, selectByOrderingKeyHash } from '../../../client/producing/selector.ts';
import { formatMessageId, MESSAGE_ID_HIGH_BYTES, type MessageId } from '../../../protocol/message-id.ts';
import { encodeOccurrence, OCCURRENCE_PROPERTY, type Occurrence } from '../../../protocol/occurrence.ts';
import type { MessageTemplate } from '../../../protocol/operations/schedules.ts';
import { Property, resultProperties } from '../../../protocol/properties.ts';
import { encodeBatch } from '../../../protocol/record-batch-encoder.ts';
import { tagHash } from '../../../protocol/tag-hash.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { ScheduleRow } from './state/schedules.ts';

/**
 * The message id of an occurrence or an extra run. It is computed, so the leader finds a schedule's last job without
 * storing its id. And an occurrence that is stored again after a restore from a backup has its former id, so consumers
 * can recognise it.
 */
function idOf(topic: string, name: string, dueMs: number, extraRun: number): MessageId {
  const digest = hash('sha256', `${topic} ${name} ${dueMs} ${extraRun}`, 'buffer');
  return { high: digest.subarray(0, MESSAGE_ID_HIGH_BYTES), low: digest.readUIntBE(MESSAGE_ID_HIGH_BYTES, 6) };
}

/** The ids of the messages for which `skipIfUnfinishedIn` waits: the last occurrence, and the extra runs since then. */
export function lastJobIds(topic: string, { name, lastDueMs, recentRuns }: ScheduleRow): string[] {
  const jobs = lastDueMs === 0 ? recentRuns : [{ dueMs: lastDueMs, number: 0 }, ...recentRuns];
  return jobs.map(({ dueMs, number }) => formatMessageId(idOf(topic, name, dueMs, number)));
}

/**
 * Encodes the message of an occurrence, which runner.ts proposes. The batch needs no producer sequence, because its
 * guard drops a repetition (state/guard.ts).
 */
export function occurrenceBatch(topic: TopicState, template: MessageTemplate, occurrence: Occurrence): Uint8Array {
  const { bodyBase64, tag, keys, orderingKey, ttlMs, priority, keepResultIn, stateOnly } = template;
  const { name, dueMs, extraRun } = occurrence;
  const properties = template.properties.map(({ name: key, value }): [string, string] => [key, value]);
  properties.push([OCCURRENCE_PROPERTY, encodeOccurrence(occurrence)]);
  if (ttlMs !== undefined) properties.push([Property.expiresAtMs, String(dueMs + ttlMs)]);
  if (priority !== undefined) properties.push([Property.priority, String(priority)]);
  if (keepResultIn !== undefined)
    properties.push(...resultProperties(stateOnly === true ? 'state' : true, keepResultIn));
  const { high, low } = idOf(topic.name, name, dueMs, extraRun);
  const message = {
    body: Buffer.from(bodyBase64, 'base64'),
    bornTimeMs: dueMs,
    tag,
    keys,
    shardingKey: orderingKey,
    properties,
  };
  const ids = { idHigh: high, idLow: low };
  // The log copies the batch at once, so it can lie in Node's shared pool.
  return encodeBatch(
    [message],
    { producerId: 0, producerEpoch: 0, firstSequence: 0, ...ids },
    0,
    0,
    1,
    Buffer.allocUnsafe,
  ).bytes;
}

/**
 * The queue for the messages of a schedule, which all go to the same one. With an ordering key it is the queue that
 * producers choose for that key, if that is in this broker group. A topic with priorities has one queue for each
 * priority.
 */
export function queueOf(
  topic: TopicState,
  brokerName: string,
  name: string,
  { orderingKey, priority = 0 }: MessageTemplate,
): number {
  if (topic.priorities > 0) return priority;
  if (orderingKey !== undefined) {
    const queues = configuredQueues({ ...topic, topic: topic.name, topicId: topic.incarnation });
    const chosen = selectByOrderingKeyHash(queues, { topic: topic.name, body: '', orderingKey }, undefined);
    if (chosen?.brokerName === brokerName) return chosen.queueId;
  }
  return (tagHash(orderingKey ?? name) >>> 0) % topic.queues.length;
}
