import { checkTopicName, checkUserGroupName } from '../../protocol/names.ts';
import type { JobState } from '../../protocol/operations/jobs.ts';
import type { Admin } from '../admin/admin.ts';
import type { JobId } from '../admin/jobs.ts';
import type { ClientCore } from '../client-core.ts';
import type { PopConsumer } from '../pop/pop-consumer.ts';
import type { PopConsumerOptions } from '../pop/pop-settings.ts';
import type { PoppedMessage } from '../pop/popped-message.ts';
import type { Producer } from '../producing/producer.ts';
import { nameOf, TOPIC, type TypedTopic } from '../typed/typed-topic.ts';
import type { AnyMessage, Handler, SendResult } from '../types.ts';
import { type AddOptions, JOB_QUEUE_OPTIONS, type JobBody, type JobQueueOptions, type NewJob, type WorkOptions } from './job-options.ts';

/** What the job queues of a client use of it. */
export interface JobQueuePorts {
  readonly core: ClientCore;
  readonly admin: Admin;
  /** Without options, all queues share one producer, and so their batches. */
  producer(options: JobQueueOptions['producer']): Producer;
  worker(options: PopConsumerOptions<TypedTopic>): PopConsumer;
}

/**
 * A queue of jobs: a topic, and the consumer group of its workers. It needs no closing. `Body` is what add() takes, and `Data` what a
 * handler gets as `job.data`.
 */
export class JobQueue<Body = JobBody, Data = unknown, Reply = unknown> {
  /** The name of the topic. */
  readonly name: string;
  /** The consumer group of the workers. */
  readonly group: string;
  readonly #ports: JobQueuePorts;
  readonly #topic: string | TypedTopic;
  readonly #producer: Producer;

  /** @internal @throws LedgerError BAD_NAME, BAD_REQUEST */
  constructor(ports: JobQueuePorts, topic: string | TypedTopic, options: JobQueueOptions) {
    this.#topic = TOPIC.read(topic, 'topic');
    this.name = nameOf(topic);
    const { group = this.name, producer } = JOB_QUEUE_OPTIONS.read(options);
    checkTopicName(this.name);
    checkUserGroupName(group);
    this.group = group;
    this.#ports = ports;
    this.#producer = ports.producer(producer);
  }

  /** Adds a job, and resolves when it is stored. @param options the fields of a message @throws LedgerError as producer.send() */
  add(body: Body, options: AddOptions = {}): Promise<SendResult> {
    return this.#producer.send({ ...options, topic: this.#topic, body } as AnyMessage);
  }

  /** Adds jobs like add(), each by itself. @returns their results, in the same order */
  addMany(jobs: Iterable<NewJob<Body>>): Promise<SendResult[]> {
    return Promise.all([...jobs].map(({ body, ...options }) => this.add(body, options)));
  }

  /** Starts a worker. @returns the started worker */
  async work(handler: Handler<PoppedMessage<Data, Reply>>, options: WorkOptions<Data> = {}): Promise<PopConsumer<Data, Reply>> {
    const worker = this.#ports.worker({ ...options, group: this.group, topic: this.#topic, handler } as PopConsumerOptions<TypedTopic>);
    await worker.start();
    return worker as PopConsumer<Data, Reply>;
  }

  /** Tells what has become of a job. @param job its `msgId`, or `{ dedupKey }` @returns null if there is no such job, or no longer */
  state(job: JobId): Promise<JobState | null> {
    return this.#ports.admin.jobState(this.group, this.name, job);
  }

  /**
   * Removes a job that is delayed, waits, or waits for its retry. Safe to repeat.
   * @returns false if the job has ended in another way, or there is none @throws LedgerError JOB_RUNNING
   */
  remove(job: JobId): Promise<boolean> {
    return this.#ports.admin.removeJob(this.group, this.name, job);
  }
}
