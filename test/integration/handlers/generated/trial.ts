/** Runs a generated handler on one kind of consumer, and judges that by the handler's journal. */
import * as openTelemetry from '@opentelemetry/api';
import { z } from 'zod';
import { broadcastGroupOf } from '../../../../src/client/consuming/broker-offset-store.ts';
import { defineTopic, type FailedAttempt, idempotent, LedgerClient, MemoryMarks } from '../../../../src/index.ts';
import type { Cluster } from '../../jobs/cluster.ts';
import type { Call, Kind } from '../kinds.ts';
import { endingOf, type Habits, type Message, READS } from './habits.ts';
import { Handler } from './handler.ts';
import { contentOf, type Fault, Journal, type Order, type Call as Recorded } from './journal.ts';

export interface Case {
  /** It is a batchHandler. */
  readonly hasBatches: boolean;
  readonly habits: Habits;
  readonly fault: Fault;
  readonly messages: number;
  readonly isTyped: boolean;
  readonly isCompressed: boolean;
  readonly keepResult: true | 'state';
  readonly wrapper: 'none' | 'tracing' | 'idempotent';
  /** The consumer closes after this time, and another one starts. */
  readonly deployedAtMs: number | null;
}

type Reasons = ReadonlyMap<string, string>;

export const MAX_ATTEMPTS = 10;
export const RETRY_MS = 200;
const PATIENCE_MS = 120_000;
const PROPERTIES = { currency: 'euros' };
const ORDER = z.object({ id: z.string(), total: z.number(), note: z.string() });

export class Trial {
  readonly #case: Case;
  readonly #kind: Kind;
  readonly #cluster: Cluster;
  readonly #client: LedgerClient;
  readonly #journal: Journal;
  /**
   * Orders whose last attempt onError has reported, with that call. A broadcasting consumer drops them. After a
   * deployment they can come again, if an earlier message has held the offset back.
   */
  readonly #dropped = new Map<string, Recorded | undefined>();

  constructor(generated: Case, kind: Kind, cluster: Cluster) {
    this.#case = generated;
    this.#kind = kind;
    this.#cluster = cluster;
    this.#client = new LedgerClient({
      ...cluster.options,
      openTelemetry: generated.wrapper === 'tracing' && openTelemetry,
    });
    this.#journal = new Journal(generated.fault, endingOf(generated.habits).sinks ?? 1, cluster.nowMs);
  }

  /** @returns the broken promises */
  async run(): Promise<string[]> {
    const { deployedAtMs } = this.#case;
    await this.#send();
    let consumer = await this.#start();
    if (deployedAtMs !== null) {
      await this.#cluster.sleep(deployedAtMs);
      await consumer.close();
      consumer = await this.#start();
    }

    const hasEnded = await this.#untilEnd();
    const dead = await this.#dead();
    const broken = [
      ...this.#journal.changed.map((seen) => `an attempt has seen other content than was sent: ${seen}`),
      ...(hasEnded ? this.#lostWork(dead) : ['the consumer has not reached the end']),
      ...this.#repeatedWork(),
      ...(hasEnded ? await this.#wrongResults(dead) : []),
    ];
    await consumer.close();
    return broken.map((text) => `${this.#kind.name}: ${text}`);
  }

  async #send(): Promise<void> {
    const { name, traits } = this.#kind;
    const note = this.#case.isCompressed ? 'n'.repeat(5_000) : '';
    // The amounts have another order than the messages, and than its reverse.
    const orders = Array.from(
      { length: this.#case.messages },
      (_, i): Order => ({ id: `#${i + 10}`, total: ((i + 1) * 7) % 17, note }),
    );
    const messages = orders.map((body) => ({ body, properties: PROPERTIES }));

    await this.#client.admin().createTopic(name, { queues: 1 });
    const results = traits.includes('worker')
      ? await this.#client
          .jobs(name)
          .addMany(messages.map((message) => ({ ...message, keepResult: this.#case.keepResult })))
      : await this.#client.producer().sendBatch(messages.map((message) => ({ ...message, topic: name })));

    for (const [i, data] of orders.entries()) {
      const content = contentOf({ data, properties: PROPERTIES }, JSON.stringify(data));
      this.#journal.sent.set(results[i]?.msgId as string, { id: data.id, content });
    }
  }

  #start(): ReturnType<Kind['start']> {
    const { name } = this.#kind;
    const handler = new Handler(this.#case.habits, this.#journal, this.#cluster.sleep);

    const delays = { retryBackoffBaseMs: RETRY_MS, retryBackoffCapMs: RETRY_MS, retryJitter: false };
    const options = { ...delays, maxAttempts: MAX_ATTEMPTS, onError: this.#onError };
    return this.#kind.start(
      this.#client,
      this.#case.isTyped ? defineTopic(name, ORDER) : name,
      this.#wrapped(handler),
      options,
      READS[this.#case.habits.reads],
    );
  }

  get #isIdempotent(): boolean {
    const { traits } = this.#kind;
    return this.#case.wrapper === 'idempotent' && traits.includes('single') && !traits.includes('http');
  }

  #wrapped(handler: Handler): Call {
    const call: Call = (messages, context) => handler.handle(messages as Message[], context);
    // A loop comes back at once, so its outage would never end without a pause.
    if (this.#kind.traits.includes('loop'))
      return (...given) => this.#cluster.sleep(RETRY_MS).then(() => call(...given));
    if (!this.#isIdempotent) return call;

    const { io } = this.#cluster.options;
    const once = idempotent(
      { store: new MemoryMarks({ clock: io.clock }), io },
      (message, context) => call([message], context) as undefined,
    );
    return ([message], context) => once(message as Message, context);
  }

  readonly #onError = (_: unknown, failed?: FailedAttempt): void => {
    const ids = failed?.isLastAttempt ? failed.messages.map((message) => this.#journal.idOf(message)) : [];
    for (const id of ids) this.#dropped.set(id, this.#journal.lastCallOf(id));
  };

  /** Waits until the brokers have nothing left for the group. */
  async #untilEnd(): Promise<boolean> {
    const { name, traits } = this.#kind;
    const { nowMs, sleep } = this.#cluster;
    const group = traits.includes('broadcasting') ? broadcastGroupOf({ group: name, instanceName: 'one' }) : name;
    const lag = () => this.#client.admin().lag(group);

    // The lag of a stream leaves out the retries that are not due, so the handler must also have been left alone.
    for (const untilMs = nowMs() + PATIENCE_MS; nowMs() < untilMs;) {
      const calls = this.#journal.calls.length;
      await sleep(10 * RETRY_MS);
      if (calls > 0 && calls === this.#journal.calls.length && (await lag().catch(() => null)) === 0) return true;
    }
    return false;
  }

  /** @returns the reasons, by order */
  async #dead(): Promise<Reasons> {
    if (this.#kind.traits.includes('broadcasting')) return new Map([...this.#dropped.keys()].map((id) => [id, '']));

    const { letters } = await this.#client.admin().deadLetters(this.#kind.name).list();
    for (const { message } of letters) {
      const content = contentOf(message, message.text());
      if (content !== this.#journal.sent.get(message.msgId)?.content)
        this.#journal.changed.push(`a dead letter: ${content}`);
    }
    return new Map(letters.map(({ message, reason }) => [this.#journal.idOf(message), reason ?? '']));
  }

  #lostWork(dead: Reasons): string[] {
    const journal = this.#journal;
    return journal.ids.flatMap((id) => {
      if (!dead.has(id)) return journal.isDone(id) ? [] : [`${id} is finished, but its work has not succeeded`];
      if (this.#returnsValueOfBatch && journal.isDone(id) && dead.get(id)?.includes('ack(result)')) return [];

      const last = this.#kind.traits.includes('broadcasting') ? this.#dropped.get(id) : journal.lastCallOf(id);
      return last?.hasFailed ? [] : [`${id} was given up, although the work of its last attempt has succeeded`];
    });
  }

  /** Its jobs would lose their results, so they must become dead letters. */
  get #returnsValueOfBatch(): boolean {
    const { hasBatches, keepResult, habits } = this.#case;
    const { hasNoRows, isExact } = endingOf(habits);
    return hasBatches && keepResult === true && !hasNoRows && !isExact;
  }

  #repeatedWork(): string[] {
    const { habits, deployedAtMs } = this.#case;
    const { traits } = this.#kind;
    // An ordered stream repeats what is behind a failed message, and a refused loop what it has not acknowledged.
    const mayRepeat = deployedAtMs !== null || traits.includes('ordered') || traits.includes('loop');
    if (mayRepeat || !endingOf(habits).isExact) return [];
    return [...this.#journal.repeated].map((id) => `${id} was repeated, although it had an outcome of its own`);
  }

  async #wrongResults(dead: Reasons): Promise<string[]> {
    if (!this.#kind.traits.includes('worker') || this.#case.keepResult !== true) return [];

    const wrong: string[] = [];
    for (const [msgId, { id }] of this.#journal.sent) {
      if (dead.has(id)) continue;
      const { result } = await this.#client.jobs(this.#kind.name).outcome(msgId);
      const named = new Set(JSON.stringify(result ?? null).match(/#\d+/g));

      const hasOwn = named.delete(id);
      if (named.size > 0 || (this.#journal.withResult.has(id) && !hasOwn))
        wrong.push(`the caller of ${id} gets ${JSON.stringify(result)}`);
    }
    return wrong;
  }
}
