/**
 * Every state in which a message must be kept, in every shape of batch. Each has a topic and a group of its name. The
 * messages with the tag `kept` reach that state, and the others of their batch end at once.
 */

import { NonRetryableError } from '../../../src/client/attempts/non-retryable-error.ts';
import type { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { ReceivedMessage } from '../../../src/client/messages/message.ts';
import type { Io } from '../../../src/io/io.ts';
import { BLOCK_BYTES } from '../../../src/log/layout.ts';
import { Violation } from '../checkers/violation.ts';
import type { Prng } from '../prng.ts';
import { insist, sleep } from '../workloads/workload.ts';
import { LATE_RETRIES } from './hooks.ts';

export const STATES = [
  'waiting',
  'retrying',
  'delayed',
  'cancelled',
  'dead',
  'sleeping',
  'stream-retrying',
  'stream-dead',
  'open',
  'extended',
] as const;
export type State = (typeof STATES)[number];
export const SHAPES = ['alone', 'batch', 'compressed'] as const;
export type Shape = (typeof SHAPES)[number];

/** Dead letters are kept for longer, so none may be deleted meanwhile. */
export const REMINDER_MS = 20 * 86_400_000;
/** The rule for sizing counts so much for each message besides its body. */
export const OVERHEAD_BYTES = 400;
/** It counts so much of a snapshot for each message in these states. */
const SNAPSHOT_BYTES: Partial<Record<State, number>> = { open: 120, retrying: 40, sleeping: 40 };
const BODY_BYTES = 1_000;
const BATCH_MESSAGES = 32;
/** Of one send. */
export const MAX_COUNTED_BYTES = BATCH_MESSAGES * (BODY_BYTES + OVERHEAD_BYTES);
const REASON = 'no such address';
/** Two hours. */
const LAST_DELAY_LEVEL = 18;
/** The queue of the job that sleeping jobs wait for. */
const GATE = 'gate';

interface Draft {
  readonly body: Uint8Array;
  readonly tag: 'kept' | 'other';
  readonly keys: readonly [string];
}

export interface Sent {
  /** By the rule for sizing. */
  readonly countedBytes: number;
  readonly snapshotBytes: number;
  /** Roughly, in the log. */
  readonly writtenBytes: number;
}

/** The messages of one state. */
export class Kept {
  readonly state: State;
  readonly #shape: Shape;
  readonly #keptShare: number;
  readonly #prng: Prng;
  /** By id: the confirmed messages that a handler must still get, or that must be dead letters. */
  readonly #owed = new Map<string, Draft>();
  /** The keys of the messages that the first handler is still to get. */
  readonly #unseen = new Set<string>();
  readonly #cancelled = new Set<string>();
  readonly #transactions: string[] = [];
  #drafts = 0;

  constructor(
    prng: Prng,
    state: State,
    shape = prng.pick(SHAPES),
    keptShare = prng.pick([1 / 32, 1 / 32, 1 / 4, 0.6]),
  ) {
    this.#prng = prng;
    this.state = state;
    this.#shape = shape;
    this.#keptShare = ['delayed', 'open', 'extended'].includes(state) ? 1 : keptShare;
  }

  get name(): string {
    return `${this.state} (${this.#shape})`;
  }

  get #isStream(): boolean {
    return this.state === 'stream-retrying' || this.state === 'stream-dead';
  }

  get #dies(): boolean {
    return this.state === 'dead' || this.state === 'stream-dead';
  }

  /** Creates the topic, and starts its first consumer. @returns a function that sends a batch, or a message alone */
  async start(client: LedgerClient, io: Io): Promise<() => Promise<Sent>> {
    const { state: topic } = this;
    const admin = client.admin();
    await insist(io, () => admin.createTopic(topic, { queues: 1 }));
    if (topic === 'extended')
      await insist(io, () => admin.setRetention(topic, { retentionMs: 2 * REMINDER_MS, maxBytes: 2 ** 30 }));
    else await insist(io, () => admin.resetOffsets(topic, topic, 'first'));
    if (!['delayed', 'cancelled', 'open', 'extended'].includes(topic))
      await this.#consume(client, io, (...args) => this.#fail(...args));

    const send = await this.#sender(client, io);
    return async () => {
      const drafts = Array.from({ length: this.#shape === 'alone' ? 1 : BATCH_MESSAGES }, () => this.#draft());
      const ids = await send(drafts);
      for (const [i, draft] of drafts.entries()) if (draft.tag === 'kept') this.#owed.set(ids[i] as string, draft);

      const kept = drafts.filter(({ tag }) => tag === 'kept').length;
      // The manual counts the whole batch while a stream's message waits for its retry.
      const counted = topic === 'stream-retrying' && kept > 0 ? drafts.length : kept;
      const cancelledBytes = topic === 'cancelled' ? (drafts.length - kept) * OVERHEAD_BYTES : 0;
      const snapshotBytes = kept * (SNAPSHOT_BYTES[topic] ?? 0);
      return {
        countedBytes: counted * (BODY_BYTES + OVERHEAD_BYTES) + cancelledBytes,
        snapshotBytes,
        writtenBytes: BLOCK_BYTES + drafts.length * BODY_BYTES,
      };
    };
  }

  /** Whether the first consumer has had all that it can get. */
  get isSettled(): boolean {
    return this.#unseen.size === 0;
  }

  /** @returns a function that sends messages, and returns their ids */
  async #sender(client: LedgerClient, io: Io): Promise<(drafts: readonly Draft[]) => Promise<string[]>> {
    const { state: topic } = this;
    const options =
      this.#shape === 'compressed' ? { compressMsgBodyOverHowmuch: 1 } : { compressType: 'none' as const };
    if (topic === 'open') {
      const producer = client.transactionProducer({ ...options, group: topic, checkLocalTransaction: () => 'unknown' });
      const begin = async (draft: Draft): Promise<string> => {
        const sent = await producer.sendInTransaction({ ...draft, topic }, () => 'unknown', {
          checkImmunityTimeInSeconds: 72 * 3_600,
        });
        this.#transactions.push(sent.transactionId);
        return sent.msgId;
      };
      return (drafts) => Promise.all(drafts.map(begin));
    }
    if (this.#isStream || topic === 'extended') {
      const producer = client.producer(options);
      return async (drafts) =>
        (await producer.sendBatch(drafts.map((draft) => ({ ...draft, topic })))).map(({ msgId }) => msgId);
    }

    const queue = client.jobs<Uint8Array>(topic, { producer: options });
    const after = topic === 'sleeping' ? [await this.#addGate(client, io)] : [];
    const fieldsOf = ({ tag, keys: [key] }: Draft): object => {
      if (topic === 'waiting') return { orderingKey: tag === 'kept' ? tag : key };
      if (topic === 'sleeping') return tag === 'kept' ? { after } : {};
      return topic === 'delayed' || topic === 'cancelled' ? { delayMs: REMINDER_MS } : {};
    };
    return async (drafts) => {
      const ids = (await queue.addMany(drafts.map((draft) => ({ ...draft, ...fieldsOf(draft) })))).map(
        ({ msgId }) => msgId,
      );
      const unwanted = ids.filter((_, i) => topic === 'cancelled' && drafts[i]?.tag === 'other');
      await Promise.all(unwanted.map((id) => client.admin().cancelDelayed(id, topic)));
      for (const id of unwanted) this.#cancelled.add(id);
      return ids;
    };
  }

  async #addGate(client: LedgerClient, io: Io) {
    await insist(io, () => client.admin().createTopic(GATE, { queues: 1 }));
    return await client.jobs(GATE).add('open', { delayMs: REMINDER_MS, keepResult: 'state' });
  }

  /** No compression shrinks the random part of its body. */
  #draft(): Draft {
    const words = new Uint32Array(BODY_BYTES / 4);
    for (let at = 0; at < words.length * (this.#shape === 'compressed' ? 1 / 4 : 1); at++) words[at] = this.#prng.u32();
    const tag = this.#prng.chance(this.#keptShare) ? 'kept' : 'other';
    const key = `${this.state}-${this.#drafts++}`;
    const isHeld = tag === 'kept' && (this.state === 'waiting' || this.state === 'sleeping');
    if (!isHeld && !['delayed', 'cancelled', 'open', 'extended'].includes(this.state)) this.#unseen.add(key);
    return { body: new Uint8Array(words.buffer), tag, keys: [key] };
  }

  async #consume(
    client: LedgerClient,
    io: Io,
    handler: (message: ReceivedMessage, context: Context) => void,
  ): Promise<void> {
    const { state: topic } = this;
    if (this.#isStream || topic === 'extended') {
      await insist(io, () =>
        client.consumer({ group: topic, topic, consumeFromWhere: 'first', handler, onError: () => {} }).start(),
      );
      return;
    }
    const order = topic === 'waiting' ? { ordered: 'key' as const } : {};
    await insist(io, () =>
      client.jobs<Uint8Array>(topic).work(handler, { ...LATE_RETRIES, ...order, concurrency: 64 }),
    );
  }

  #fail({ tag, keys }: ReceivedMessage, context: Context): void {
    this.#unseen.delete(keys[0] as string);
    if (tag !== 'kept') return;
    if (this.state === 'sleeping')
      throw new Violation('delivered early', `${keys[0]} ran before the job that it waits for`);
    if (this.state === 'stream-retrying') context.delayLevelWhenNextConsume = LAST_DELAY_LEVEL;
    throw this.#dies ? new NonRetryableError(REASON) : new Error('the customer is down');
  }

  /** Call it before the time of the delays passes. */
  async commit(client: LedgerClient, io: Io): Promise<void> {
    while (this.#transactions.length > 0)
      await Promise.all(
        this.#transactions
          .splice(0, BATCH_MESSAGES)
          .map((id) => insist(io, () => client.admin().endTransaction(id, 'commit'))),
      );
  }

  /** Call it after REMINDER_MS. Each kept message must arrive as it was sent. @throws Violation */
  async finish(client: LedgerClient, io: Io): Promise<void> {
    if (this.#dies) await this.#checkLetters(client);
    if (this.state === 'sleeping') await insist(io, () => client.jobs(GATE).work(() => {}));

    const arrived: ReceivedMessage[] = [];
    await this.#consume(client, io, (message) => void arrived.push(message));
    while (this.#owed.size > 0) {
      await sleep(io, 200);
      for (const message of arrived.splice(0)) {
        if (this.#cancelled.has(message.msgId))
          throw new Violation('fabricated', `${this.name}: ${message.msgId} was cancelled`);
        this.#compare(message);
        this.#owed.delete(message.msgId);
      }
    }
  }

  /** Leaves the oldest letter owed, and retries it. */
  async #checkLetters(client: LedgerClient): Promise<void> {
    const letters = [];
    for await (const letter of client.admin().deadLetters(this.state)) letters.push(letter);
    const intact = letters.filter(({ message, reason }) => this.#compare(message) && reason?.includes(REASON));
    if (intact.length !== this.#owed.size || letters.length !== intact.length)
      throw new Violation(
        'backlog deleted',
        `${this.name}: ${intact.length} of ${letters.length} letters are intact, not ${this.#owed.size}`,
      );

    for (const { message } of letters.slice(1)) this.#owed.delete(message.msgId);
    for (const [id] of this.#owed) {
      const queue = client.jobs(this.state);
      const found = await queue.get(id);
      if (
        found?.state !== 'deadLetter' ||
        !found.reason?.includes(REASON) ||
        !this.#compare(found.message) ||
        !(await queue.retry(id))
      )
        throw new Violation(
          'backlog deleted',
          `${this.name}: the oldest letter is ${found?.state}, or cannot be retried`,
        );
    }
  }

  /** @returns whether the message is owed @throws Violation */
  #compare({ msgId, body, tag, keys }: ReceivedMessage): boolean {
    const draft = this.#owed.get(msgId);
    if (
      draft !== undefined &&
      (Buffer.compare(draft.body, body) !== 0 || draft.tag !== tag || draft.keys[0] !== keys[0])
    )
      throw new Violation('fabricated', `${this.name}: ${msgId} has another body, tag or key`);
    return draft !== undefined;
  }
}

interface Context {
  delayLevelWhenNextConsume: number;
}
