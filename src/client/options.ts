import type { Io } from '../io/io.ts';
import type { ClientLogger } from './callbacks/warnings.ts';
import type { OffsetStore } from './consuming/offset-store.ts';
import type { ReceivedMessage } from './messages/message.ts';
import type { MessageQueue } from './messages/message-queue.ts';
import type { OpenTelemetryApi } from './tracing/open-telemetry.ts';
import type { DataOf, ReplyBodyOf, TypedTopic } from './typed/typed-topic.ts';
import type {
  AllocateMessageQueueStrategy,
  CompressType,
  ConsumeFromWhere,
  ErrorListener,
  ErrorReporter,
  FilterFunction,
  HandlerOption,
  MessageModel,
  MessageQueueSelector,
  Replication,
  SlowHandler,
  Subscription,
} from './types.ts';

type WithDefaults<D, G> = G & { readonly [K in keyof D & keyof G]-?: Exclude<G[K], undefined> };

/**
 * Adds the defaults of missing fields. undefined counts as missing, because programs pass on options that they did not
 * get themselves.
 */
export function withDefaults<D extends object, G extends object>(defaults: D, given: G): WithDefaults<D, G> {
  const defined = Object.entries(given).filter(([, value]) => value !== undefined);
  return { ...defaults, ...Object.fromEntries(defined) } as unknown as WithDefaults<D, G>;
}

/**
 * TLS of a client. Each certificate or key is a PEM text, or the path of a file that is read again at each connect, so
 * that it can be renewed while the program runs.
 */
export interface ClientTlsOptions {
  /**
   * The CA that issued the brokers' certificates, or several. Default: the file that the environment variable
   * LEDGERMQ_CA_FILE names, or the CAs that Node.js trusts.
   */
  readonly ca?: string | Uint8Array | readonly (string | Uint8Array)[];
  /** Certificate of this client, if the brokers ask for one. */
  readonly cert?: string | Uint8Array;
  /** Private key of `cert`. */
  readonly key?: string | Uint8Array;
  /** Passphrase of `key`. */
  readonly passphrase?: string;
  /** Name for which the brokers' certificates must be valid. Default: the host in the address of each broker. */
  readonly servername?: string;
}

/** A user of the brokers. */
export interface ClientCredentials {
  readonly user: string;
  /** Without a password, the client logs in with the certificate of the option `tls`. */
  readonly password?: string;
}

/** Options of a LedgerClient. Fields that end in `Ms` are in milliseconds, fields that end in `Bytes` in bytes. */
export interface ClientOptions {
  /**
   * One or more brokers of the cluster, as a list or separated by commas: `ws://a:7460,ws://b:7460`. The client finds
   * the others by itself. Default: the environment variable LEDGERMQ_ENDPOINT.
   */
  readonly endpoints?: string | readonly string[];
  /** Certificates for brokers with TLS. The client uses TLS for all brokers if an endpoint begins with `wss://`. */
  readonly tls?: ClientTlsOptions;
  /**
   * Whether the brokers in `endpoints` relay the connections to the other replicas. `auto`: to those whose advertised
   * address the client cannot reach. `always`: the client dials only `endpoints`. `never`: it dials each replica.
   * Default: the environment variable LEDGERMQ_RELAY, or `auto`.
   *
   * Use `always` if lookups of the advertised names hang. With `never`, the client waits until name servers have a
   * moved replica's new address, usually 30 s on Kubernetes, so raise `deliveryTimeoutMs` to a minute.
   */
  readonly relay?: 'auto' | 'always' | 'never';
  /**
   * Name of this client in logs, quotas and consumer groups. Default: `client-`, the name of the host, and a random
   * part.
   */
  readonly clientId?: string;
  /** Not supported: rejected. Write the namespace in front of topic names instead, like `shop%orders`. */
  readonly namespace?: string;
  /**
   * Zone of this process, for the consumer strategy `machineRoomNearby`, which prefers queues of the same zone.
   * Default: none.
   */
  readonly zone?: string;
  /**
   * User with which the client logs in, or a function that returns it and is called at each connect. Default: the
   * environment variable LEDGERMQ_USER, with the password in the file that LEDGERMQ_PASSWORD_FILE names; without these,
   * the client does not log in.
   */
  readonly credentials?: ClientCredentials | (() => ClientCredentials | Promise<ClientCredentials>);
  /** Time limit for a request. Default 3 s. Sends, long polls and some admin requests have their own limits. */
  readonly requestTimeoutMs?: number;
  /** Time between two refreshes of the routes, if no error causes an earlier one. Default 30 s. */
  readonly routeRefreshMs?: number;
  /** Delay before the first attempt to reconnect to a broker. Default 50 ms. */
  readonly reconnectBackoffBaseMs?: number;
  /** Factor by which this delay grows with each failed attempt. Default 2. */
  readonly reconnectBackoffFactor?: number;
  /** Upper limit of this delay. Default 1 s. */
  readonly reconnectBackoffCapMs?: number;
  /**
   * A silent connection is pinged after this time and closed after twice this time. Default 5 s. Lower it to detect
   * frozen brokers sooner.
   */
  readonly keepAliveMs?: number;
  /** Maximum size of a frame from a broker. Default 64 MiB: the largest assignment of queues has 36 MB. */
  readonly maxFrameBytes?: number;
  /**
   * The module `@opentelemetry/api`, or false for no tracing. Default: messages are traced if that package is installed
   * and a tracer provider is registered before the client is created.
   */
  readonly openTelemetry?: OpenTelemetryApi | false;
  /**
   * Receives the warnings that no onError handles: handlers that throw, topics that do not exist, rejected members,
   * brokers that do not answer. A pino logger, `console` (default), or false for no warnings. Each kind of warning is
   * logged at most once in 10 s.
   */
  readonly logger?: ClientLogger | false;
  /** Sockets, clock and random numbers. Default: those of Node.js. Replace them only in tests. */
  readonly io?: Pick<Io, 'clock' | 'random' | 'net' | 'deriveKey'>;
}

/** Default values of ClientOptions. */
export const CLIENT_DEFAULTS = {
  namespace: '',
  zone: '',
  relay: 'auto',
  requestTimeoutMs: 3_000,
  routeRefreshMs: 30_000,
  reconnectBackoffBaseMs: 50,
  reconnectBackoffFactor: 2,
  reconnectBackoffCapMs: 1_000,
  keepAliveMs: 5_000,
  maxFrameBytes: 64 * 1024 * 1024,
} as const;

/** Options of a producer. Fields that end in `Ms` are in milliseconds, fields that end in `Bytes` in bytes. */
export interface ProducerOptions {
  /**
   * Number of retries after a broker could not store a message, for example because its disk is full. Default 2, which
   * means 3 attempts. Lost connections and elections do not count: the producer retries them until deliveryTimeoutMs.
   */
  readonly retryTimesWhenSendFailed?: number;
  /** Delay before the first of these retries. Default 100 ms. */
  readonly retryBackoffBaseMs?: number;
  /** Factor by which this delay grows with each retry. Default 2. */
  readonly retryBackoffFactor?: number;
  /** Upper limit of this delay. Default 16 s. */
  readonly retryBackoffCapMs?: number;
  /**
   * Chooses each delay at random between 0 and its full value, so that producers do not all retry at the same time.
   * Default true.
   */
  readonly retryJitter?: boolean;
  /**
   * Time limit from send() to its outcome, with all retries. Default 30 s. After it, send() rejects: with
   * OUTCOME_UNKNOWN if the message may have been stored, otherwise with another code. Under a lasting overload, a message
   * that waits behind others is refused sooner.
   */
  readonly deliveryTimeoutMs?: number;
  /**
   * A send that a quota would delay for longer fails at once, with QUOTA_EXCEEDED. Default: it waits until
   * deliveryTimeoutMs.
   */
  readonly maxQuotaWaitMs?: number;
  /**
   * After this time without an answer, the producer looks for a new leader, and prefers other broker groups for messages
   * without a key. Default 10 s. A batch is sent again only to a new leader or on a new connection, and is stored once.
   */
  readonly sendTimeoutMs?: number;
  /**
   * How long a batch waits for more messages. Default 0: a batch has the messages of one turn of the event loop,
   * without added latency. Increase it to get larger batches.
   */
  readonly lingerMs?: number;
  /** Maximum size of a batch. Default 256 KiB; down to 32 KiB while a broker is overloaded. A larger message gets a batch of its own. */
  readonly maxBatchBytes?: number;
  /** Maximum number of messages in a batch, 1…65535. Default 4096. */
  readonly maxBatchMessages?: number;
  /**
   * Maximum number of unanswered batches for each queue, 1…8. Default 8: the broker keeps the results of the last 8
   * batches of a producer in a queue, to recognise repeated ones. At 8, a transaction producer may have up to 64 half
   * messages that need no order.
   */
  readonly maxInFlightBatchesPerQueue?: number;
  /**
   * Maximum size of all messages that are accepted but not settled yet. Default 64 MiB. At the limit, send() waits. Of
   * several broker groups, one gets four fifths at most.
   */
  readonly maxBufferedBytes?: number;
  /**
   * Maximum number of messages that are accepted but not settled yet. Default 262,144. At the limit, send() waits.
   * Shared like maxBufferedBytes.
   */
  readonly maxBufferedMessages?: number;
  /**
   * Maximum number of send() calls that wait at these two limits. Default 262,144. Further calls are rejected with
   * BUSY.
   */
  readonly maxWaitingSends?: number;
  /** Maximum size of a message, body and properties together. Default 4 MiB, which is also the highest value. */
  readonly maxMessageBytes?: number;
  /**
   * `zstd` (default) compresses the bodies of a batch together, if the broker supports it and they get smaller.
   * `none` saves CPU time.
   */
  readonly compressType?: CompressType;
  /**
   * A batch is compressed if one of its bodies has more bytes than this. Default 4096. 0 = every batch, which helps
   * with small messages that are similar.
   */
  readonly compressMsgBodyOverHowmuch?: number;
  /** Compression level of zstd, from 1 (fastest, default) to 19 (smallest). */
  readonly compressLevel?: number;
  /**
   * Where a message must be stored before send() resolves: on the `leader`, on a `quorum` or on `all` replicas. The
   * minimum of the topic applies if it is stronger. Default `topicMinimum`: only that minimum.
   */
  readonly replication?: Replication;
  /**
   * Chooses the queue of each message. Default: by the hash of the ordering key; messages without a key use all queues
   * in turn.
   */
  readonly messageQueueSelector?: MessageQueueSelector;
  /**
   * Avoids slow and failing brokers for a while, if there are several broker groups (RocketMQ's latency table).
   * Messages with an ordering key keep their queue. Default true.
   */
  readonly sendLatencyFaultEnable?: boolean;
}

/** Default values of ProducerOptions. */
export const PRODUCER_DEFAULTS = {
  retryTimesWhenSendFailed: 2,
  retryBackoffBaseMs: 100,
  retryBackoffFactor: 2,
  retryBackoffCapMs: 16_000,
  retryJitter: true,
  deliveryTimeoutMs: 30_000,
  sendTimeoutMs: 10_000,
  lingerMs: 0,
  maxBatchBytes: 256 * 1024,
  maxBatchMessages: 4_096,
  maxInFlightBatchesPerQueue: 8,
  maxBufferedBytes: 64 * 1024 * 1024,
  maxBufferedMessages: 262_144,
  maxWaitingSends: 262_144,
  maxMessageBytes: 4 * 1024 * 1024,
  compressType: 'zstd',
  compressMsgBodyOverHowmuch: 4_096,
  compressLevel: 1,
  replication: 'topicMinimum',
  sendLatencyFaultEnable: true,
} as const;

/** Options that both kinds of consumer have. Fields that end in `Ms` are in milliseconds. */
export interface CommonConsumerOptions<T extends TypedTopic = never> {
  /** Name of the consumer group. Its members share the messages of its topics, and each group gets all messages. */
  readonly group: string;
  /** The topic to consume: its name, or a result of defineTopic(). */
  readonly topic?: string | T;
  /** Several topics to consume. */
  readonly topics?: readonly (string | T)[];
  /**
   * For `topic` and `topics`: a tag expression like `A || B`, or a function, as in a Subscription. Default: all
   * messages.
   */
  readonly filter?: string | FilterFunction<DataOf<T>>;
  /** For `topic` and `topics`: an SQL92 expression over properties. Together with `filter`, both must match. */
  readonly sql?: string;
  /** Topics to consume, each with a filter of its own. */
  readonly subscriptions?: readonly Subscription<T>[];
  /**
   * Maximum number of handlers that run at the same time. Default 20. Increase it if handlers mostly wait for other
   * services.
   */
  readonly concurrency?: number;
  /**
   * Runs one handler at a time for each queue, in offset order. Default false: messages of one queue may be handled at
   * the same time.
   */
  readonly ordered?: boolean;
  /** Maximum number of messages that this consumer gives to handlers per second. Default 0 = no limit. */
  readonly maxMessagesPerSecond?: number;
  /**
   * Maximum number of attempts at a message, with the first one. After that it becomes a dead letter. Default: 16 for
   * popConsumer(), 17 for consumer(). No limit with an order, or with broadcasting, which drops the message instead.
   */
  readonly maxAttempts?: number;
  /**
   * Delay after the first failed attempt; it doubles with each further one. Default 1 s. If consumer() gets none of
   * this option, retryBackoffCapMs and retryJitter, it uses RocketMQ's delays: 10 s, 30 s, 1 min, … 2 h, and always 1 s
   * with `ordered`.
   */
  readonly retryBackoffBaseMs?: number;
  /** Upper limit of this delay, up to 40 days. Default 1 min, or retryBackoffBaseMs if that is longer. */
  readonly retryBackoffCapMs?: number;
  /**
   * Chooses each delay at random between 0 and its full value, to spread the retries of messages that failed together.
   * Default true.
   */
  readonly retryJitter?: boolean;
  /**
   * Time limit for a handler, up to 3 h, which is the default; 0 = no limit. After it, the attempt has failed and
   * context.signal is aborted. A handler that still runs no longer counts towards `concurrency`. In consumer(), it has
   * no effect with `ordered` or broadcasting.
   */
  readonly consumeTimeoutMs?: number;
  /**
   * Handler calls that take longer are reported to onSlowHandler and on the diagnostics channel
   * `ledgermq.consumer.slow`. Default 1 s; 0 turns the reports off.
   */
  readonly slowHandlerMs?: number;
  /** Called for each handler call that takes longer than slowHandlerMs. */
  readonly onSlowHandler?: (slow: SlowHandler) => void;
  /**
   * Called with each message that is acknowledged without an attempt because it has expired (`ttlMs`, `expiresAt`).
   * Only close() awaits it.
   */
  readonly onExpired?: (message: ReceivedMessage) => void;
  /**
   * How long close(), or a queue that moves to another member, waits for running handlers. Default: until they have
   * ended. After a limit, another consumer gets their messages while they still run.
   */
  readonly releaseTimeoutMs?: number;
  /**
   * Called with errors after which the consumer continues, such as errors of handlers and rejected requests. If an
   * attempt has failed, the second argument describes it. Default: logs them as warnings. Only close() awaits it.
   */
  readonly onError?: ErrorListener<DataOf<T>> | ErrorReporter;
}

export const COMMON_CONSUMER_DEFAULTS = {
  concurrency: 20,
  ordered: false,
  maxMessagesPerSecond: 0,
  consumeTimeoutMs: 3 * 3_600_000,
  slowHandlerMs: 1_000,
  releaseTimeoutMs: Number.POSITIVE_INFINITY,
} as const;

/**
 * Options of a consumer that owns queues. Fields that end in `Ms` are in milliseconds, fields that end in `Bytes` in
 * bytes.
 */
export interface ConsumerOptions<T extends TypedTopic = never> extends CommonConsumerOptions<T> {
  /** Called with each message. Without a handler, iterate over the consumer with `for await`. */
  readonly handler?: HandlerOption<ReceivedMessage<DataOf<T>, ReplyBodyOf<T>>>;
  /**
   * Instead of `handler`: called with up to `batchSize` messages of one queue. All succeed if it returns, and all fail
   * if it throws, except those whose ack() or fail() it has called.
   */
  readonly batchHandler?: HandlerOption<readonly ReceivedMessage<DataOf<T>, ReplyBodyOf<T>>[]>;
  /** Maximum number of messages in one call of batchHandler, 1…65535. Default 1, or 100 with batchWaitMs. */
  readonly batchSize?: number;
  /** How long the first message of a batch waits for more of its queue, up to 1 min. Default 0. */
  readonly batchWaitMs?: number;
  /**
   * Called with queues that this consumer has got. Their messages wait until it has succeeded: after a failure, it is
   * called again each second for the queues that the consumer still has.
   */
  readonly onAssigned?: (queues: readonly MessageQueue[]) => unknown;
  /**
   * Called with queues that this consumer gives up, also at close(), after their handlers. Their next owner waits for
   * it. With `isLost`, it is too late for that: another consumer may have them already.
   */
  readonly onRevoked?: (queues: readonly MessageQueue[], how: { readonly isLost: boolean }) => unknown;
  /** RocketMQ's name for batchSize. */
  readonly consumeMessageBatchMaxSize?: number;
  /** RocketMQ's older spelling of consumeMessageBatchMaxSize. */
  readonly consumerMessageBatchMaxSize?: number;
  /** Number of messages requested by one pull. Default 1024. */
  readonly pullBatchSize?: number;
  /** Number of bytes requested by one pull. Default 1 MiB. */
  readonly pullBatchBytes?: number;
  /**
   * How long a pull waits at the broker if there are no messages. Default 15 s. Below 50 ms, an idle queue is pulled
   * 2–4 times a second.
   */
  readonly pullWaitMs?: number;
  /**
   * Maximum number of messages of one queue that are received but not processed yet. Default 4096. At the limit, the
   * consumer stops pulling from the queue until a handler has finished.
   */
  readonly prefetchMessagesPerQueue?: number;
  /** Maximum memory for these messages of one queue. Default 8 MiB. */
  readonly prefetchBytesPerQueue?: number;
  /**
   * Maximum number of these messages in all queues. Default 32,768. Half of it is divided equally among the queues, so
   * that a slow topic never stops the others.
   */
  readonly prefetchMessages?: number;
  /**
   * Maximum memory for these messages in all queues, divided in the same way. Default 64 MiB. Lower it if the process
   * has little memory.
   */
  readonly prefetchBytes?: number;
  /**
   * Where the group starts in a topic that it has never consumed. Default: at the first message of a young topic (none
   * was deleted yet, and the first is within the last 4 GiB of the log). In an older one with stored messages, the
   * start is refused. Broadcasting: by default at the end; required with an offsetStore.
   */
  readonly consumeFromWhere?: ConsumeFromWhere;
  /**
   * `clustering` (default): each message goes to one member of the group. `broadcasting`: each message goes to every
   * member. All members must use the same model, otherwise they are rejected
   * with GROUP_MODE_CONFLICT.
   */
  readonly messageModel?: MessageModel;
  /**
   * Broadcasting: where this member stores its offsets: at the `broker`, in a store such as FileOffsetStore, or only in
   * `memory` (default). With `memory`, a restarted member begins at consumeFromWhere.
   */
  readonly offsetStore?: OffsetStore | 'broker' | 'memory';
  /**
   * Broadcasting, required with `broker` or an offset store: the name under which this member's offsets are stored,
   * 1…64 characters of A–Z a–z 0–9 _ -. It must be unique in the group and stay the same after a restart.
   */
  readonly instanceName?: string;
  /**
   * Broadcasting: time between two saves of the offsets. Default 5 s. A crash repeats the messages handled since the
   * last save.
   */
  readonly persistConsumerOffsetIntervalMs?: number;
  /**
   * How queues are assigned to the members of the group. Default `sticky`.
   * All members must use the same strategy, otherwise they are rejected with GROUP_MODE_CONFLICT. `machineRoomNearby`
   * uses the option `zone` of the client.
   */
  readonly allocateMessageQueueStrategy?: AllocateMessageQueueStrategy;
  /**
   * Required for `byConfig`: the queues that this member wants. If several members want a queue, the first by member
   * name gets it.
   */
  readonly messageQueueList?: readonly MessageQueue[];
  /**
   * Required for `byMachineRoom` and `machineRoomNearby`: the zone of each broker group, by brokerName. The same for
   * all members.
   */
  readonly brokerZones?: Readonly<Record<string, string>>;
  /**
   * Required for `byMachineRoom`: the zones whose queues are consumed. Queues of other zones get no member. The same
   * for all members.
   */
  readonly machineRooms?: readonly string[];
  /**
   * Delay before a failed message is delivered again. `levels` (default): RocketMQ's 10 s, 30 s, 1 min, … 2 h (level 3
   * + earlier failed attempts). `exponential`: reconsumeBackoffBaseMs·2ⁿ up to reconsumeBackoffCapMs, by default 5 s,
   * 10 s, 20 s, … 2 h.
   */
  readonly reconsumeBackoff?: 'levels' | 'exponential';
  /**
   * Chooses each exponential delay at random between 0 and its full value, to spread the retries of messages that
   * failed together. Default false.
   */
  readonly reconsumeBackoffJitter?: boolean;
  /**
   * First delay of `exponential`. Default 5 s. Also the first delay of retries inside this process (`ordered`,
   * broadcasting, or if the broker cannot store retries), there with a default of 1 s.
   */
  readonly reconsumeBackoffBaseMs?: number;
  /**
   * Upper limit of these delays, up to 40 days. Default 2 h, and 16 s for retries inside this process; or
   * reconsumeBackoffBaseMs if that is longer.
   */
  readonly reconsumeBackoffCapMs?: number;
  /**
   * RocketMQ's form of maxAttempts, without the first attempt. Default −1: 16 retries, and no limit with an order
   * or with broadcasting.
   */
  readonly maxReconsumeTimes?: number;
  /**
   * With `ordered`: pause of a queue after a failed attempt, before the same messages are tried again, 10 ms…40 days.
   * Default 1 s.
   */
  readonly suspendCurrentQueueTimeMillis?: number;
  /**
   * Time between two commits of the offsets. Default 100 ms. A crash repeats the messages processed since the last
   * commit.
   */
  readonly commitIntervalMs?: number;
  /**
   * Time between two heartbeats to the brokers, less than sessionTimeoutMs. Default 3 s, or a third of sessionTimeoutMs
   * if that is less.
   */
  readonly heartbeatIntervalMs?: number;
  /**
   * Without a heartbeat for this time, the brokers give the queues of this member to others. Default 10 s. Increase it
   * if the process may pause for longer.
   */
  readonly sessionTimeoutMs?: number;
}

/** Default values of ConsumerOptions. */
export const CONSUMER_DEFAULTS = {
  ...COMMON_CONSUMER_DEFAULTS,
  consumeMessageBatchMaxSize: 1,
  pullBatchSize: 1_024,
  pullBatchBytes: 1024 * 1024,
  pullWaitMs: 15_000,
  prefetchMessagesPerQueue: 4_096,
  prefetchBytesPerQueue: 8 * 1024 * 1024,
  prefetchMessages: 32_768,
  prefetchBytes: 64 * 1024 * 1024,
  messageModel: 'clustering',
  offsetStore: 'memory',
  persistConsumerOffsetIntervalMs: 5_000,
  allocateMessageQueueStrategy: 'sticky',
  reconsumeBackoff: 'levels',
  reconsumeBackoffJitter: false,
  reconsumeBackoffBaseMs: 5_000,
  reconsumeBackoffCapMs: 2 * 3_600_000,
  maxReconsumeTimes: -1,
  suspendCurrentQueueTimeMillis: 1_000,
  commitIntervalMs: 100,
  heartbeatIntervalMs: 3_000,
  sessionTimeoutMs: 10_000,
} as const;
