import { MAX_COMPRESS_LEVEL, MIN_COMPRESS_LEVEL } from '../../protocol/body-codecs.ts';
import { DEFAULT_BATCH_LIMITS } from '../../protocol/record-batch.ts';
import type { ProducerOptions } from '../options.ts';
import { amount, callable, flag, milliseconds, whole, word } from './field.ts';
import { Shape } from './shape.ts';

/** Options of both kinds of producer, with and without transactions. */
export const PRODUCER_FIELDS = {
  retryTimesWhenSendFailed: whole(0, Number.MAX_SAFE_INTEGER, 'retries'),
  retryBackoffBaseMs: milliseconds(0),
  retryBackoffFactor: amount(1),
  retryBackoffCapMs: milliseconds(0),
  retryJitter: flag,
  deliveryTimeoutMs: milliseconds(1),
  maxQuotaWaitMs: milliseconds(0),
  sendTimeoutMs: milliseconds(1),
  lingerMs: milliseconds(0),
  maxBatchBytes: whole(1, DEFAULT_BATCH_LIMITS.maxMessageBytes, 'bytes'),
  maxBatchMessages: whole(1, DEFAULT_BATCH_LIMITS.maxCount, 'messages'),
  // The broker keeps the results of 8 batches, to recognise a batch that is sent again.
  maxInFlightBatchesPerQueue: whole(1, 8, 'batches'),
  maxBufferedBytes: whole(1, Number.MAX_SAFE_INTEGER, 'bytes'),
  maxBufferedMessages: whole(1, Number.MAX_SAFE_INTEGER, 'messages'),
  maxWaitingSends: whole(0, Number.MAX_SAFE_INTEGER, 'calls'),
  maxMessageBytes: whole(1, DEFAULT_BATCH_LIMITS.maxMessageBytes, 'bytes'),
  compressType: word(['none', 'zstd']),
  compressMsgBodyOverHowmuch: amount(0),
  compressLevel: whole(MIN_COMPRESS_LEVEL, MAX_COMPRESS_LEVEL),
  // Unknown words must be rejected: they would be sent as topicMinimum, which may be weaker than intended.
  replication: word(['topicMinimum', 'leader', 'quorum', 'all']),
  messageQueueSelector: callable(),
  sendLatencyFaultEnable: flag,
} as const;

/** Names of producer options in RocketMQ and other clients, for suggestions in errors. */
const PRODUCER_KNOWN = {
  sendMsgTimeout: 'deliveryTimeoutMs',
  timeoutMs: 'deliveryTimeoutMs',
  retryTimesWhenSendAsyncFailed: 'retryTimesWhenSendFailed',
  retries: 'retryTimesWhenSendFailed',
  retry: 'retryTimesWhenSendFailed',
  maxRetries: 'retryTimesWhenSendFailed',
  maxMessageSize: 'maxMessageBytes',
  selector: 'messageQueueSelector',
  createPartitioner: 'messageQueueSelector',
  partitioner: 'messageQueueSelector',
  acks: 'replication',
  compression: 'compressType',
  idempotent: 'the defaults: every producer is idempotent',
  maxInFlightRequests: 'maxInFlightBatchesPerQueue',
  transactionalId: 'client.databaseProducer() or client.transactionProducer()',
  producerGroup: 'client.transactionProducer({ group, … }); other producers need none',
  group: 'client.transactionProducer({ group, … }); other producers need none',
} as const;

export const PRODUCER_OPTIONS = new Shape<ProducerOptions>('producer options', PRODUCER_FIELDS, {
  known: PRODUCER_KNOWN,
});
