import { MAX_POP_ATTEMPTS } from '../../protocol/operations/pops.ts';
import type { ReceivedMessage } from '../messages/message.ts';
import { COMMON_CONSUMER_FIELDS, COMMON_CONSUMER_NAMES } from '../options/consumer-fields.ts';
import { type Field, whole } from '../options/field.ts';
import { HANDLER } from '../options/handler-field.ts';
import { Shape } from '../options/shape.ts';
import type { CommonConsumerOptions } from '../options.ts';
import type { BackoffOptions } from '../waiting/backoff.ts';
import { attemptLimitOf } from './attempt-limits.ts';
import type { PoppedMessage } from './popped-message.ts';

/** The options of a worker that one tag can have by itself. */
export type TagOptions = Pick<
  CommonConsumerOptions,
  'maxAttempts' | 'consumeTimeoutMs' | 'retryBackoffBaseMs' | 'retryBackoffCapMs' | 'retryJitter'
>;

/** How the attempts at a job run. */
export interface AttemptSettings {
  /** undefined: the default. */
  readonly maxAttempts: number | undefined;
  readonly consumeTimeoutMs: number;
  readonly retryBackoff: BackoffOptions;
}

export const POP_ATTEMPTS: Field<number> = whole(1, MAX_POP_ATTEMPTS, 'attempts');

const { consumeTimeoutMs, retryBackoffBaseMs, retryBackoffCapMs, retryJitter } = COMMON_CONSUMER_FIELDS;
const OF_WORKER = 'the options of work(), which apply to all tags';
const WITH_OPTIONS = new Shape<TagOptions & { readonly handler: unknown }>(
  'options of a tag',
  {
    handler: HANDLER,
    maxAttempts: POP_ATTEMPTS,
    consumeTimeoutMs,
    retryBackoffBaseMs,
    retryBackoffCapMs,
    retryJitter,
  },
  {
    required: ['handler'],
    known: { ...COMMON_CONSUMER_NAMES, concurrency: OF_WORKER, invisibleMs: OF_WORKER, onError: OF_WORKER },
  },
);

export const isTagOption = (name: string): boolean => name in WITH_OPTIONS.fields;

/** The handler of a tag, alone or with options. */
export const TAG_HANDLER: Field = {
  allowed: 'a function, or { handler } with options',
  read: (value, name) => (typeof value === 'object' && value !== null ? WITH_OPTIONS : HANDLER).read(value, name),
};

/** For NestJS: the name of the handler of all jobs that have no other one. No tag can contain this character. */
export const OTHER_TAGS = '\u0001';

/** The name of a job's handler: its tag, or without one the name of its schedule. */
export const handlerNameOf = (job: ReceivedMessage): string | undefined => job.tag ?? job.schedule?.name;

type WorkerSettings = AttemptSettings & {
  readonly ofTags: ReadonlyMap<string, AttemptSettings>;
  readonly ordered: boolean;
  readonly isByKey: boolean;
};

export function attemptSettingsOf(worker: WorkerSettings, job: ReceivedMessage): AttemptSettings {
  if (worker.ofTags.size === 0 || !job.hasSoundProperties) return worker;
  return worker.ofTags.get(handlerNameOf(job) ?? '') ?? worker.ofTags.get(OTHER_TAGS) ?? worker;
}

/** The setting of the group overrides the options. */
export const maxAttemptsOf = (worker: WorkerSettings, job: PoppedMessage): number =>
  attemptLimitOf(attemptSettingsOf(worker, job).maxAttempts, worker.ordered || worker.isByKey, job.delivery.controls);
