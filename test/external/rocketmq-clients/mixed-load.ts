import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import type { Consume, Outgoing, Received, Sent } from './driver.ts';

export const MIXED_TOPIC = 'mixed';
export const MIXED_ORDER_TOPIC = 'mixed-order';
/** After this many deliveries a message is a dead letter. */
export const MAX_DELIVERIES = 17;

const DELAY_MS = 2_000;
/** Between two rounds. It limits the load: each round has a message that is delivered 17 times. */
const PAUSE_MS = 300;

/** What the clients of one broker do. Topics, groups and clients have names without the broker's id. */
export interface Clients {
  trySend(topic: string, outgoing: readonly Omit<Outgoing, 'topic'>[]): Promise<readonly Sent[]>;
  recall(topic: string, sent: Sent | undefined): Promise<unknown>;
  consume(topic: string, options?: Partial<Consume>): Promise<readonly Received[]>;
  /** Consumes the dead letters of a group, once it has some. */
  consumeLetters(group: string): Promise<readonly Received[]>;
}

/** Waits until the list is empty. @throws Error with what is left */
export type UntilNone = (what: string, missing: () => readonly string[]) => Promise<void>;

const WANTED = { tag: 'wanted', properties: { outcome: 'commit', amount: '11' } } as const;
const ROLLED_BACK = { tag: 'wanted', properties: { outcome: 'rollback', amount: '11' } } as const;
const KINDS = {
  recalled: { ...WANTED, delayMs: DELAY_MS },
  delayed: { ...WANTED, delayMs: DELAY_MS },
  committed: { ...WANTED, transaction: 'commit' },
  'committed when asked': { ...WANTED, transaction: 'none' },
  'rolled back': { ...ROLLED_BACK, transaction: 'rollback' },
  'rolled back when asked': { ...ROLLED_BACK, transaction: 'none' },
  hopeless: { tag: 'hopeless', properties: { amount: '10' } },
} as const;
type Kind = keyof typeof KINDS;
const ARRIVING: readonly Kind[] = ['delayed', 'committed', 'committed when asked'];
const NOT_ARRIVING: readonly Kind[] = ['rolled back', 'rolled back when asked', 'hopeless'];

/**
 * Uses every feature, round after round, while brokers fail. A call may fail and a message may come twice, so only
 * acknowledged calls are judged, and only the first arrival of a message.
 */
export class MixedLoad {
  readonly #clients: Clients;
  readonly #canRecall: boolean;
  readonly #byTag: readonly Received[];
  /** Its consumer fails once for each message. */
  readonly #bySql: readonly Received[];
  readonly #inOrder: readonly Received[];
  /** Bodies are `KIND:ROUND`. */
  readonly #acknowledged: string[] = [];
  readonly #recalled: string[] = [];
  readonly #ordered: string[] = [];
  #rounds = 0;

  private constructor(
    clients: Clients,
    canRecall: boolean,
    [byTag = [], bySql = [], inOrder = []]: readonly (readonly Received[])[],
  ) {
    this.#clients = clients;
    this.#canRecall = canRecall;
    this.#byTag = byTag;
    this.#bySql = bySql;
    this.#inOrder = inOrder;
  }

  static async start(clients: Clients, canRecall: boolean): Promise<MixedLoad> {
    const received = await Promise.all([
      clients.consume(MIXED_TOPIC, { client: 'mixed-tag', filter: 'wanted' }),
      clients.consume(MIXED_TOPIC, {
        client: 'mixed-sql',
        kind: 'simple',
        filter: 'amount > 10',
        sql: true,
        failures: 1,
      }),
      clients.consume(MIXED_ORDER_TOPIC),
      clients.consume(MIXED_TOPIC, {
        client: 'mixed-dead',
        kind: 'simple',
        filter: 'hopeless',
        failures: MAX_DELIVERIES,
      }),
    ]);
    return new MixedLoad(clients, canRecall, received);
  }

  /** Rounds in which all sends were acknowledged. */
  get rounds(): number {
    return this.#rounds;
  }

  /** Ends with a round without errors. Its delayed message is due after all recalled ones. */
  async run(isOver: () => boolean): Promise<void> {
    for (let round = 0; ; round++) {
      const isLast = isOver();
      const results = await Promise.all([this.#sendKinds(round), this.#sendInOrder(round)]);
      if (!results.includes(false)) {
        this.#rounds++;
        if (isLast) return;
      }
      await sleep(PAUSE_MS);
    }
  }

  async check(untilNone: UntilNone): Promise<void> {
    const arriving = ofKinds(this.#acknowledged, ARRIVING);
    const retried = (): readonly Received[] => this.#bySql.filter(({ attempt }) => attempt > 1);
    const letters = await this.#clients.consumeLetters('mixed-dead');
    await untilNone('all with the tag arrive', () => missing(arriving, this.#byTag));
    await untilNone('all that match come again after a failure', () => missing(arriving, retried()));
    await untilNone('all in order arrive', () => missing(this.#ordered, this.#inOrder));
    await untilNone('all that fail become dead letters', () =>
      missing(ofKinds(this.#acknowledged, ['hopeless']), letters),
    );
    const arrived = [...this.#byTag, ...this.#bySql].map(({ body }) => body);
    expect(ofKinds(arrived, NOT_ARRIVING)).toEqual([]);
    expect(arrived.filter((body) => this.#recalled.includes(body))).toEqual([]);
    const firstArrivals = [...new Set(this.#inOrder.map(({ body }) => body))];
    expect(firstArrivals.filter((body) => this.#ordered.includes(body))).toEqual(this.#ordered);
  }

  /** @returns whether all were acknowledged */
  async #sendKinds(round: number): Promise<boolean> {
    let isComplete = true;
    for (const [kind, fields] of Object.entries(KINDS)) {
      if (kind === 'recalled' && !this.#canRecall) continue;
      const body = `${kind}:${round}`;
      const [sent] = await this.#clients.trySend(MIXED_TOPIC, [{ body, ...fields }]);
      if (sent?.error === undefined) this.#acknowledged.push(body);
      else isComplete = false;
      if (kind === 'recalled' && sent?.error === undefined) await this.#recall(body, sent);
    }
    return isComplete;
  }

  /** A recall fails if the broker is down, or if the message is due already. */
  async #recall(body: string, sent: Sent | undefined): Promise<void> {
    await this.#clients.recall(MIXED_TOPIC, sent).then(
      () => this.#recalled.push(body),
      () => undefined,
    );
  }

  /** @returns whether all were acknowledged */
  async #sendInOrder(round: number): Promise<boolean> {
    const list = Array.from({ length: 10 }, (_, at) => ({ body: `${round}-${at}`, group: 'customer' }));
    const sent = await this.#clients.trySend(MIXED_ORDER_TOPIC, list);
    const acknowledged = list.filter((_, at) => sent[at]?.error === undefined);
    this.#ordered.push(...acknowledged.map(({ body }) => body));
    return acknowledged.length === list.length;
  }
}

const ofKinds = (bodies: readonly string[], kinds: readonly Kind[]): string[] =>
  bodies.filter((body) => kinds.includes(body.split(':')[0] as Kind));

function missing(expected: readonly string[], received: readonly Received[]): string[] {
  const arrived = new Set(received.map(({ body }) => body));
  return expected.filter((body) => !arrived.has(body));
}
