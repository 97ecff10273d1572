import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { History } from '../../../src/archive/history.ts';
import type { Chunk } from '../../../src/archive/names.ts';
import { LocalCluster } from '../../../src/cli/local/local-cluster.ts';
import { freeBasePort, PORT_STRIDE } from '../../../src/cli/local/local-ports.ts';
import { LocalReplica } from '../../../src/cli/local/local-replica.ts';
import { type ConfigKey, flagOf } from '../../../src/config.ts';
import { LedgerClient, type SendResult } from '../../../src/index.ts';
import { drain, until } from '../../integration/e2e/test-cluster.ts';
import { cli, type Ran } from '../../tools/support/cli/run.ts';
import { S3Server } from './s3-server.ts';

const HOST = '127.0.0.1';
const PREFIX = 'shop & co/ä+1';
const ADMIN = { user: 'admin', password: 'admin-password-of-this-test' };
const SHOP = { user: 'shop', password: 'shop-password-of-this-test' };
const TIMEOUT_MS = 180_000;
const PRIORITIES = [0, 0, 1, 1, 2, 2];

const dir = mkdtempSync(join(tmpdir(), 'ledgermq-backup-'));
function file(name: string, content: string): string {
  writeFileSync(join(dir, name), content, { mode: 0o600 });
  return join(dir, name);
}
const COMMON = {
  segmentBytes: '16MiB',
  clientAccess: 'enforce',
  adminPasswordFile: file('admin', ADMIN.password),
  transactionTimeoutMs: 1_000,
  transactionCheckIntervalMs: 500,
  transactionCheckMax: 10_000,
};
const ENV = { LEDGERMQ_USER: 'admin', LEDGERMQ_PASSWORD_FILE: COMMON.adminPasswordFile };
const flagsOf = (settings: object): string[] =>
  Object.entries(settings).flatMap(([key, value]) => [`--${flagOf(key as ConfigKey)}`, String(value)]);

let s3: S3Server;
let access: { archiveEndpoint: string; archiveCredentials: string; archiveKeyFile: string };
let original: LocalCluster;
let client: LedgerClient;
/** By body. */
const acknowledged = new Map<string, SendResult>();
let beforeDeletionMs: number;

async function ok(args: readonly string[], endpoints?: readonly string[]): Promise<Ran> {
  const ran = await cli([...args, ...(endpoints === undefined ? [] : ['--endpoint', endpoints.join(',')])], ENV);
  expect(ran, ran.stderr).toMatchObject({ exit: 0 });
  return ran;
}

const fromS3 = (more: object = {}): string[] => ['--from', s3.url(PREFIX), ...flagsOf({ ...access, ...more })];

/** Restores the first replica of each group, and starts all replicas. @returns their endpoints */
async function restore(
  clusterId: string,
  sizes: Readonly<Record<string, number>>,
  args: readonly string[],
): Promise<string[]> {
  const places = Object.entries(sizes).flatMap(([brokerName, size]) =>
    Array.from({ length: size }, (_, i) => ({ brokerName, replicaId: i + 1 })),
  );
  const base = await freeBasePort(HOST, places.length);
  const all = places.map((place, at) => ({ ...place, host: HOST, port: base + at * PORT_STRIDE }));
  const seeds = all.map(({ port }) => `${HOST}:${port}`).join(',');
  const replicas: LocalReplica[] = [];
  onTestFinished(async () => void (await Promise.all(replicas.map((replica) => replica.end('SIGKILL', 0)))));
  for (const one of all) {
    const dataDir = join(dir, `${clusterId}-${one.brokerName}-${one.replicaId}`);
    const members = all
      .filter(({ brokerName }) => brokerName === one.brokerName)
      .map(({ replicaId, port }) => `${replicaId}@${HOST}:${port}`);
    const settings = flagsOf({ ...COMMON, ...one, clusterId, dataDir, seeds, replicas: members.join(',') });
    if (one.replicaId === 1) await ok(['archive', 'restore', ...args, ...settings]);
    replicas.push(new LocalReplica({ ...one, dataDir, args: settings, env: { LEDGERMQ_PEER_SECRET: 's'.repeat(32) } }));
  }
  for (const replica of replicas) replica.spawn(() => undefined);
  const endpoints = replicas.filter(({ replicaId }) => replicaId === 1).map(({ endpoint }) => endpoint);
  for (const endpoint of endpoints) {
    const isHeld = async (): Promise<boolean> =>
      (await cli(['cluster', 'status', '--endpoint', endpoint], ENV)).stderr.includes(
        'suspended until `ledgermq cluster resume`: a, b',
      );
    await until(`${endpoint} knows both groups`, isHeld, 90_000);
  }
  return endpoints;
}

async function bodiesOf(reader: LedgerClient, topic: string): Promise<Map<string, string>> {
  const places = new Map<string, string>();
  for (const brokerName of ['a', 'b'])
    for (const message of await drain(reader, { topic, brokerName, queueId: 0 }))
      places.set(message.text().trimEnd(), `${brokerName}@${message.offset} ${message.msgId}`);
  return places;
}

beforeAll(async () => {
  s3 = await S3Server.start(join(dir, 's3'));
  access = {
    archiveEndpoint: s3.endpoint,
    archiveCredentials: s3.credentials,
    archiveKeyFile: file('key', 'k'.repeat(44)),
  };
  const settings = { ...COMMON, ...access, archiveUrl: s3.url(PREFIX), archiveIntervalMs: 500 };
  original = await LocalCluster.start({ dir: join(dir, 'original'), groups: 2, settings });
  client = new LedgerClient({ endpoints: original.endpoints, credentials: ADMIN, logger: false });
  for (const topic of ['orders', 'mistake', 'later']) await client.admin().createTopic(topic, { queues: 1 });
  await ok(
    ['user', 'create', 'shop', '--type', 'super', '--password-file', file('shop', SHOP.password)],
    original.endpoints,
  );
  await client.producer().send({ topic: 'mistake', body: 'valuable' });
}, TIMEOUT_MS);

afterAll(async () => {
  await client?.close();
  await original?.kill();
  await s3?.stop();
  rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
});

/** Sends about 50 MiB, so that the logs get further segments. The leader of one group is killed meanwhile. */
async function load(): Promise<void> {
  const producer = client.producer({ compressType: 'none' });
  for (let round = 0; round < 25; round++) {
    if (round === 12) await original.kill(await original.waitLeader('a'), 'a');
    const send = async (body: string): Promise<void> =>
      void acknowledged.set(
        body,
        await producer.send({ topic: 'orders', orderingKey: body, body: body.padEnd(50_000) }),
      );
    await Promise.all(Array.from({ length: 40 }, (_, i) => send(`m${round}-${i}`)));
  }
}

async function addJobs(): Promise<void> {
  const [admin, producer] = [client.admin(), client.producer()];
  await admin.createTopic('ranked', { priorities: 3 });
  for (const priority of PRIORITIES) await producer.send({ topic: 'ranked', body: 'x', priority });
  await admin.createTopic('ticks', { queues: 1 });
  await producer.send({ topic: 'ticks', body: 'first', dedupKey: 'once', dedupWindowMs: 3_600_000 });
  await admin.setSchedule('tick', { everyMs: 1_000, missed: 'all', message: { topic: 'ticks', body: 'tick' } });
  await until('the schedule has run', async () => (await admin.schedule('ticks', 'tick'))?.lastDueAtMs !== null);
}

/** What addJobs() began continues in a restored cluster. */
async function expectJobs(restored: LedgerClient): Promise<void> {
  const [admin, resumedMs] = [restored.admin(), Date.now()];
  expect(await restored.producer().send({ topic: 'ticks', body: 'again', dedupKey: 'once' })).toMatchObject({
    duplicate: true,
  });

  await until(
    'the schedule has caught up',
    async () => ((await admin.schedule('ticks', 'tick'))?.lastDueAtMs ?? 0) > resumedMs,
    60_000,
  );
  const { brokerName } = await admin.pauseSchedule('ticks', 'tick');
  const duesMs = (await drain(restored, { topic: 'ticks', brokerName, queueId: 0 })).flatMap(
    ({ schedule }) => schedule?.dueAtMs ?? [],
  );
  expect(duesMs[0]).toBeLessThan(beforeDeletionMs);
  expect(duesMs).toEqual(duesMs.map((_, i) => (duesMs[0] as number) + 1_000 * i));

  const consumer = restored.popConsumer({
    group: 'ranked',
    topic: 'ranked',
    consumeFromWhere: 'first',
    invisibleMs: TIMEOUT_MS,
  });
  const popped: { readonly brokerName: string; readonly priority?: number | undefined }[] = [];
  await until(
    'all priorities are popped',
    async () => popped.push(...(await consumer.pop(1, 0))) === PRIORITIES.length,
    60_000,
  );
  expect(popped.map(({ priority = 0 }) => priority).sort((a, b) => a - b)).toEqual(PRIORITIES);
  for (const ofGroup of Map.groupBy(popped, (message) => message.brokerName).values())
    expect(ofGroup.map(({ priority = 0 }) => priority)).toEqual(
      ofGroup.map(({ priority = 0 }) => priority).sort((a, b) => b - a),
    );
}

// The tests build on each other.
describe('a cluster of two broker groups with its archive in S3', { timeout: TIMEOUT_MS }, () => {
  test('is archived under load and through a failover', async () => {
    await load();
    await addJobs();
    await client.admin().resetOffset('billing', { topic: 'orders', brokerName: 'a', queueId: 0 }, 7);
    await ok(['archive', 'sync'], original.endpoints);
    const synced = Date.now();
    await until('a second has passed', () => Date.now() > synced + 1_000);
    beforeDeletionMs = Date.now() - 500;
    await client.admin().deleteTopic('mistake');
    await client.admin().removeSchedule('ticks', 'tick');
    await ok(['archive', 'sync'], original.endpoints);
    const { groups } = JSON.parse((await ok(['archive', 'status', '--json'], original.endpoints)).stdout);
    expect(groups).toMatchObject([
      { gaps: 0, error: '' },
      { gaps: 0, error: '' },
    ]);
    expect((await ok(['archive', 'verify', ...fromS3()])).stdout.match(/intact/g)).toHaveLength(2);
    await expect
      .poll(async () => (await ok(['archive', 'status', ...fromS3()])).stdout)
      .toMatch(/local +a +\S+ +active.*\n.*local +b/);
  });

  test('a drill from a copy brings back a deleted topic and the jobs, and changes nothing in the running cluster', async () => {
    const members = async (): Promise<unknown> =>
      JSON.parse((await ok(['cluster', 'status', '--json'], original.endpoints)).stdout).groups.map(
        ({ replicas }: { replicas: { endpoint: string }[] }) => replicas.map(({ endpoint }) => endpoint),
      );
    const before = await members();
    const time = ['--time', String(beforeDeletionMs)];
    await ok(['archive', 'copy', ...fromS3(), '--to', join(dir, 'copy'), ...time]);
    const endpoints = await restore('drill', { a: 1, b: 1 }, [
      '--from',
      join(dir, 'copy'),
      '--archive-key-file',
      access.archiveKeyFile,
      ...time,
    ]);
    await using drill = new LedgerClient({ endpoints, credentials: SHOP, logger: false });
    expect([...(await bodiesOf(drill, 'mistake')).keys()]).toEqual(['valuable']);
    await expect(drill.producer({ deliveryTimeoutMs: 2_000 }).send({ topic: 'orders', body: 'x' })).rejects.toThrow(
      /is suspended.*cluster resume/,
    );
    const resumed = JSON.parse((await ok(['cluster', 'resume', '--json'], endpoints)).stdout);
    expect(resumed.groups).toMatchObject(['a', 'b'].map((brokerName) => ({ brokerName, resumed: true, overdue: 0 })));
    await drill.producer().send({ topic: 'orders', body: 'only in the drill' });
    await expectJobs(drill);

    expect(await members()).toEqual(before);
    expect(await client.admin().topics(['mistake'])).toEqual([]);
    expect((await bodiesOf(client, 'orders')).size).toBe(acknowledged.size);
  });

  test('a restore under the same name is refused while the cluster runs', async () => {
    const args = [
      'archive',
      'restore',
      ...fromS3(),
      ...flagsOf({ clusterId: 'local', segmentBytes: '16MiB', dataDir: join(dir, 'refused') }),
    ];
    expect(await cli(args)).toMatchObject({ exit: 1, stderr: expect.stringContaining('another clusterId') });
    await ok(['archive', 'sync'], original.endpoints);
    expect(await cli([...args, '--replace'])).toMatchObject({
      exit: 1,
      stderr: expect.stringContaining('may still run'),
    });
  });

  test('after its destruction, all that was acknowledged before `archive sync` continues in other replicas', async () => {
    const transactions = client.transactionProducer({ group: 'pay', checkLocalTransaction: () => 'unknown' });
    await transactions.begin({ topic: 'later', body: 'half' });
    await client
      .producer()
      .send({ topic: 'later', body: 'timer', delayMs: 4_000, dedupKey: 'timer', dedupWindowMs: 3_600_000 });
    await ok(['archive', 'sync'], original.endpoints);
    await original.kill();
    rmSync(original.dir, { recursive: true });

    const endpoints = await restore('second', { a: 3, b: 1 }, [...fromS3(), '--keep-offsets']);
    await ok(['cluster', 'resume'], endpoints);
    const { groups } = JSON.parse((await ok(['cluster', 'status', '--json'], endpoints)).stdout);
    expect(groups[0].replicas).toHaveLength(3);
    await using restored = new LedgerClient({ endpoints, credentials: SHOP, logger: false });
    const places = [...acknowledged].map(
      ([body, { brokerName, offset, msgId }]) => [body, `${brokerName}@${offset} ${msgId}`] as const,
    );
    expect(await bodiesOf(restored, 'orders')).toEqual(new Map(places));
    expect(await restored.admin().topics(['mistake'])).toEqual([]);

    expect(await restored.producer().send({ topic: 'later', body: 'again', dedupKey: 'timer' })).toMatchObject({
      duplicate: true,
    });
    restored.transactionProducer({ group: 'pay', checkLocalTransaction: () => 'commit' });
    await until(
      'timer and transaction are delivered',
      async () => (await bodiesOf(restored, 'later')).size === 2,
      60_000,
    );
    const firstOffsets = new Map<string, number>();
    const handler = ({ brokerName, offset }: { brokerName: string; offset: number }): void =>
      void firstOffsets.set(brokerName, Math.min(offset, firstOffsets.get(brokerName) ?? offset));
    await restored
      .consumer({ group: 'billing', topics: ['orders'], consumeFromWhere: 'first', ordered: true, handler })
      .start();
    await until('both queues are consumed', () => firstOffsets.size === 2, 60_000);
    expect(Object.fromEntries(firstOffsets)).toEqual({ a: 7, b: 0 });
    await restored.close();
    await ok(['verify'], endpoints);
  });

  test('wrong credentials, a wrong key and a damaged or missing object are refused by name', async () => {
    const attempt = async (more: object = {}): Promise<string> => {
      const dataDir = join(dir, 'refused');
      const ran = await cli([
        'archive',
        'restore',
        ...fromS3(more),
        ...flagsOf({ clusterId: 'third', segmentBytes: '16MiB', dataDir }),
      ]);
      expect(ran.exit).toBe(1);
      expect(readdirSync(dir).includes('refused') ? readdirSync(dataDir) : []).not.toContain('meta.json');
      return ran.stderr;
    };
    const archiveCredentials = `file:${file('wrong', 'AWS_ACCESS_KEY_ID=test-key\nAWS_SECRET_ACCESS_KEY=wrong')}`;
    expect(await attempt({ archiveCredentials })).toMatch(
      /cannot list s3:\/\/backups\/shop.*403 SignatureDoesNotMatch ".+"; correct the credentials/,
    );
    expect(await attempt({ archiveKeyFile: file('other', 'o'.repeat(44)) })).toMatch(
      /\/local\/a\/\S+ is encrypted with another key/,
    );

    const store = s3.store(PREFIX);
    onTestFinished(() => store.close());
    const [history] = (await History.find(store, { brokerName: 'a' })) as [History];
    const url = history.urlOf((await history.segment(16 * 1024 * 1024)).chunks[0] as Chunk);
    const name = url.slice(store.url.length + 1);
    await store.put(name, ((await store.get(name)) as Uint8Array).subarray(0, -1));
    expect(await attempt()).toContain(`${url} is damaged or incomplete`);
    expect(await cli(['archive', 'verify', ...fromS3()])).toMatchObject({
      exit: 1,
      stderr: expect.stringContaining(url),
    });
    for (const chunk of (await history.segment(16 * 1024 * 1024)).chunks)
      await store.delete(history.urlOf(chunk).slice(store.url.length + 1));
    expect(await attempt()).toMatch(/are missing or incomplete\. Put them back, or give --time/);

    await until('the history has ended', async () => Date.now() > ((await history.status())?.freshUntilMs ?? 0));
    await ok(['archive', 'prune', ...fromS3(), '--history', history.place.name]);
    expect(await History.find(store, { brokerName: 'a' })).toEqual([]);
  });
});
