import { ALLOCATE_STRATEGIES } from '../../protocol/allocate-strategies.ts';
import { MAX_RETRY_DELAY_MS } from '../../protocol/operations/retries.ts';
import { MIN_SUSPEND_MS } from '../consuming/failed-messages.ts';
import type { OffsetStore } from '../consuming/offset-store.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import type { CommonConsumerOptions, ConsumerOptions } from '../options.ts';
import { TOPIC } from '../typed/typed-topic.ts';
import type { AllocateMessageQueueStrategy, Subscription } from '../types.ts';
import { backgroundMethods } from './background-fields.ts';
import {
  amount,
  callable,
  either,
  type Field,
  flag,
  list,
  milliseconds,
  orEndless,
  recordOf,
  refused,
  startInstant,
  text,
  textOrNone,
  whole,
  withMethods,
  word,
} from './field.ts';
import { HANDLER } from './handler-field.ts';
import { isDateOrInstant } from './point-in-time.ts';
import { Shape } from './shape.ts';

/** RocketMQ has the same limits for the threads of a consumer and for the messages in one call. */
const MAX_CONCURRENCY = 100_000;
const MAX_CONSUME_BATCH = 65_535;
/** Three hours, as in RocketMQ. */
const MAX_CONSUME_TIMEOUT_MS = 3 * 3_600_000;

/** A message that waits for its batch counts as backlog, and a job keeps its place under a limit. */
export const MAX_BATCH_WAIT_MS = 60_000;

export const QUEUE = new Shape<MessageQueue>(
  'queues',
  { topic: text, brokerName: text, queueId: whole(0, 0xffff) },
  { required: ['topic', 'brokerName', 'queueId'], open: true },
);

const time = new Shape<{ readonly timeMs: number }>('times', { timeMs: startInstant }, { required: ['timeMs'] });
/** Also accepts a Date or an instant instead of { timeMs }. */
const from: Field<{ readonly timeMs: number }> = {
  allowed: `{ timeMs } with ${startInstant.allowed}`,
  read: (value, name) => time.read(isDateOrInstant(value) ? { timeMs: value } : value, name),
};
export const FIRST_OR_LAST: Field = word<'first' | 'last'>(['first', 'last'], {
  CONSUME_FROM_FIRST_OFFSET: 'first',
  CONSUME_FROM_LAST_OFFSET: 'last',
});
const consumeFromWhere: Field = either(FIRST_OR_LAST, from);
const filter: Field = either(textOrNone, callable());

const offsetStore = backgroundMethods(
  withMethods<OffsetStore>('an offset store', 'load', 'save'),
  'load',
  'save',
  'hasTopic',
);

const subscription = new Shape<Subscription>(
  'subscriptions',
  { topic: TOPIC, filter, sql: textOrNone },
  { required: ['topic'], known: { tag: 'filter', tags: 'filter', subExpression: 'filter', expression: 'filter' } },
);

const byQueue: Field<boolean> = {
  allowed: flag.allowed,
  read(value, name) {
    if (value === 'key') throw refused(name, `${flag.allowed} (order by key needs client.popConsumer())`, value);
    return flag.read(value, name);
  },
};

export const COMMON_CONSUMER_FIELDS: Readonly<Record<keyof CommonConsumerOptions, Field>> = {
  group: text,
  topic: TOPIC,
  topics: list(TOPIC, "topics' names"),
  filter,
  sql: textOrNone,
  subscriptions: list(subscription, 'subscriptions like { topic, filter }'),
  concurrency: whole(1, MAX_CONCURRENCY, 'handlers'),
  ordered: byQueue,
  maxMessagesPerSecond: amount(0, Number.MAX_VALUE),
  maxAttempts: orEndless(whole(1, Number.MAX_SAFE_INTEGER, 'attempts')),
  retryBackoffBaseMs: milliseconds(0, MAX_RETRY_DELAY_MS),
  retryBackoffCapMs: milliseconds(0, MAX_RETRY_DELAY_MS),
  retryJitter: flag,
  consumeTimeoutMs: milliseconds(0, MAX_CONSUME_TIMEOUT_MS),
  slowHandlerMs: milliseconds(0),
  onSlowHandler: callable(),
  onExpired: callable(),
  releaseTimeoutMs: orEndless(milliseconds(0)),
  onError: callable(),
};

/** Names of the common options in other clients. */
export const COMMON_CONSUMER_NAMES: Readonly<Record<string, string>> = {
  consumerGroup: 'group',
  groupId: 'group',
  tag: 'filter',
  tags: 'filter',
  consumeThreadMin: 'concurrency',
  consumeThreadMax: 'concurrency',
  consumeThreadNumber: 'concurrency',
  messageListener: 'handler',
  listener: 'handler',
  eachMessage: 'handler',
  orderly: 'ordered',
  limiter: 'admin.limitGroup(), which limits all consumers of the group together',
  fromBeginning: "consumeFromWhere: 'first'",
  consumeTimeout: 'consumeTimeoutMs',
  attempts: 'maxAttempts',
  retries: 'maxAttempts',
  retry: 'maxAttempts',
  maxRetries: 'maxAttempts',
  backoff: 'retryBackoffBaseMs',
};

export const CONSUMER_OPTIONS = new Shape<ConsumerOptions>(
  'consumer options',
  {
    ...COMMON_CONSUMER_FIELDS,
    handler: HANDLER,
    batchHandler: HANDLER,
    batchSize: whole(1, MAX_CONSUME_BATCH, 'messages'),
    batchWaitMs: milliseconds(0, MAX_BATCH_WAIT_MS),
    // QueueCallbacks binds these two. A scope of their own would hide from close() that they have called it.
    onAssigned: callable(),
    onRevoked: callable(),
    consumeMessageBatchMaxSize: whole(1, MAX_CONSUME_BATCH, 'messages'),
    consumerMessageBatchMaxSize: whole(1, MAX_CONSUME_BATCH, 'messages'),
    // The protocol has 32 bits for these numbers. The broker applies its own limits.
    pullBatchSize: whole(1, 0xffff_ffff, 'messages'),
    pullBatchBytes: whole(1, 0xffff_ffff, 'bytes'),
    pullWaitMs: milliseconds(0),
    // With a limit of 0, the consumer would never pull.
    prefetchMessagesPerQueue: whole(1, Number.MAX_SAFE_INTEGER, 'messages'),
    prefetchBytesPerQueue: whole(1, Number.MAX_SAFE_INTEGER, 'bytes'),
    prefetchMessages: whole(1, Number.MAX_SAFE_INTEGER, 'messages'),
    prefetchBytes: whole(1, Number.MAX_SAFE_INTEGER, 'bytes'),
    consumeFromWhere,
    messageModel: word(['clustering', 'broadcasting'], { CLUSTERING: 'clustering', BROADCASTING: 'broadcasting' }),
    offsetStore: either(word(['broker', 'memory']), offsetStore),
    instanceName: text,
    persistConsumerOffsetIntervalMs: milliseconds(1),
    allocateMessageQueueStrategy: word<AllocateMessageQueueStrategy>(
      ALLOCATE_STRATEGIES.filter((each) => each !== 'broadcasting'),
      {
        AllocateMessageQueueAveragely: 'averagely',
        AllocateMessageQueueAveragelyByCircle: 'averagelyByCircle',
        AllocateMessageQueueConsistentHash: 'consistentHash',
        AllocateMessageQueueByConfig: 'byConfig',
        AllocateMessageQueueByMachineRoom: 'byMachineRoom',
        AllocateMachineRoomNearby: 'machineRoomNearby',
      },
    ),
    messageQueueList: list(QUEUE, 'queues like { topic, brokerName, queueId }'),
    brokerZones: recordOf(text, 'zones by brokerName'),
    machineRooms: list(text, 'zones'),
    reconsumeBackoff: word(['levels', 'exponential']),
    reconsumeBackoffJitter: flag,
    reconsumeBackoffBaseMs: milliseconds(1, MAX_RETRY_DELAY_MS),
    reconsumeBackoffCapMs: milliseconds(1, MAX_RETRY_DELAY_MS),
    maxReconsumeTimes: orEndless(whole(-1, Number.MAX_SAFE_INTEGER, 'retries')),
    suspendCurrentQueueTimeMillis: milliseconds(MIN_SUSPEND_MS, MAX_RETRY_DELAY_MS),
    commitIntervalMs: milliseconds(1),
    heartbeatIntervalMs: milliseconds(1),
    sessionTimeoutMs: milliseconds(1),
  },
  {
    required: ['group'],
    known: {
      ...COMMON_CONSUMER_NAMES,
      eachBatch: 'batchHandler',
      partitionsConsumedConcurrently: 'concurrency, with ordered: true',
      partitionAssigners: 'allocateMessageQueueStrategy',
      autoCommit: 'client.pullConsumer() to commit by hand; a consumer commits what its handlers have finished',
      autoCommitInterval: 'commitIntervalMs',
      consumeTimestamp: 'consumeFromWhere: { timeMs }',
      pullThresholdForQueue: 'prefetchMessagesPerQueue',
    },
  },
);
