/* What a team does to a healthy cluster in a day. The hours in which nothing happens are left out. */

import assert from 'node:assert/strict';
import { assertApplied, topicsOf } from '../../../../src/client/admin/topics/topic-admin.ts';
import type { LedgerClient } from '../../../../src/client/ledger-client.ts';
import type { BrokerConfig } from '../../../../src/config.ts';
import { SCRAPE_MS } from './recording.ts';
import type { Replica } from './replica.ts';
import { NOISE, SMALL_LOG } from './scenes.ts';
import { unscraped } from './scraper.ts';
import { MINUTE, type Setting, type Stage } from './stage.ts';

/** From the end of a process to the start of the next one. */
const RESTART_MS = 10_000;
const BULK_JOBS = 700;
const NEW_SECRET = 'the next secret of all simulated brokers';

export const ROUTINE_SETTING: Setting = {
  groups: { a: 3, b: 1 },
  isSecure: true,
  hasArchive: true,
  config: { ...SMALL_LOG, retentionHours: 10 / 60 },
};

/** A shop with a stream, two job queues, and web servers that each get all prices. */
export class Routine {
  readonly #stage: Stage;
  #workers: LedgerClient | null = null;
  #web: LedgerClient | null = null;
  #webPods = 0;
  #reports = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  /** No send may fail from here on. */
  async open(): Promise<void> {
    const { client, every } = this.#stage;
    await client.admin().createTopic('orders', { queues: 1 });
    for (const topic of ['mails', 'reports', 'prices']) await client.admin().createTopic(topic, { queues: 1 }, ['a']);
    await this.#deployWorkers();
    await this.#replaceWebPod();

    const producer = client.producer();
    every(5_000, () => producer.send({ topic: 'orders', body: 'x' }));
    every(20_000, () => producer.send({ topic: 'prices', body: 'x' }));
    every(10_000, (count) => client.jobs('mails').add('x', count % 6 === 0 ? { delayMs: MINUTE } : {}));
  }

  async passDay(): Promise<void> {
    const { client, sleep } = this.#stage;
    const steps = [
      () => this.#replaceWebPod(),
      () => this.#rollOut(),
      () => this.#missScrapes(),
      () => client.admin().transferLeadership('a'),
      () => this.#deployWorkers(),
      () => this.#changePeerSecret(),
      () => this.#restartBesideUnscrapedLeader(),
      () => this.#deployWorkers(),
      () => this.#move(),
      () => this.#trim(),
      () => this.#runBulk(),
    ];
    for (const step of steps) await step().then(() => sleep(SCRAPE_MS));
  }

  /** The old process ends before the new one begins. */
  async #deployWorkers(): Promise<void> {
    const { sleep } = this.#stage;
    await this.#workers?.close().then(() => sleep(MINUTE));

    this.#workers = this.#stage.connect();
    await this.#workers.consumer({ group: 'billing', topic: 'orders', handler: () => {} }).start();
    await this.#workers.jobs('mails').work(() => sleep(1_000));
    await this.#workers.jobs('reports').work(() => sleep(1_000).then(() => void this.#reports++), { concurrency: 1 });
  }

  /** The offsets of the former pod stay behind on the brokers. */
  async #replaceWebPod(): Promise<void> {
    await this.#web?.close();

    this.#web = this.#stage.connect();
    const own = {
      messageModel: 'broadcasting',
      offsetStore: 'broker',
      consumeFromWhere: 'last',
      instanceName: `web-${++this.#webPods}`,
    } as const;
    await this.#web.consumer({ group: 'web', topic: 'prices', handler: () => {}, ...own }).start();
    await this.#stage.sleep(SCRAPE_MS);
  }

  async #restart(replica: Replica, downMs = RESTART_MS): Promise<void> {
    await replica.stop();
    await this.#stage.sleep(downMs);
    replica.start();
    await this.#stage.until(() => replica.isReady);
  }

  async #rollOut(change: Partial<BrokerConfig> = {}): Promise<void> {
    for (const replica of this.#stage.replicas) {
      replica.config = { ...replica.config, ...change };
      await this.#restart(replica);
      await this.#stage.sleep(RESTART_MS);
    }
  }

  async #changePeerSecret(): Promise<void> {
    const { peerSecret } = this.#stage.leader.config;
    await this.#rollOut({ peerSecretAlso: NEW_SECRET });
    await this.#rollOut({ peerSecret: NEW_SECRET, peerSecretAlso: peerSecret });
    await this.#rollOut({ peerSecretAlso: '' });
  }

  #missScrapes(): Promise<void> {
    return unscraped(this.#stage.replicas, this.#stage.sleep(SCRAPE_MS));
  }

  /** Prometheus then sees only one of three replicas. */
  #restartBesideUnscrapedLeader(): Promise<void> {
    const { leader, followers } = this.#stage;
    return unscraped([leader], this.#restart(followers[0], 3 * SCRAPE_MS));
  }

  #move(): Promise<void> {
    return this.#stage.withCore(async (core) => assertApplied(await topicsOf(core).move('mails', 'b', () => {})));
  }

  async #trim(): Promise<void> {
    const { client, leader, until } = this.#stage;
    const producer = client.producer({ compressType: 'none' });
    for (let count = 0; count < 20; count++) await producer.send({ topic: 'orders', body: NOISE });
    await until(() => leader.log.some(({ event }) => event === 'log cut'));
  }

  /** It lasts longer than the ten minutes after which a backlog in trouble has an alert. */
  async #runBulk(): Promise<void> {
    const { client, sleep, until } = this.#stage;
    const jobs = client.jobs('reports');
    await Promise.all(Array.from({ length: BULK_JOBS }, () => jobs.add('x')));

    await sleep(11 * MINUTE);
    assert.ok(this.#reports < BULK_JOBS);
    await until(() => this.#reports === BULK_JOBS);
  }
}
