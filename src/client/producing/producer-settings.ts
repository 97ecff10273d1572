import { ReplicationMode } from '../../protocol/operations/send.ts';
import { PRODUCER_OPTIONS } from '../options/producer-fields.ts';
import { PRODUCER_DEFAULTS, type ProducerOptions, withDefaults } from '../options.ts';
import type { CompressType, MessageQueueSelector } from '../types.ts';
import type { BackoffOptions } from '../waiting/backoff.ts';
import { selectorOf } from './selector.ts';

/** ProducerOptions with every default filled in. */
export interface ProducerSettings {
  readonly retryTimesWhenSendFailed: number;
  readonly retryBackoff: BackoffOptions;
  readonly deliveryTimeoutMs: number;
  readonly maxQuotaWaitMs: number;
  readonly sendTimeoutMs: number;
  readonly lingerMs: number;
  readonly maxBatchBytes: number;
  readonly maxBatchMessages: number;
  readonly maxInFlightBatchesPerQueue: number;
  readonly maxBufferedBytes: number;
  readonly maxBufferedMessages: number;
  readonly maxWaitingSends: number;
  readonly maxMessageBytes: number;
  readonly compressType: CompressType;
  readonly compressMsgBodyOverHowmuch: number;
  readonly compressLevel: number;
  readonly replication: number;
  readonly messageQueueSelector: MessageQueueSelector;
  readonly sendLatencyFaultEnable: boolean;
  /** No option: the producer belongs to job queues (queue-rotation.ts). */
  readonly sendsJobs: boolean;
}

/** @throws LedgerError BAD_REQUEST */
export function producerSettings(given: ProducerOptions, sendsJobs = false): ProducerSettings {
  const options = withDefaults(PRODUCER_DEFAULTS, PRODUCER_OPTIONS.read(given));
  return {
    ...options,
    sendsJobs,
    maxQuotaWaitMs: options.maxQuotaWaitMs ?? Number.POSITIVE_INFINITY,
    retryBackoff: {
      baseMs: options.retryBackoffBaseMs,
      factor: options.retryBackoffFactor,
      capMs: options.retryBackoffCapMs,
      jitter: options.retryJitter,
    },
    replication: ReplicationMode[options.replication],
    messageQueueSelector: selectorOf(options.messageQueueSelector),
  };
}
