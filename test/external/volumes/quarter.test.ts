/**
 * A quarter of a year with three replica processes on small volumes. Only the size of segments differs from the default
 * settings.
 */

import { randomBytes } from 'node:crypto';
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { LocalCluster } from '../../../src/cli/local/local-cluster.ts';
import { LedgerClient, type LedgerError, NonRetryableError, type ReceivedMessage } from '../../../src/index.ts';
import { MIB, until } from '../../integration/e2e/test-cluster.ts';
import { Volumes } from '../../jepsen-lite/volumes.ts';
import { cli, type Ran } from '../../tools/support/cli/run.ts';
import { consumeByGrpc, consumeByRemoting } from './rocketmq-groups.ts';

const DAY_MS = 24 * 3_600_000;
const SEGMENT_BYTES = 16 * MIB;
const VOLUME_BYTES = 12 * SEGMENT_BYTES;
const LARGE = randomBytes(MIB / 2);
const PATIENCE_MS = 120_000;

const eventually = (what: string, condition: () => boolean | Promise<boolean>): Promise<void> =>
  until(what, async () => (await condition()) || sleep(200, false), PATIENCE_MS);

/** The cluster, and the account of each topic: the ids of confirmed messages, and of those that its worker has seen. */
class Company {
  readonly cluster: LocalCluster;
  readonly client: LedgerClient;
  readonly #producer: ReturnType<LedgerClient['producer']>;
  readonly #confirmed = new Map<string, string>();
  readonly #seen = new Set<string>();
  #days = 0;

  private constructor(cluster: LocalCluster) {
    this.cluster = cluster;
    this.client = new LedgerClient({ endpoints: cluster.endpoints, logger: false });
    this.#producer = this.client.producer({ compressType: 'none' });
  }

  static async start(): Promise<Company> {
    const volumes = await Volumes.create();
    onTestFinished(() => volumes.destroy());
    for (const id of [1, 2, 3]) await volumes.add(`a-${id}`, VOLUME_BYTES);
    writeFileSync(join(volumes.directory, 'shift'), '0');
    vi.stubEnv('NODE_OPTIONS', `--import=${join(import.meta.dirname, '../../integration/e2e/shifted-clock.ts')}`);
    vi.stubEnv('LEDGERMQ_TEST_SHIFT_FILE', join(volumes.directory, 'shift'));
    onTestFinished(() => void vi.unstubAllEnvs());
    const company = new Company(
      await LocalCluster.start({ dir: volumes.directory, settings: { segmentBytes: SEGMENT_BYTES } }),
    );
    onTestFinished(() => company.client.close().finally(() => company.cluster.kill()), PATIENCE_MS);
    return company;
  }

  cli(...args: string[]): Promise<Ran> {
    return cli([...args, '--endpoint', this.cluster.endpoints.join(',')]);
  }

  async send(topic: string, count: number, body: string | Uint8Array = 'job'): Promise<void> {
    for (let i = 0; i < count; i++) this.#confirmed.set((await this.#producer.send({ topic, body })).msgId, topic);
  }

  /** @returns the text of the refusal; null if the message was confirmed */
  trySend(topic: string, body?: Uint8Array): Promise<string | null> {
    return this.send(topic, 1, body).then(
      () => null,
      (error: LedgerError) => (error.message.includes('DISK_FULL') ? error.message : Promise.reject(error)),
    );
  }

  readonly handler = (message: ReceivedMessage): void => {
    this.#seen.add(message.msgId);
    if (message.body.length < LARGE.length && message.text() === 'bad') throw new NonRetryableError('bad');
  };

  missing(topic: string): number {
    return [...this.#confirmed].filter(([id, of]) => of === topic && !this.#seen.has(id)).length;
  }

  /** Runs a worker until it has seen every confirmed message of the topic. */
  async work(kind: 'consumer' | 'popConsumer', group: string, topic: string): Promise<void> {
    await using worker = this.client[kind]({ group, topic, handler: this.handler });
    await worker.start();
    await eventually(`${group} has all of ${topic}`, () => this.missing(topic) === 0);
  }

  /**
   * Fills a segment with steady traffic, moves the clocks, and waits until retention has deleted all that was stored
   * before.
   */
  async pass(days: number): Promise<void> {
    const position = async (name: string): Promise<number> =>
      Number((await this.cluster.replica(1).status(PATIENCE_MS))?.[name as never]);
    const end = await position('endPosition');
    await this.send('orders', SEGMENT_BYTES / LARGE.length + 2, LARGE);
    await eventually('the orders are consumed', async () => (await this.client.admin().lag('shipping')) === 0);
    this.#days += days;
    writeFileSync(join(this.cluster.dir, 'next'), String(this.#days * DAY_MS));
    renameSync(join(this.cluster.dir, 'next'), join(this.cluster.dir, 'shift'));
    await eventually(`the log is trimmed on day ${this.#days}`, async () => (await position('startPosition')) > end);
  }

  finds(text: string): Promise<void> {
    return eventually(`cluster check says "${text}"`, async () =>
      (await this.cli('cluster', 'check')).stdout.includes(text),
    );
  }
}

test('a quarter of a year: nothing is lost, and full disks are freed by commands alone', {
  timeout: 600_000,
}, async () => {
  const company = await Company.start();
  const { client, cluster, handler } = company;
  const admin = client.admin();
  const letters = async (): Promise<number> => {
    const { minOffset, maxOffset } = await client
      .pullConsumer()
      .range({ topic: '%DLQ%shipping', brokerName: 'a', queueId: 0 });
    return maxOffset - minOffset;
  };
  for (const topic of ['orders', 'payments', 'salaries', 'scans']) await admin.createTopic(topic, { queues: 2 });
  await client.popConsumer({ group: 'shipping', topic: 'orders', handler }).start();
  await client.consumer({ group: 'billing', topic: 'payments', handler }).start();
  await admin.pauseGroup('billing');
  for (const group of ['forgotten', 'scanner']) await company.work('consumer', group, 'scans');
  // Two groups of RocketMQ's clients run on the first day and on the last. Each has a topic, so that neither keeps the
  // other's message.
  const port = Number(new URL(cluster.replica(1).endpoint).port);
  const consumeForeign = (offset: number) =>
    Promise.all([consumeByGrpc(port, 'taxes'), consumeByRemoting(port, 'audits', offset)]);
  for (const topic of ['taxes', 'audits']) await admin.createTopic(topic, { queues: 1 });
  for (const topic of ['taxes', 'audits']) await company.send(topic, 1, 'first');
  expect(await consumeForeign(0)).toEqual([['first'], ['first']]);
  for (const topic of ['taxes', 'audits']) await company.send(topic, 1, 'kept');

  for (const [month, days] of [31, 31, 29].entries()) {
    await company.send('salaries', 20);
    await company.work('popConsumer', 'payroll', 'salaries');
    await company.send('payments', 30);
    await company.send('scans', 2);
    await company.send('orders', 2, 'bad');
    await company.pass(days);
    expect(await letters()).toBe(2 * (month + 1));
  }
  await company.finds('Old backlog: forgotten');

  // The peak is larger than the disks.
  let scans = 0;
  while ((await company.trySend('scans', LARGE)) === null) expect(++scans).toBeLessThan(VOLUME_BYTES / LARGE.length);
  expect(scans).toBeGreaterThan(VOLUME_BYTES / LARGE.length / 2);
  await cluster.killGroup('a');
  await cluster.restartGroup('a', PATIENCE_MS);
  await company.work('consumer', 'scanner', 'scans');
  const wayOut = 'group forget forgotten --topic scans';
  await eventually(
    'the error names the way out',
    async () => (await company.trySend('scans', LARGE))?.includes(wayOut) === true,
  );
  await company.finds('Backlog fills the disks: forgotten');

  const { pids } = cluster;
  expect(await company.cli(...wayOut.split(' '))).toMatchObject({ exit: 0 });
  await eventually('sends are taken again', async () => (await company.trySend('orders')) === null);
  await company.send('salaries', 20);
  await company.work('popConsumer', 'payroll', 'salaries');
  await company.work('consumer', 'scanner', 'scans');
  expect(company.missing('payments')).toBe(90);
  await admin.resumeGroup('billing');
  await eventually(
    'all payments and orders are handled',
    () => company.missing('payments') + company.missing('orders') === 0,
  );
  expect(await consumeForeign(1)).toEqual([['kept'], ['kept']]);
  expect([await letters(), (await admin.drops()).drops, cluster.pids]).toEqual([6, [], pids]);
  expect(await company.cli('verify')).toMatchObject({ exit: 0 });
});
