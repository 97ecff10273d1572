import { NonRetryableError, type ReceivedMessage } from '../../../../src/index.ts';
import { GROUP, TOPIC } from './operator.ts';
import { HOUR_MS, LATE_RETRIES, type Scene } from './scene.ts';

export const WORKERS = ['worker-1', 'worker-10'] as const;
/** In each list, one text is a part of another, so that a filter for parts selects too much. */
export const TAGS = ['eu', 'eu-west', 'us'] as const;
export const KEYS = ['order-1', 'order-12', 'order-2'] as const;
export const ORDERING_KEYS = ['acme', 'acme-2', 'zenith', 'umbrella'] as const;
/** `#` stands for a number that differs from job to job. */
const ERRORS = [
  'Request failed',
  'Request failed with status code 400',
  'Upload: Request failed',
  'request failed',
  'No customer # in the database',
  'No customer # in the database of the archive',
  '\nInvalid call of findMany()\nat line #',
  '\nInvalid call of update()\nat line #',
  'Command failed: convert #.png\nno space left',
  'Command failed: convert #.png\ncorrupt image',
  'Request failed with status code 404',
  'Request failed with status code 503',
] as const;

export type Fate = 'finished' | 'retrying' | 'deadLetter';

/** A message as the test has sent it, and what its handlers have done with it. */
export interface Job {
  /** Unique. It outlasts a replay, which changes the id. */
  readonly body: string;
  readonly topic: string;
  readonly tag: string;
  readonly key: string;
  readonly orderingKey: string;
  /** One of ERRORS. */
  readonly errorKind: string;
  readonly error: string;
  readonly msgId: string;
  brokerName: string;
  queueId: number;
  readonly offset: number | null;
  readonly sentMs: number;
  /** What the next handler does with it. */
  fate: Fate;
  state: Fate | 'waiting' | 'delayed' | 'removed';
  deliveries: number;
  /** How often it has followed its ordering key to another queue while it was delayed. */
  moves: number;
  /** The last one that got it. */
  worker?: string;
  /** Where that worker got it. A replay stores it at a new place. */
  deliveredAt?: { readonly queue: string; readonly offset: number };
}

export const bodiesOf = (jobs: readonly { readonly body: string }[]): string[] => jobs.map(({ body }) => body).sort();

/** The application of a case: it sends and handles messages, and keeps the model of them. */
export class Jobs {
  readonly all: Job[] = [];
  readonly #scene: Scene;
  readonly #reader: Reader;
  readonly #errorKinds: readonly string[];
  #queues: number;
  #sent = 0;
  #hasGrown = false;

  constructor(scene: Scene, reader: Reader) {
    this.#scene = scene;
    this.#reader = reader;
    this.#errorKinds = scene.prng.shuffle(ERRORS).slice(0, scene.prng.between(2, ERRORS.length));
    this.#queues = scene.prng.between(1, 3);
  }

  async create(): Promise<void> {
    const admin = this.#scene.app.admin();
    this.#scene.note('reader', { ...this.#reader, queues: this.#queues });
    for (const topic of this.#reader.topics) await admin.createTopic(topic, { queues: this.#queues });
    await admin.setGroupSettings(GROUP, LATE_RETRIES);
    await this.work();
  }

  get isStream(): boolean {
    return this.#reader.isStream;
  }

  /** Whether an ordering key can have moved to another broker group. */
  get mayHaveMovedKeys(): boolean {
    return this.#hasGrown && this.#scene.brokerNames.length > 1;
  }

  async addQueues(): Promise<void> {
    this.#hasGrown = true;
    this.#queues += this.#scene.prng.between(1, 3);
    this.#scene.note('queues', this.#queues);
    await this.#scene.app.admin().updateTopic(TOPIC, { queues: this.#queues });
    // Producers find the new queues.
    await this.#scene.sleep(1_000);

    const delayed = this.#scene.app.jobs(TOPIC, { group: GROUP }).listAll({ state: 'delayed' });
    for await (const { msgId, brokerName, queueId } of delayed) {
      const job = this.all.find((each) => each.msgId === msgId) as Job;
      if (job.brokerName !== brokerName || job.queueId !== queueId)
        Object.assign(job, { brokerName, queueId, moves: job.moves + 1 });
    }
  }

  /** @param fates each job draws one of them. A `delayed` job is not due during the case. */
  async send(count: number, fates: readonly (Fate | 'delayed')[]): Promise<void> {
    const { prng, app } = this.#scene;
    const producer = app.producer();
    const sends = Array.from({ length: count }, async (): Promise<Job> => {
      const number = ++this.#sent;
      const fate = prng.pick(fates);
      const key = prng.pick(KEYS);
      const errorKind = prng.pick(this.#errorKinds);
      const message = {
        topic: prng.pick([TOPIC, ...this.#reader.topics]),
        body: `job ${number}`,
        tag: prng.pick(TAGS),
        orderingKey: prng.pick(ORDERING_KEYS),
      };
      const sentMs = this.#scene.wallMs();
      const stored = await producer.send({ ...message, keys: [key], ...(fate === 'delayed' && { delayMs: HOUR_MS }) });
      const error = errorKind.replace('#', `${7_000 + number}`);
      const job = { ...message, ...stored, key, errorKind, error, sentMs, deliveries: 0, moves: 0 };
      return fate === 'delayed' ? { ...job, fate: 'finished', state: fate } : { ...job, fate, state: 'waiting' };
    });
    this.all.push(...(await Promise.all(sends)));
    await producer.close();
  }

  /** Whether the group's filter lets it pass. */
  isWanted({ tag }: Job): boolean {
    return tag === (this.#reader.tag ?? tag);
  }

  /** Runs a consumer until nothing is left for it. @returns the jobs that it got, once for each delivery */
  async work(): Promise<Job[]> {
    const { prng } = this.#scene;
    const { topics, isStream, tag = '*' } = this.#reader;
    let worker: string = prng.pick(WORKERS);
    const byBody = new Map(this.all.map((job) => [job.body, job]));
    const got: Job[] = [];
    const handler = (message: ReceivedMessage): void => {
      const job = byBody.get(message.text()) as Job;
      got.push(job);
      job.deliveries++;
      job.state = job.fate;
      job.worker = worker;
      job.deliveredAt = { queue: `${message.brokerName}/${message.queueId}`, offset: message.offset };
      job.fate = 'finished';
      if (job.state === 'retrying') throw new Error(job.error);
      if (job.state === 'deadLetter') throw new NonRetryableError(job.error);
    };

    const client = this.#scene.client(worker);
    const subscriptions = topics.map((topic) => ({ topic, filter: tag }));
    const options = { group: GROUP, subscriptions, consumeFromWhere: 'first', handler, onError: () => {} } as const;
    const consumer = isStream ? client.consumer(options) : client.popConsumer(options);
    // The brokers know the consumer of a stream by a longer name than its client's.
    if ('member' in consumer) worker = consumer.member;
    await consumer.start();
    for (let seen = -1; seen < got.length; await this.#scene.sleep(2_000)) seen = got.length;
    await client.close();
    return got;
  }
}

/** How the group reads. */
interface Reader {
  /** TOPIC is the first. */
  readonly topics: readonly string[];
  readonly isStream: boolean;
  /** Its filter. */
  readonly tag?: string;
}
