import { expect, test } from 'vitest';
import { complaintsOf, keepBusy } from '../../integration/e2e/complaints.ts';
import { until } from '../../integration/e2e/test-cluster.ts';
import type { How, Language, Received, Subscription } from './commands.ts';
import { FailureInCpp } from './cpp.ts';
import type { Client } from './scenarios.ts';
import { consume, numbers, type Stage, send, untilAll, WAIT_MS } from './stage.ts';

/** A consumer has 20 handlers, so it works on the messages of an outage for 5 s. */
const OUTAGE = { messages: 100, handleMs: 1_000 };
/** The gateway gives up a send-back after 2.5 s, and the client for Go after 3 s. */
const GIVEN_UP_MS = 3_000;

const KINDS: Readonly<Record<Language, readonly Subscription['kind'][]>> = {
  java4: ['push', 'orderly', 'broadcasting', 'lite'],
  java5: ['push', 'orderly', 'broadcasting', 'lite'],
  go: ['push', 'orderly', 'broadcasting'],
  // Its broadcasting consumers begin at the end, and would miss the first messages.
  cpp: ['push', 'orderly'],
};

const waysOf = (language: Language): How[] => [
  'sync',
  'oneway',
  ...(language === 'cpp' ? [] : ['transaction' as const]),
];

/** Must be the first test: the cluster remembers the faults that others cause. */
export function describeHealthy(stageOf: () => Stage, clientsOf: () => readonly Client[]): void {
  async function run({ language, stage, driver }: Client): Promise<void> {
    const topic = await stage.topic(`${language}-healthy`);
    const nameOf = (kind: string): string => `${topic}-${kind}`;
    const kinds = KINDS[language];
    const received = await Promise.all(
      kinds.map((kind) => consume(driver, nameOf(kind), { ...stage.there.access, topic, kind })),
    );
    const sent: string[] = [];
    await keepBusy(async (n) => {
      for (const how of waysOf(language)) {
        sent.push(`${how} ${n}`);
        await send(driver, language, how, [
          { topic, body: `${how} ${n}`, properties: { local: 'commit', checked: 'commit' } },
        ]);
      }
    });
    for (const each of received) await untilAll(each, sent);
    await Promise.all(kinds.map((kind) => driver.ask({ do: 'stop', client: nameOf(kind) })));
  }

  test('healthy traffic of each client leaves no refusal, warning or finding', async () => {
    await Promise.all(clientsOf().map(run));
    expect(await complaintsOf(stageOf().cluster)).toEqual([]);
  });
}

/** Two groups of one client: one succeeds at its second attempt, the other never. */
class FailingGroups {
  readonly #client: Client;
  readonly #topic: string;
  #retrying: readonly Received[] = [];
  #hopeless: readonly Received[] = [];

  constructor(client: Client) {
    this.#client = client;
    this.#topic = `${client.language}-outage`;
  }

  async send(): Promise<void> {
    const { language, stage, driver } = this.#client;
    const topic = await stage.topic(this.#topic);
    const messages = numbers(OUTAGE.messages).map((body) => ({ topic, body }));
    await send(driver, language, 'async', messages);
  }

  async start(): Promise<void> {
    const { stage, driver } = this.#client;
    const options = { ...stage.here.access, topic: this.#topic, handleMs: OUTAGE.handleMs };
    [this.#retrying, this.#hopeless] = await Promise.all([
      consume(driver, `${this.#topic}-retrying`, { ...options, failures: 1 }),
      consume(driver, `${this.#topic}-hopeless`, { ...options, failures: 99, maxRetries: 1 }),
    ]);
    await this.untilHandledAfter(0);
  }

  untilHandledAfter(timeMs: number): Promise<void> {
    const hasHandled = (): boolean =>
      [this.#retrying, this.#hopeless].every((all) => all.some(({ startMs }) => startMs > timeMs));
    return until('both groups handle a message', hasHandled, WAIT_MS);
  }

  async check(): Promise<void> {
    const { stage, driver } = this.#client;
    const all = numbers(OUTAGE.messages);
    const dead = await consume(driver, `${this.#topic}-dead`, {
      ...stage.here.access,
      topic: `%DLQ%${this.#topic}-hopeless`,
    });
    await untilAll(dead, all);
    await untilAll(() => this.#retrying.filter(({ retries }) => retries > 0), all);
    for (const name of ['retrying', 'hopeless', 'dead'])
      await driver.ask({ do: 'stop', client: `${this.#topic}-${name}` });
  }
}

export function describeOutage(stageOf: () => Stage, clientsOf: () => readonly Client[]): void {
  test('a message whose handler fails while a majority is frozen is retried, or becomes a dead letter', async () => {
    const stage = stageOf();
    const groups = clientsOf().map((client) => new FailingGroups(client));
    await Promise.all(groups.map((each) => each.send()));
    await using cpp = await FailureInCpp.begin(stage);
    await Promise.all(groups.map((each) => each.start()));
    await stage.cluster.whileAlone(stage.here.replicas, async () => {
      await cpp.sendBack();
      const givenUpMs = Date.now() + GIVEN_UP_MS;
      await Promise.all(groups.map((each) => each.untilHandledAfter(givenUpMs)));
    });
    await Promise.all(groups.map((each) => each.check()));
    await cpp.check();
  });
}
