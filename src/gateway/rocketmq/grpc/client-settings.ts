import { create } from '@bufbuild/protobuf';
import { DurationSchema } from '@bufbuild/protobuf/wkt';
import type { GrpcCall } from '../../../io/grpc.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { type GroupSettings, retryDelayOf } from '../../../protocol/operations/group-controls.ts';
import { nameOf } from '../names.ts';
import type { ClientCall } from './client-call.ts';
import {
  Language,
  MetricSchema,
  type RetryPolicy,
  RetryPolicySchema,
  type Settings,
  type Subscription,
  type UA,
} from './definition/rocketmq-v2_pb.ts';
import { duration } from './times.ts';

const RECEIVE_BATCH = 32;
/** A consumer that closes waits for its open polls, so they are short. RocketMQ's own server uses 20 s. */
const LONG_POLL_MS = 5_000;
const SEND_ATTEMPTS = 3;
/** Deliveries of a message; after the last one it becomes a dead letter. */
export const MAX_DELIVERIES = 17;

const SECOND_MS = 1_000;
const MINUTE_MS = 60 * SECOND_MS;
/** RocketMQ's waits between the deliveries of a message that its consumer could not process. */
const RETRY_DELAYS_MS = [
  ...[10, 30].map((seconds) => seconds * SECOND_MS),
  ...[1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 20, 30, 60, 120].map((minutes) => minutes * MINUTE_MS),
];

/** Waits that grow by a factor, up to a maximum. */
interface Backoff {
  readonly initialMs: number;
  readonly maxMs: number;
  readonly multiplier: number;
}
const SENDING: Backoff = { initialMs: 10, maxMs: SECOND_MS, multiplier: 2 };
/** The client for Node.js ignores a list of waits. */
const CONSUMING_IN_NODE: Backoff = { initialMs: 10 * SECOND_MS, maxMs: 120 * MINUTE_MS, multiplier: 2 };
/** In order, the client keeps a failed message and tries again, while all later ones of the queue wait. */
const CONSUMING_IN_ORDER: Backoff = { initialMs: 3 * SECOND_MS, maxMs: 3 * SECOND_MS, multiplier: 1 };
const CONSUMING = create(RetryPolicySchema, {
  maxAttempts: MAX_DELIVERIES,
  strategy: { case: 'customizedBackoff', value: { next: RETRY_DELAYS_MS.map(duration) } },
});

/** Completes the settings of a client by what the server decides. The client uses them from then on. */
export async function complete(settings: Settings, call: ClientCall): Promise<void> {
  const { pubSub, userAgent } = settings;
  settings.metric = create(MetricSchema, { on: false });
  if (pubSub.case === 'publishing') {
    settings.backoffPolicy = exponential(SEND_ATTEMPTS, SENDING, userAgent);
    pubSub.value.maxBodySize = call.cluster.maxBodyBytes;
    pubSub.value.validateMessageType = true;
  } else if (pubSub.case === 'subscription') {
    const fifo = await isFifo(pubSub.value, call);
    pubSub.value.fifo = fifo;
    pubSub.value.receiveBatchSize = RECEIVE_BATCH;
    pubSub.value.longPollingTimeout = create(DurationSchema, duration(LONG_POLL_MS));
    if (fifo)
      settings.backoffPolicy = policyInOrder(
        (await call.cluster.groupSettings(nameOf(pubSub.value.group))) ?? {},
        userAgent,
      );
    else if (userAgent?.language === Language.NODE_JS)
      settings.backoffPolicy = exponential(MAX_DELIVERIES, CONSUMING_IN_NODE, userAgent);
    else settings.backoffPolicy = CONSUMING;
  }
}

/**
 * The delay after a push consumer has failed at a message of a group with controls. Clients use the gateway for such a
 * retry unless they consume a fifo topic, so it is exact in every language, and follows a change of the settings at
 * once.
 */
export function retryMsOf(group: GroupSettings, failures: number): number {
  const usual = group.order === undefined ? RETRY_DELAYS_MS : [CONSUMING_IN_ORDER.initialMs];
  return retryDelayOf({ retryDelaysMs: usual, ...group }, failures) as number;
}

/** Consumers of fifo topics retry by themselves, so they must know the group's settings. */
export function policyInOrder(
  { maxAttempts = MAX_DELIVERIES, retryDelaysMs }: GroupSettings,
  client: UA | undefined,
): RetryPolicy {
  if (retryDelaysMs === undefined) return exponential(maxAttempts, CONSUMING_IN_ORDER, client);
  if (client?.language !== Language.NODE_JS)
    return create(RetryPolicySchema, {
      maxAttempts,
      strategy: { case: 'customizedBackoff', value: { next: retryDelaysMs.map(duration) } },
    });
  const [initialMs = 0, secondMs = initialMs] = retryDelaysMs;
  const multiplier = initialMs === 0 ? 1 : Math.max(1, secondMs / initialMs);
  return exponential(maxAttempts, { initialMs, maxMs: Math.max(...retryDelaysMs), multiplier }, client);
}

function exponential(
  maxAttempts: number,
  { initialMs, maxMs, multiplier }: Backoff,
  client: UA | undefined,
): RetryPolicy {
  // That client reads the seconds of these waits, and then waits as many milliseconds.
  const factor = client?.language === Language.NODE_JS && isEarly(client.version) ? 1_000 : 1;
  const value = { initial: duration(initialMs * factor), max: duration(maxMs * factor), multiplier };
  return create(RetryPolicySchema, { maxAttempts, strategy: { case: 'exponentialBackoff', value } });
}

/**
 * Whether a client for Node.js, up to version 1.0.8, makes this call. While it starts, it asks for the routes of its
 * topics one after the other. It drops settings that arrive before the last route, and then waits for them.
 */
export function dropsSettings(call: GrpcCall): boolean {
  return call.metadata('x-mq-language') === 'HTTP' && isEarly(call.metadata('x-mq-client-version') ?? '');
}

function isEarly(version: string): boolean {
  const [major = 0, minor = 0, patch = 0] = version.split('.').map((part) => Number.parseInt(part, 10));
  return major === 1 && minor === 0 && patch <= 8;
}

/**
 * A consumer handles the messages of all its topics in order, or of none: one ordered topic decides.
 * @throws LedgerError if no broker answers
 */
async function isFifo({ subscriptions }: Subscription, { cluster }: ClientCall): Promise<boolean> {
  const ordered = await Promise.all(subscriptions.map(({ topic }) => cluster.isOrdered(nameOf(topic)).catch(notFound)));
  return ordered.includes(true);
}

/** A deleted topic must not keep a consumer from its other ones. */
function notFound(error: unknown): boolean {
  if (error instanceof LedgerError && error.code === 'TOPIC_NOT_FOUND') return false;
  throw error;
}
