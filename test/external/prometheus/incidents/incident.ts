import type { ReceivedMessage } from '../../../../src/client/messages/message.ts';
import type { Message } from '../../../../src/client/types.ts';
import type { Run } from './scraper.ts';
import type { Stage } from './stage.ts';

export type Kind = 'jobs' | 'stream';
export const HOUR = 3_600_000;

/** Something that happens to one topic, and to the group of the same name. */
export interface Incident {
  /** Default: both. */
  readonly only?: Kind;
  /** All alerts about messages that it raises, without their prefix. None: it is healthy. */
  readonly alerts: readonly string[] | Readonly<Record<Kind, readonly string[]>>;
  /** Those that end before the run does. */
  readonly ends?: readonly string[];
  /**
   * What the pages say at the end: the group's health and likely cause, and the title of a problem that has lasted for
   * most of the run.
   */
  readonly health?: RegExp;
  readonly cause?: RegExp;
  readonly problem?: RegExp;
  /** The problem that the list of schedules has for its topic. */
  readonly schedule?: RegExp;
  /** The most that its page may show as finished. */
  readonly finishedPerMin?: number;
  /** The result of KEDA's query. */
  readonly demand?: number;
  begin(subject: Subject, stage: Stage): Promise<unknown>;
}

/** Incidents that share a cluster. */
export interface Scene extends Run {
  readonly incidents: Readonly<Record<string, Incident>>;
  /** Happens to the whole cluster. */
  begin?(stage: Stage): void;
}

type Fields = Partial<Omit<Message, 'topic'>>;

/** A job queue or a stream, so that an incident is written once for both. */
export class Subject {
  readonly name: string;
  readonly #kind: Kind;
  readonly #stage: Stage;
  readonly #producer;

  constructor(name: string, kind: Kind, stage: Stage) {
    this.name = name;
    this.#kind = kind;
    this.#stage = stage;
    this.#producer = stage.client.producer({ compressType: 'none' });
  }

  async consume(
    handler: (message: ReceivedMessage) => void | Promise<void>,
    more: object = {},
  ): Promise<{ close(): Promise<unknown> }> {
    const { client } = this.#stage;
    const options = { onError: () => {}, ...more };
    if (this.#kind === 'jobs') return client.jobs(this.name).work(handler, options);
    const consumer = client.consumer({ group: this.name, topic: this.name, handler, ...options });
    await consumer.start();
    return consumer;
  }

  /** The group handles one message, and its consumer leaves. */
  async desert(): Promise<void> {
    const handled = Promise.withResolvers<void>();
    const consumer = await this.consume(() => handled.resolve());
    await this.send();
    await handled.promise;
    await consumer.close();
  }

  send(fields: Fields = {}): Promise<unknown> {
    return this.#producer.send({ topic: this.name, body: 'x', ...fields });
  }

  /** Sends messages until the run ends. */
  flow(fieldsOf: (count: number) => Fields = () => ({}), everyMs = 5_000): void {
    this.#stage.every(everyMs, (count) => this.send(fieldsOf(count)));
  }
}

export function fail(): never {
  throw new Error('status 503');
}
