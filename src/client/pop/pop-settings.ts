import { LedgerError } from '../../protocol/errors.ts';
import { checkUserGroupName } from '../../protocol/names.ts';
import { MAX_INVISIBLE_MS, MAX_POP_MESSAGES } from '../../protocol/operations/pops.ts';
import { RETRY_BACKOFF_DEFAULTS, retryBackoffOf } from '../attempts/retry-backoff.ts';
import { awaiting, awaitingBatches } from '../attempts/returned-values.ts';
import { Listeners } from '../consuming/listeners.ts';
import type { MessageFilter } from '../consuming/message-filter.ts';
import { filtersByTopic, typedTopicsOf } from '../consuming/subscriptions.ts';
import type { ReceivedMessage } from '../messages/message.ts';
import type { TypedTopics } from '../messages/recipient.ts';
import {
  COMMON_CONSUMER_FIELDS,
  COMMON_CONSUMER_NAMES,
  FIRST_OR_LAST,
  MAX_BATCH_WAIT_MS,
} from '../options/consumer-fields.ts';
import { type Field, flag, milliseconds, recordOf, refused, whole } from '../options/field.ts';
import { HANDLER } from '../options/handler-field.ts';
import { Shape } from '../options/shape.ts';
import { COMMON_CONSUMER_DEFAULTS, type CommonConsumerOptions, withDefaults } from '../options.ts';
import type { DataOf, ReplyBodyOf, TypedTopic } from '../typed/typed-topic.ts';
import type { ErrorListener, Handler, HandlerResult, JobContext, SlowHandler } from '../types.ts';
import type { BackoffOptions } from '../waiting/backoff.ts';
import { DEFAULT_ATTEMPTS } from './attempt-limits.ts';
import type { PoppedMessage } from './popped-message.ts';
import { type AttemptSettings, POP_ATTEMPTS, TAG_HANDLER, type TagOptions } from './tag-options.ts';

/**
 * A handler's message is renewed this often within invisibleMs. It is reserved for one such interval longer, so a whole
 * invisibleMs is left whenever an outage begins.
 */
const RENEWALS = 6;

/** Handles one job. The attempt fails if it throws or rejects. */
export type JobHandler<Data = unknown, Reply = unknown> = (
  job: PoppedMessage<Data, Reply>,
  context: JobContext,
) => HandlerResult;
/** A handler for each tag. */
export type JobHandlers<Data = unknown, Reply = unknown> = Readonly<Record<string, JobHandler<Data, Reply>>>;
/** A handler for each tag, alone or with options that replace those of the worker. */
export type TagHandlers<Data = unknown, Reply = unknown> = Readonly<
  Record<string, JobHandler<Data, Reply> | (TagOptions & { readonly handler: JobHandler<Data, Reply> })>
>;
/**
 * Handles several jobs. All succeed if it returns, and all fail if it throws, except those whose ack(), fail(),
 * giveBack() or deadLetter() it has called. Its value is no job's result: give that to `job.ack(result)`.
 */
export type JobBatchHandler<Data = unknown, Reply = unknown> = (
  jobs: readonly PoppedMessage<Data, Reply>[],
  context: JobContext,
) => HandlerResult;

/** Options of a pop consumer. Fields that end in `Ms` are in milliseconds, fields that end in `Bytes` in bytes. */
export interface PopConsumerOptions<T extends TypedTopic = never> extends Omit<CommonConsumerOptions<T>, 'ordered'> {
  /**
   * true: one handler at a time for each queue, in offset order. 'key': one at a time for each ordering key, so that a
   * failing message holds up only its own key. The order then applies to all workers of the group, until they have false.
   * Default: the order of the group, or any order.
   */
  readonly ordered?: boolean | 'key';
  /**
   * Called with each message, which is acknowledged if the handler returns and retried if it throws. Without a handler,
   * use pop().
   */
  readonly handler?: Handler<PoppedMessage<DataOf<T>, ReplyBodyOf<T>>>;
  /**
   * Instead of `handler`: one for each tag. A job with another tag is postponed without an attempt and reported; after
   * an hour it fails.
   */
  readonly handlers?: JobHandlers<DataOf<T>, ReplyBodyOf<T>>;
  /** Instead of `handler`: called with up to `batchSize` jobs. `concurrency` then counts batches. */
  readonly batchHandler?: JobBatchHandler<DataOf<T>, ReplyBodyOf<T>>;
  /**
   * Maximum number of jobs in one call of batchHandler, 1…1024. Default 100. With `ordered: true`, a batch has one job
   * of each queue.
   */
  readonly batchSize?: number;
  /** How long the first job of a batch waits for more, up to 1 min. Default 100 ms. */
  readonly batchWaitMs?: number;
  /**
   * true: close() aborts `context.signal` at once. false: only after a releaseTimeoutMs. Default: false for
   * work(), otherwise true.
   */
  readonly abortsAtClose?: boolean;
  /**
   * true: the start waits until a broker answers, and reports to onError meanwhile. Default: true for work(), otherwise
   * false.
   */
  readonly waitsForBrokers?: boolean;
  /**
   * Maximum number of messages in one pop, 1…1024. Default 32, as in RocketMQ; 1024 with a handler, unless `ordered` is
   * true.
   */
  readonly maxMessages?: number;
  /**
   * Number of bytes requested by one pop. Default 4 MiB. While as many bytes wait for a handler, the consumer fetches
   * none ahead.
   */
  readonly maxBytes?: number;
  /**
   * How long a message is invisible to other consumers, 10 ms…12 h. Default 1 min. A handler's message is renewed, so
   * that at least this time is always left.
   */
  readonly invisibleMs?: number;
  /**
   * How long a pop waits at the broker for messages. Default 15 s. Below 50 ms, the consumer pauses for up to 1 s after
   * an empty pop.
   */
  readonly waitMs?: number;
  /**
   * Where a group starts in a topic that it has never consumed. Default: at the first message of a young topic. In an
   * older one with stored messages, the start is refused.
   */
  readonly consumeFromWhere?: 'first' | 'last';
}

/** Default values of PopConsumerOptions. */
export const POP_CONSUMER_DEFAULTS = {
  ...COMMON_CONSUMER_DEFAULTS,
  ...RETRY_BACKOFF_DEFAULTS,
  maxAttempts: DEFAULT_ATTEMPTS,
  maxMessages: 32,
  maxBytes: 4 * 1024 * 1024,
  invisibleMs: 60_000,
  waitMs: 15_000,
  batchSize: 100,
  batchWaitMs: 100,
  abortsAtClose: true,
  waitsForBrokers: false,
} as const;

const ordered: Field<boolean | 'key'> = {
  allowed: "true, false or 'key'",
  read(value, name) {
    try {
      return value === 'key' ? value : flag.read(value, name);
    } catch {
      throw refused(name, ordered.allowed, value);
    }
  },
};

export const POP_CONSUMER_OPTIONS = new Shape<PopConsumerOptions>(
  'worker options',
  {
    ...COMMON_CONSUMER_FIELDS,
    maxAttempts: POP_ATTEMPTS,
    ordered,
    handler: HANDLER,
    handlers: recordOf(TAG_HANDLER, 'functions by tag'),
    batchHandler: HANDLER,
    batchSize: whole(1, MAX_POP_MESSAGES, 'jobs'),
    batchWaitMs: milliseconds(0, MAX_BATCH_WAIT_MS),
    abortsAtClose: flag,
    waitsForBrokers: flag,
    maxMessages: whole(1, MAX_POP_MESSAGES, 'messages'),
    maxBytes: whole(1, 0xffff_ffff, 'bytes'),
    invisibleMs: milliseconds(10, MAX_INVISIBLE_MS),
    waitMs: milliseconds(0),
    consumeFromWhere: FIRST_OR_LAST,
  },
  {
    required: ['group'],
    known: {
      ...COMMON_CONSUMER_NAMES,
      consumeMessageBatchMaxSize: 'batchSize',
      invisibleDuration: 'invisibleMs',
      awaitDuration: 'waitMs',
      maxReconsumeTimes: 'maxAttempts',
      reconsumeBackoff: 'retryBackoffBaseMs',
      reconsumeBackoffBaseMs: 'retryBackoffBaseMs',
      reconsumeBackoffCapMs: 'retryBackoffCapMs',
      reconsumeBackoffJitter: 'retryJitter',
    },
  },
);

/** PopConsumerOptions with every default filled in and checked. */
export interface PopSettings
  extends Required<Pick<PopConsumerOptions, Exclude<keyof typeof POP_CONSUMER_DEFAULTS, 'maxAttempts'>>> {
  /** undefined: the default, which depends on the order (attempt-limits.ts). */
  readonly maxAttempts: number | undefined;
  /** Order by queue. With order by key, all messages that a consumer has may run at the same time. */
  readonly ordered: boolean;
  readonly isByKey: boolean;
  /** The options have `ordered: false`. */
  readonly isUnordered: boolean;
  readonly group: string;
  readonly filters: ReadonlyMap<string, MessageFilter | null>;
  readonly typedTopics: TypedTopics;
  readonly handler?: Handler<PoppedMessage>;
  readonly handlers?: JobHandlers;
  /** Of the tags that have options. */
  readonly ofTags: ReadonlyMap<string, AttemptSettings>;
  readonly batchHandler?: JobBatchHandler;
  readonly consumeFromWhere?: 'first' | 'last';
  /** Maximum number of messages that one pop requests for the handlers. */
  readonly maxMessagesForHandlers: number;
  /** How long a pop or a renewal reserves the message of a handler, and the time until its next renewal. */
  readonly reservedMs: number;
  readonly renewEveryMs: number;
  readonly retryBackoff: BackoffOptions;
  readonly onSlowHandler: (slow: SlowHandler) => void;
  readonly onExpired?: (message: ReceivedMessage) => void;
  readonly onError: ErrorListener;
}

/**
 * @param warn receives warnings, and errors when the options have no onError
 * @throws LedgerError BAD_NAME, BAD_REQUEST, BAD_FILTER
 */
export function popSettings(
  options: PopConsumerOptions,
  warn: ErrorListener,
  listeners = new Listeners(),
): PopSettings {
  const { ordered: order, ...given } = listeners.track(POP_CONSUMER_OPTIONS.read(options));
  checkUserGroupName(given.group);
  checkHandlers(given);
  const settings = withDefaults(POP_CONSUMER_DEFAULTS, { ...given, ordered: order === true });
  const { handler, batchHandler, onError = warn, onSlowHandler = () => {} } = given;
  const renewEveryMs = Math.ceil(settings.invisibleMs / RENEWALS);

  const filters = filtersByTopic(given, onError);
  const filtersOwnQueue = Boolean(filters.get(given.group));
  if (filtersOwnQueue) throw filterRefusal(given.group);

  return {
    ...settings,
    ...(handler && { handler: awaiting(handler) }),
    ...(batchHandler && { batchHandler: awaitingBatches(batchHandler, warn) }),
    ...tagSettings(given, settings),
    maxAttempts: given.maxAttempts,
    isByKey: order === 'key',
    isUnordered: order === false,
    filters,
    typedTopics: typedTopicsOf(given),
    maxMessagesForHandlers:
      given.maxMessages === undefined && !settings.ordered ? MAX_POP_MESSAGES : settings.maxMessages,
    reservedMs: Math.min(MAX_INVISIBLE_MS, settings.invisibleMs + renewEveryMs),
    renewEveryMs,
    retryBackoff: retryBackoffOf(given),
    onSlowHandler,
    onError,
  };
}

/** A filter skips the jobs that it rejects, for the whole group. In a queue's own group they would never run. */
export function filterRefusal(queue: string): LedgerError {
  const cause = `a filter in the own group of the job queue ${queue} would discard all other jobs`;
  const remedy = `give one worker a handler for each tag, like work({ mail: sendMail, text: sendText }), or give each kind of job its own queue. A further group with another name may filter: jobs('${queue}', { group, consumeFromWhere })`;
  return new LedgerError('BAD_REQUEST', `${cause}: ${remedy}`);
}

/** Separates the handlers of the tags from their options. */
function tagSettings(
  given: Omit<PopConsumerOptions, 'ordered'>,
  worker: Pick<AttemptSettings, 'consumeTimeoutMs'>,
): Pick<PopSettings, 'handlers' | 'ofTags'> {
  const ofTags = new Map<string, AttemptSettings>();
  if (given.handlers === undefined) return { ofTags };
  const handlers = Object.entries<TagHandlers[string]>(given.handlers).map(([tag, each]): [string, JobHandler] => {
    if (typeof each === 'function') return [tag, awaiting(each)];
    const { handler, maxAttempts = given.maxAttempts, consumeTimeoutMs = worker.consumeTimeoutMs, ...delays } = each;
    const retryBackoff = retryBackoffOf({ ...given, ...delays });
    // The worker's cap must not shorten the first delay that the tag has chosen.
    const capMs = delays.retryBackoffCapMs ?? Math.max(retryBackoff.capMs, delays.retryBackoffBaseMs ?? 0);
    ofTags.set(tag, { maxAttempts, consumeTimeoutMs, retryBackoff: { ...retryBackoff, capMs } });
    return [tag, awaiting(handler)];
  });
  return { handlers: Object.fromEntries(handlers), ofTags };
}

function checkHandlers(given: PopConsumerOptions): void {
  const kinds = (['handler', 'handlers', 'batchHandler'] as const).filter((name) => given[name] !== undefined);
  if (kinds.length > 1)
    throw new LedgerError('BAD_REQUEST', `${kinds.join(' and ')} cannot be combined: give one of them`);
  if (given.handlers !== undefined && Object.keys(given.handlers).length === 0)
    throw new LedgerError('BAD_REQUEST', 'handlers has no tag: give a plain object like { welcome: async (job) => … }');
  const batchOption = (['batchSize', 'batchWaitMs'] as const).find((name) => given[name] !== undefined);
  if (given.batchHandler === undefined && batchOption !== undefined)
    throw new LedgerError('BAD_REQUEST', `${batchOption} needs a batchHandler`);
}
