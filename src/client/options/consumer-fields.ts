import { ALLOCATE_STRATEGIES } from '../../protocol/allocate-strategies.ts';
import { MAX_RETRY_DELAY_MS } from '../../protocol/operations/retries.ts';
import { MAX_SUSPEND_MS, MIN_SUSPEND_MS } from '../consuming/failed-messages.ts';
import type { OffsetStore } from '../consuming/offset-store.ts';
import type { MessageQueue } from '../message-queue.ts';
import type { ConsumerOptions } from '../options.ts';
import type { AllocateMessageQueueStrategy, Subscription } from '../types.ts';
import {
  amount,
  callable,
  either,
  type Field,
  flag,
  instant,
  list,
  milliseconds,
  orEndless,
  recordOf,
  text,
  textOrNone,
  whole,
  withMethods,
  word,
} from './field.ts';
import { Shape } from './shape.ts';

/** RocketMQ has the same limits for the threads of a consumer and for the messages in one call. */
const MAX_CONCURRENCY = 100_000;
const MAX_CONSUME_BATCH = 65_535;
/** Three hours, as in RocketMQ. */
export const MAX_CONSUME_TIMEOUT_MS = 3 * 3_600_000;

export const QUEUE = new Shape<MessageQueue>(
  'queues',
  { topic: text, brokerName: text, queueId: whole(0, 0xffff) },
  { required: ['topic', 'brokerName', 'queueId'], open: true },
);

const time = new Shape<{ readonly timeMs: number }>('times', { timeMs: instant }, { required: ['timeMs'] });
/** Also accepts a Date instead of { timeMs }. */
const from: Field<{ readonly timeMs: number }> = {
  allowed: '{ timeMs } with a Date or ms since 1970',
  read: (value, name) => time.read(value instanceof Date ? { timeMs: value } : value, name),
};
const consumeFromWhere: Field = either(
  word<'first' | 'last'>(['first', 'last'], { CONSUME_FROM_FIRST_OFFSET: 'first', CONSUME_FROM_LAST_OFFSET: 'last' }),
  from,
);

const subscription = new Shape<Subscription>(
  'subscriptions',
  { topic: text, filter: either(textOrNone, callable()), sql: textOrNone },
  { required: ['topic'], known: { tag: 'filter', tags: 'filter', subExpression: 'filter', expression: 'filter' } },
);

export const CONSUMER_OPTIONS = new Shape<ConsumerOptions>(
  'consumer options',
  {
    group: text,
    topics: list(text, "topics' names"),
    subscriptions: list(subscription, 'subscriptions like { topic, filter }'),
    handler: callable(),
    batchHandler: callable(),
    concurrency: whole(1, MAX_CONCURRENCY, 'handlers'),
    ordered: flag,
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
    offsetStore: either(word(['broker', 'memory']), withMethods<OffsetStore>('an offset store', 'load', 'save')),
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
    maxMessagesPerSecond: amount(0, Number.MAX_VALUE),
    reconsumeBackoff: word(['levels', 'exponential']),
    reconsumeBackoffJitter: flag,
    consumeTimeoutMs: milliseconds(0, MAX_CONSUME_TIMEOUT_MS),
    reconsumeBackoffBaseMs: milliseconds(1, MAX_RETRY_DELAY_MS),
    reconsumeBackoffCapMs: milliseconds(1, MAX_RETRY_DELAY_MS),
    maxReconsumeTimes: orEndless(whole(-1, Number.MAX_SAFE_INTEGER, 'retries')),
    suspendCurrentQueueTimeMillis: milliseconds(MIN_SUSPEND_MS, MAX_SUSPEND_MS),
    slowHandlerMs: milliseconds(0),
    onSlowHandler: callable(),
    commitIntervalMs: milliseconds(1),
    heartbeatIntervalMs: milliseconds(1),
    sessionTimeoutMs: milliseconds(1),
    releaseTimeoutMs: milliseconds(0),
    onError: callable(),
  },
  {
    required: ['group'],
    known: {
      consumerGroup: 'group',
      groupId: 'group',
      topic: "topics: ['…']",
      tag: 'subscriptions: [{ topic, filter }]',
      tags: 'subscriptions: [{ topic, filter }]',
      filter: 'subscriptions: [{ topic, filter }]',
      sql: 'subscriptions: [{ topic, sql }]',
      consumeThreadMin: 'concurrency',
      consumeThreadMax: 'concurrency',
      consumeThreadNumber: 'concurrency',
      messageListener: 'handler',
      listener: 'handler',
      eachMessage: 'handler',
      eachBatch: 'batchHandler',
      orderly: 'ordered',
      fromBeginning: "consumeFromWhere: 'first'",
      consumeTimestamp: 'consumeFromWhere: { timeMs }',
      consumeTimeout: 'consumeTimeoutMs',
      pullThresholdForQueue: 'prefetchMessagesPerQueue',
      maxAttempts: 'maxReconsumeTimes',
      retries: 'maxReconsumeTimes',
      retry: 'maxReconsumeTimes',
      maxRetries: 'maxReconsumeTimes',
    },
  },
);
