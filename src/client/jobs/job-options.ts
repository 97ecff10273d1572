import { FIRST_OR_LAST } from '../options/consumer-fields.ts';
import { text } from '../options/field.ts';
import { PRODUCER_OPTIONS } from '../options/producer-fields.ts';
import { Shape } from '../options/shape.ts';
import type { ProducerOptions } from '../options.ts';
import type { PopConsumerOptions } from '../pop/pop-settings.ts';
import type { ErrorListener, ErrorReporter, Message } from '../types.ts';

/** Options of client.jobs(). */
export interface JobQueueOptions {
  /** The consumer group of the workers. Default: the name of the topic. */
  readonly group?: string;
  /**
   * Where a new group begins: with the `first` stored job, or after the `last`. Required if the topic already has another group of
   * workers. It never moves an existing group. Default: `first`.
   */
  readonly consumeFromWhere?: 'first' | 'last';
  /** Options of the producer that adds the jobs. */
  readonly producer?: ProducerOptions;
}

export const JOB_QUEUE_OPTIONS = new Shape<JobQueueOptions>(
  'options of jobs()',
  { group: text, consumeFromWhere: FIRST_OR_LAST, producer: PRODUCER_OPTIONS },
  { known: { defaultJobOptions: 'the options of add()', concurrency: 'the options of work()' } },
);

/** The body of a job without a schema. An object or a list is sent as JSON. */
export type JobBody = string | Uint8Array | object;

/** Options of add(): the fields of a message. */
export type AddOptions = Omit<Message, 'topic' | 'body'>;

/** A job for addMany(). */
export interface NewJob<Body = JobBody> extends AddOptions {
  readonly body: Body;
}

/** The options of a pop consumer that its queue decides. */
export const QUEUE_FIELDS = ['group', 'topic', 'topics', 'subscriptions', 'consumeFromWhere'] as const;

/** Options of work(): those of a pop consumer. */
export interface WorkOptions<Data = unknown> extends Omit<PopConsumerOptions, (typeof QUEUE_FIELDS)[number] | 'handler' | 'onError'> {
  /** Called with errors after which the worker continues. If an attempt has failed, the second argument describes it. Default: logs them. */
  readonly onError?: ErrorListener<Data> | ErrorReporter;
}
