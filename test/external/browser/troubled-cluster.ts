import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { openDashboard } from '../../../src/cli/commands/open-dashboard.ts';
import { LocalCluster } from '../../../src/cli/local/local-cluster.ts';
import { LedgerClient } from '../../../src/index.ts';
import { HOSTILE } from './answers.ts';

/** Three real replicas and their dashboard, with something wrong for every page. */
export interface TroubledCluster extends AsyncDisposable {
  /** With the token. */
  readonly url: string;
  readonly cluster: LocalCluster;
  readonly client: LedgerClient;
  /** Bodies that the group `accounting` has processed. Its second message blocks its queue. */
  readonly booked: readonly string[];
  /** Bodies that the group `mailer` has processed. It has three dead letters, and accepts everything after them. */
  readonly mailed: readonly string[];
}

export const POISON = '{"amount":"12,50 EUR"}';
/** Slow enough that the hot queue stays behind for minutes. */
const SCAN_MS = 500;
const TRAFFIC_MS = 250;

/**
 * Also: a follower is dead, the group `invoices` has no members, and one ordering key fills a queue of the group
 * `tracking`.
 */
export async function startTroubledCluster(): Promise<TroubledCluster> {
  await using stack = new AsyncDisposableStack();
  const dir = mkdtempSync(join(tmpdir(), 'ledgermq-pages-'));
  stack.defer(() => rmSync(dir, { recursive: true, force: true }));
  const cluster = stack.use(await LocalCluster.start({ dir, settings: { segmentBytes: '16MiB' } }));
  const client = stack.use(new LedgerClient({ endpoints: cluster.endpoints, clientId: 'shop', logger: false }));
  for (const topic of ['orders', 'payments', 'shipments', 'signups'])
    await client.admin().createTopic(topic, { queues: 4 });
  const [booked, mailed] = await startConsumers(client);
  await send(client);
  const producer = client.producer();
  const traffic = setInterval(
    () => void producer.send({ topic: 'orders', body: '{}' }).catch(() => undefined),
    TRAFFIC_MS,
  );
  stack.defer(() => clearInterval(traffic));
  await cluster.kill(((await cluster.waitLeader()) % 3) + 1);
  const { url } = stack.adopt(await openDashboard(cluster.brokers, 0), (dashboard) => dashboard.close());
  const all = stack.move();
  return { url, cluster, client, booked, mailed, [Symbol.asyncDispose]: () => all.disposeAsync() };
}

async function startConsumers(client: LedgerClient): Promise<[booked: string[], mailed: string[]]> {
  const booked: string[] = [];
  const mailed: string[] = [];
  const onError = (): void => undefined;
  let refused = 0;
  await client.admin().resetOffsets('invoices', 'orders', 'first');
  const consumers = [
    client.consumer({ group: 'billing', topics: ['orders'], handler: async () => undefined }),
    client.consumer({ group: 'tracking', topics: ['shipments'], ordered: true, handler: () => sleep(SCAN_MS) }),
    client.consumer({
      group: 'accounting',
      topics: ['payments'],
      ordered: true,
      onError,
      handler: async (message) => {
        if (message.text() === POISON) throw new TypeError('amount is not a number');
        booked.push(message.text());
      },
    }),
    client.consumer({
      group: 'mailer',
      topics: ['signups'],
      maxReconsumeTimes: 0,
      onError,
      handler: async (message) => {
        if (refused++ < 3) throw new Error(`no address in ${message.keys.join()}\nat mailer.js:12`);
        mailed.push(message.text());
      },
    }),
  ];
  await Promise.all(consumers.map((consumer) => consumer.start()));
  return [booked, mailed];
}

async function send(client: LedgerClient): Promise<void> {
  const producer = client.producer();
  for (const body of ['{"amount":1}', POISON, '{"amount":3}'])
    await producer.send({ topic: 'payments', body, orderingKey: 'account-7' });
  for (const key of ['user-1', 'user-2', HOSTILE.replaceAll(/\s/g, '_')])
    await producer.send({ topic: 'signups', body: key, keys: [key] });
  const parcels = Array.from({ length: 900 }, (_, at) => ({
    topic: 'shipments',
    body: '{}',
    keys: [`s-${at}`],
    orderingKey: 'northpost',
  }));
  await Promise.all(parcels.map((parcel) => producer.send(parcel)));
}
