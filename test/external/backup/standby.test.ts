import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LocalCluster } from '../../../src/cli/local/local-cluster.ts';
import { type ConfigKey, flagOf } from '../../../src/config.ts';
import { LedgerClient } from '../../../src/index.ts';
import { probeStore } from '../../../src/standby/store-probe.ts';
import { drain, until } from '../../integration/e2e/test-cluster.ts';
import { cli, type Ran } from '../../tools/support/cli/run.ts';
import { S3Server } from './s3-server.ts';

const TIMEOUT_MS = 180_000;
const dir = mkdtempSync(join(tmpdir(), 'ledgermq-standby-'));
const keyFile = join(dir, 'key');

let s3: S3Server;
let settings: Record<string, string>;
const sites: Record<string, LocalCluster> = {};
let client: LedgerClient;

async function start(clusterId: string, more: object, basePort = 0): Promise<LocalCluster> {
  const options = { dir: join(dir, clusterId), clusterId, groups: 2, replicas: 1, basePort, readyTimeoutMs: 90_000 };
  sites[clusterId] = await LocalCluster.start({
    ...options,
    settings: { ...settings, segmentBytes: '16MiB', ...more },
  });
  return sites[clusterId];
}

function standby(site: 'east' | 'west', ...args: string[]): Promise<Ran> {
  const flags = Object.entries(settings).flatMap(([key, value]) => [`--${flagOf(key as ConfigKey)}`, value]);
  return cli(['standby', ...args, '--cluster-id', site, '--standby-of', site === 'east' ? 'west' : 'east', ...flags]);
}

const untilFollowing = (site: 'east' | 'west') =>
  until(`${site} follows`, async () => (await standby(site, 'status')).exit === 0, 90_000);

async function send(...bodies: string[]): Promise<void> {
  await using producer = client.producer();
  await Promise.all(bodies.map((body) => producer.send({ topic: 'orders', body })));
}

async function stored(): Promise<string[]> {
  const queues = await client.pullConsumer().queues('orders');
  return (await Promise.all(queues.map((queue) => drain(client, queue))))
    .flat()
    .map((message) => message.text())
    .sort((a, b) => (a < b ? -1 : 1));
}

beforeAll(async () => {
  s3 = await S3Server.start(join(dir, 's3'));
  writeFileSync(keyFile, 'the-key-of-the-archive-of-both-sites', { mode: 0o600 });
  const access = { archiveEndpoint: s3.endpoint, archiveCredentials: s3.credentials, archiveKeyFile: keyFile };
  settings = { archiveUrl: s3.url('two sites'), ...access, archiveIntervalMs: '200' };
  const first = await start('east', {});
  await first.stop();
  const east = await start('east', { standbyOf: 'west' }, first.basePort);
  const west = await start('west', { standbyOf: 'east' });
  client = new LedgerClient({ endpoints: [...east.endpoints, ...west.endpoints], logger: false });
  await client.admin().createTopic('orders', { queues: 2 });
}, TIMEOUT_MS);

afterAll(async () => {
  await client?.close();
  await Promise.all(Object.values(sites).map((site) => site.kill()));
  await s3?.stop();
  rmSync(dir, { recursive: true, force: true });
});

test('only one of the writers that race for a name succeeds', async () => {
  const store = s3.store('races');
  expect(
    await probeStore(store, { clusterId: 'west', standbyOf: 'east' }, 'id').finally(() => store.close()),
  ).toBeNull();
});

describe('two sites of two broker groups with their archive in S3', { timeout: TIMEOUT_MS }, () => {
  test('the store creates an object once, and lists from a name on', async () => {
    const store = s3.store('conditions');
    const created = await Promise.all([1, 2, 3, 4].map((byte) => store.create('folder/b', Uint8Array.of(byte))));
    expect(created.filter(Boolean)).toHaveLength(1);
    expect([...((await store.get('folder/b')) ?? [])]).toEqual([created.indexOf(true) + 1]);
    for (const name of ['a', 'c']) await store.put(`folder/${name}`, Uint8Array.of(0));
    expect(await store.list('folder', 'a')).toEqual(['b', 'c']);
    store.close();
  });

  test('a planned promotion and the way back lose nothing', async () => {
    await send('1', '2');
    for (const [to, from, bodies] of [
      ['west', 'east', ['3', '4']],
      ['east', 'west', ['5', '6']],
    ] as const) {
      await untilFollowing(to);
      const promoted = await standby(to, 'promote');
      expect(promoted, promoted.stderr).toMatchObject({
        exit: 0,
        stdout: expect.stringMatching(/^(group . continues .* nothing is lost\n){2}$/),
      });
      await send(...bodies);
      expect(await standby(from, 'status')).toMatchObject({ exit: 1, stdout: expect.stringContaining('superseded') });
      const resumed = await cli(['cluster', 'resume', '--force', '--endpoint', sites[from]?.endpoints.join(',') ?? '']);
      expect(resumed).toMatchObject({ exit: 1, stderr: expect.stringContaining('nothing was resumed') });
      expect(await standby(from, 'rejoin')).toMatchObject({
        exit: 0,
        stdout: `group a follows site ${to}\ngroup b follows site ${to}\n`,
      });
    }
    expect(await stored()).toEqual(['1', '2', '3', '4', '5', '6']);
  });

  test('after a forced promotion, the printed commands bring back what the lost site had not archived', async () => {
    await using producer = client.producer();
    await producer.send({ topic: 'orders', body: 'waits at both sites', delayMs: 3_600_000 });
    await untilFollowing('west');
    // A stop uploads everything, and the next run nothing.
    const { basePort } = sites['east'] as LocalCluster;
    await sites['east']?.stop();
    const east = await start('east', { archiveUrl: '', standbyOf: 'none' }, basePort);
    await send('7', '8', '9');
    await producer.send({ topic: 'orders', body: 'lost with its delay', delayMs: 3_600_000 });
    await east.kill();
    expect(await standby('west', 'promote', '--force')).toMatchObject({
      exit: 0,
      stdout: expect.stringContaining('stored later is lost'),
    });
    expect(await stored()).toHaveLength(6);

    await start('east', { standbyOf: 'west' }, basePort);
    const { lost } = JSON.parse((await standby('east', 'rejoin', '--json')).stdout) as {
      lost: { messages: number; delayed: number; replay: string }[];
    };
    expect([
      lost.reduce((sum, { messages }) => sum + messages, 0),
      lost.reduce((sum, { delayed }) => sum + delayed, 0),
    ]).toEqual([3, 1]);
    const endpoint = ['--endpoint', sites['west']?.endpoints.join(',') ?? ''];
    const env = {
      LEDGERMQ_ARCHIVE_ENDPOINT: s3.endpoint,
      LEDGERMQ_ARCHIVE_CREDENTIALS: s3.credentials,
      LEDGERMQ_ARCHIVE_KEY_FILE: keyFile,
    };
    for (const { replay } of lost) {
      const words = [...replay.slice(replay.indexOf('archive replay')).matchAll(/'([^']*)'|\S+/g)].map(
        ([word, quoted]) => quoted ?? word,
      );
      const replayed = await cli([...words, ...endpoint, '--progress-file', join(dir, 'progress')], env);
      expect(replayed, replayed.stderr).toMatchObject({ exit: 0 });
    }
    const again = await standby('east', 'replay', ...endpoint);
    expect(again, again.stderr).toMatchObject({
      exit: 0,
      stdout: expect.stringMatching(/: 0 sent\n {2}\d left out: dealt with/),
    });
    expect(await stored()).toEqual(['1', '2', '3', '4', '5', '6', '7', '8', '9']);
    expect((await client.admin().delayed()).reduce((sum, { timers }) => sum + timers, 0)).toBe(2);
  });
});
