/** Puts a marked message, or a marked note, into each place where the data of a topic can rest. */
import { randomBytes } from 'node:crypto';
import { expect } from 'vitest';
import { GroupPort } from '../../../src/client/admin/group-port.ts';
import { TopicAdmin } from '../../../src/client/admin/topics/topic-admin.ts';
import type { ClientCore } from '../../../src/client/client-core.ts';
import {
  type LedgerClient,
  LedgerError,
  NonRetryableError,
  type PoppedMessage,
  type ReceivedMessage,
  type SendResult,
} from '../../../src/index.ts';
import { DISCARDED_HALF_MESSAGES_TOPIC, dlqTopicOf, retryTopicOf } from '../../../src/protocol/names.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { until } from '../e2e/test-cluster.ts';
import { type Company, SALES, SEGMENT_BYTES } from './company.ts';
import { marker, placeOf } from './markers.ts';

const HOUR_MS = 3_600_000;
const PATIENCE_MS = 100_000;
const MIB = 1024 * 1024;
/** Producers compress a batch with a body of this size. */
const PADDING = ' '.repeat(8_192);

export const JOBS = 'payroll';
const STREAM = 'payroll-events';
const ARCHIVE = 'payroll-archive';
const MOVING = 'payroll-moving';
const MOVED = 'payroll-moved';
const REPLIES = 'payroll-replies';
export const PAYROLL_TOPICS = [JOBS, STREAM, ARCHIVE, MOVING, MOVED, REPLIES];
/** Each reads the topic of its name. */
export const PAYROLL_GROUPS = [JOBS, STREAM, MOVING, MOVED];
/** For RocketMQ's gRPC clients, the producer group has the name of the topic. */
export const PRODUCER_GROUP = STREAM;
export const SCHEDULE = 'monthly';

/** A marked message, with all that a request needs to name it. */
export interface Secret {
  readonly place: string;
  readonly topic: string;
  readonly id: string;
  readonly offset: number;
  /** Of a job that a worker has received. */
  readonly checkpoint: number;
  /** Of a message in a transaction. */
  readonly transaction: number;
}

/** A permitted look-up of a job waits for the end of its move. */
export const canBeLookedUp = ({ place }: Secret): boolean => place !== 'movingJob';

const placeIn = (message: ReceivedMessage): string => placeOf(message.tag as string);

export class Payroll {
  readonly secrets: Secret[] = [];
  readonly markers = new Set<string>();
  readonly #company: Company;
  readonly #client: LedgerClient;
  readonly #admin: ClientCore;
  #heartbeats: NodeJS.Timeout | undefined;

  constructor(company: Company) {
    this.#company = company;
    this.#client = company.client('payroll');
    this.#admin = company.core('admin');
  }

  async fill(): Promise<void> {
    const admin = this.#company.client('admin').admin();
    for (const topic of [...PAYROLL_TOPICS, SALES]) await admin.createTopic(topic, { queues: 1 }, ['a']);
    for (const topic of [JOBS, MOVING, MOVED]) await this.#client.jobs(topic).register();
    // Only a fair queue lists its ordering keys.
    await this.#client.jobs(JOBS).fair();
    await admin.setRetention(ARCHIVE, { retentionMs: 720 * HOUR_MS, maxBytes: 64 * MIB });

    await this.#copiedByRetention();
    await this.#jobs();
    await this.#stream();
    await this.#transactions();
    await this.#moving();
    await this.#client
      .jobs(JOBS)
      .setSchedule(SCHEDULE, { everyMs: 720 * HOUR_MS, startAt: Date.now() + HOUR_MS, job: this.#content('schedule') });
    await this.#company.client('sales').jobs(SALES).add('an offer');
  }

  /** A leader keeps one error of each group's handlers, and drops it at any removal in that group, in any topic. */
  async reportError(): Promise<void> {
    const reason = marker('retryingJob', 'error');
    await this.#admin.askLeader('a', Op.groupHandlerError, { group: JOBS, topic: JOBS, reason });
  }

  stop(): void {
    clearInterval(this.#heartbeats);
  }

  /** Results, a waiting job and a message with an extended retention, whose first segment is deleted. */
  async #copiedByRetention(): Promise<void> {
    await this.#finish('packedResult', { isContentKept: false });
    await this.#finish('largePackedResult', { isContentKept: false, padding: PADDING });
    await this.#add('keptBacklog');
    await this.#send(ARCHIVE, 'extendedRetention');

    const filler = this.#company.client('admin');
    await filler.admin().createTopic('filler', { queues: 1 }, ['a']);
    for (let sent = 0; sent <= SEGMENT_BYTES; sent += MIB)
      await filler.producer().send({ topic: 'filler', body: randomBytes(MIB) });
    await filler.admin().deleteTopic('filler');

    this.#company.endPast();
    const startOfLog = async (): Promise<number> =>
      (await this.#admin.askLeader('a', Op.raftStatus, {})).body.startPosition;
    await until('the first segment is deleted', async () => (await startOfLog()) >= SEGMENT_BYTES, PATIENCE_MS);
    await (await this.#take('keptBacklog')).giveBack(HOUR_MS);
  }

  async #jobs(): Promise<void> {
    await this.#finish('result', { isContentKept: true });

    await this.#add('progress');
    await (await this.#take('progress')).setProgress(this.#marker('progress', 'progress'));

    await this.#addBesideFinished('deadJob');
    await this.#addBesideFinished('retryingJob');
    await this.#request();

    await this.#add('delayedByTime', { delayMs: HOUR_MS });
    await this.#add('delayedByLevel', { delayTimeLevel: 17 });
    await this.#add('waiting', { dedupKey: this.#marker('waiting', 'dedupKey'), dedupWindowMs: HOUR_MS });
  }

  /** A job that fails. The other job of its batch is finished, and no reader of the failed one may get it. */
  async #addBesideFinished(place: string): Promise<void> {
    await this.#sendWithNeighbour(JOBS, place);

    const error = this.#marker(place, 'error');
    const stack = `Error\n    at ${this.#marker(place, 'stack')}`;
    const handler = (job: PoppedMessage, context: { retryDelayMs: number | null }): void => {
      context.retryDelayMs = HOUR_MS;
      if (placeIn(job) !== place) return;

      job.log(this.#marker(place, 'line'));
      throw Object.assign(place === 'deadJob' ? new NonRetryableError(error) : new Error(error), { stack });
    };
    const queue = this.#client.jobs(JOBS);
    const worker = await queue.work(handler, { onError: () => undefined });
    const expected = place === 'deadJob' ? 'deadLetter' : 'retrying';
    await until(
      `the state ${expected}`,
      async () => (await queue.state(this.#idOf(place)))?.state === expected,
      PATIENCE_MS,
    );
    await worker.close();
  }

  async #request(): Promise<void> {
    const answered = this.#client.producer().request({ topic: JOBS, body: 'a question' }, { timeoutMs: PATIENCE_MS });
    const worker = await this.#client.jobs(JOBS).work((job) => job.reply(this.#marker('reply', 'body')));
    const { msgId, offset } = await answered;
    this.#remember('reply', REPLIES, { msgId, offset });
    await worker.close();
  }

  async #stream(): Promise<void> {
    const places = ['dueRetry', 'waitingRetry', 'deadMessage'];
    for (const place of places) await this.#sendWithNeighbour(STREAM, place);

    const error = this.#marker('deadMessage', 'error');
    const handler = (message: ReceivedMessage, context: { retryDelayMs: number | null }): void => {
      const place = placeIn(message);
      if (place === 'deadMessage') throw new NonRetryableError(error);
      if (!places.includes(place) || message.reconsumeTimes > 0) return;
      context.retryDelayMs = place === 'dueRetry' ? 1 : HOUR_MS;
      throw new Error('try again');
    };
    const options = { group: STREAM, topic: STREAM, consumeFromWhere: 'first', onError: () => undefined } as const;
    const consumer = this.#client.consumer({ ...options, handler });
    await consumer.start();
    for (const topic of [retryTopicOf(STREAM), dlqTopicOf(STREAM)]) await this.#untilStored(topic);
    await until('the stream is consumed', async () => (await this.#client.admin().lag(STREAM)) === 0, PATIENCE_MS);
    await consumer.close();
  }

  /**
   * A transaction is discarded after a check without an outcome, unless a member of its producer group wants the broker
   * to wait.
   */
  async #transactions(): Promise<void> {
    const begin = async (place: string, group: string) => {
      const producer = this.#client.transactionProducer({
        group,
        checkLocalTransaction: async () => 'unknown' as const,
      });
      const { msgId, transactionId } = await producer.begin({ topic: STREAM, ...this.#content(place) });
      this.#remember(place, STREAM, { msgId }, { transaction: Number(transactionId.split('-')[1]) });
      return producer;
    };

    const clueless = await begin('discardedTransaction', 'payroll-clueless');
    await this.#untilStored(DISCARDED_HALF_MESSAGES_TOPIC);
    await clueless.close();

    const keepOpen = () =>
      this.#admin.askLeader('a', Op.producerHeartbeat, { group: PRODUCER_GROUP, waitForOutcome: true });
    await keepOpen();
    this.#heartbeats = setInterval(keepOpen, 2_000);
    await (await begin('openTransaction', PRODUCER_GROUP)).close();
  }

  /**
   * The delayed job of one queue has arrived in the second broker group. That of the other has left the first, and is
   * in neither.
   */
  async #moving(): Promise<void> {
    const port = new GroupPort(this.#admin);
    const interrupted = port.through((request, send) =>
      request.op === Op.moveJobsIn && request.sent !== undefined
        ? Promise.reject(new LedgerError('CLOSED', 'the command was killed'))
        : send(request),
    );

    await this.#add('movedJob', { delayMs: HOUR_MS }, MOVED);
    await new TopicAdmin(port).move(MOVED, 'b');

    await this.#add('movingJob', { delayMs: HOUR_MS }, MOVING);
    await expect(new TopicAdmin(interrupted).move(MOVING, 'b')).rejects.toThrow('the command was killed');
  }

  async #finish(
    place: string,
    { isContentKept, padding = '' }: { isContentKept: boolean; padding?: string },
  ): Promise<void> {
    const queue = this.#client.jobs(JOBS);
    const options = { keepResult: true };
    const added = await (isContentKept
      ? queue.add(...this.#job(place, options))
      : queue.add('', { ...options, tag: marker(place, 'tag') }));
    this.#remember(place, JOBS, added);
    await (await this.#take(place)).ack(this.#marker(place, 'result') + padding);
  }

  /** Receives the next job, and keeps it for an hour. */
  async #take(place: string): Promise<PoppedMessage> {
    const consumer = this.#client.popConsumer({ group: JOBS, topic: JOBS, invisibleMs: HOUR_MS });
    const job = (await consumer.pop(1))[0] as PoppedMessage;
    expect(job?.msgId).toBe(this.#idOf(place));
    Object.assign(this.secrets.find((secret) => secret.place === place) as Secret, {
      checkpoint: job.receipt.checkpoint,
    });
    return job;
  }

  async #add(place: string, options: object = {}, topic = JOBS): Promise<void> {
    this.#remember(place, topic, await this.#client.jobs(topic).add(...this.#job(place, options)));
  }

  async #send(topic: string, place: string): Promise<void> {
    this.#remember(place, topic, await this.#client.producer().send({ topic, ...this.#content(place) }));
  }

  /** The message is most of its batch, so that cutting it out would save a broker nothing. */
  async #sendWithNeighbour(topic: string, place: string): Promise<void> {
    const neighbour = `${place}Neighbour`;
    const large = { ...this.#content(place), properties: { note: this.#marker(place, 'property') + PADDING } };
    const small = { ...this.#content(neighbour), body: this.#marker(neighbour, 'body') };
    const [sent] = await this.#client.producer().sendBatch([large, small].map((content) => ({ topic, ...content })));
    this.#remember(place, topic, sent as SendResult);
  }

  #job(place: string, options: object) {
    const { body, ...fields } = this.#content(place);
    return [body, { ...fields, orderingKey: this.#marker(place, 'orderingKey'), ...options }] as const;
  }

  #content(place: string) {
    return {
      body: this.#marker(place, 'body') + PADDING,
      keys: [this.#marker(place, 'key')],
      tag: this.#marker(place, 'tag'),
      properties: { note: this.#marker(place, 'property') },
    };
  }

  #marker(place: string, field: string): string {
    this.markers.add(marker(place, field));
    return marker(place, field);
  }

  #remember(
    place: string,
    topic: string,
    { msgId, offset }: { msgId: string; offset?: number | null },
    more = {},
  ): void {
    this.secrets.push({ place, topic, id: msgId, offset: offset ?? 0, checkpoint: 1, transaction: 0, ...more });
  }

  #idOf(place: string): string {
    return this.secrets.find((secret) => secret.place === place)?.id as string;
  }

  #untilStored(topic: string): Promise<void> {
    const stored = async (): Promise<boolean> => {
      const { topics } = (await this.#admin.askLeader('a', Op.topicList, { topics: [topic] })).body;
      return (topics[0]?.queues[0]?.maxOffset ?? 0) > 0;
    };
    return until(`${topic} has a message`, stored, PATIENCE_MS);
  }
}
