import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/admin/settings/state/feature-level.ts';
import { freeBasePort } from '../../../src/cli/local/local-ports.ts';
import { LocalReplica } from '../../../src/cli/local/local-replica.ts';
import { LedgerClient, type ReceivedMessage } from '../../../src/index.ts';
import { cli } from '../../tools/support/cli/run.ts';
import { dense, drain, texts, until } from '../e2e/test-cluster.ts';
import { RELEASES, type Release, shiftedClock, unpackData } from './builds.ts';
import { COMMITTED, MESSAGES, messageOf, QUEUES, queueOf } from './data-content.ts';
import { GROUPS, type KeptIds, QUOTA, RETENTION } from './data-features.ts';
import { DELETED_GROUP, hasReusedSegment, type Level7Ids, PERMISSIONS, SERIES, USER } from './data-level-7.ts';
import {
  BY_KEY,
  CONTROLLED_GROUP,
  DEDUP,
  GROUP_SETTINGS,
  LEASE_MS,
  LEVEL_8_TOPICS,
  type Level8Ids,
  LIMIT,
  SCHEDULE,
} from './data-level-8.ts';
import {
  BACKLOG,
  hasCompressedSegment,
  hasFirstSegment,
  LEVEL_9_TOPICS,
  type Level9Ids,
  QUIET_BODIES,
  STOPPED_GROUP,
} from './data-level-9.ts';
import { checkLevel10, finishLevel10, LEVEL_10_TOPIC, type Level10Ids } from './data-level-10.ts';
import { checkLevel11, finishLevel11, LEVEL_11_TOPICS, type Level11Ids } from './data-level-11.ts';
import { checkLevel12, expectLevel12In, finishLevel12, LEVEL_12_TOPICS, type Level12Ids } from './data-level-12.ts';
import {
  checkLevel13,
  expectLevel13In,
  expectReminded,
  finishLevel13,
  LEVEL_13_TOPICS,
  type Level13Ids,
  LONGEST_DELAY_MS,
} from './data-level-13.ts';
import {
  checkLevel14,
  expectLevel14In,
  finishLevel14,
  LEVEL_14_TOPICS,
  type Level14Ids,
  LINE,
} from './data-level-14.ts';
import { factsOf } from './pinned-files.ts';

const idsOf = ({ name }: Release): unknown => factsOf(`${name}-data`);

const asSent = (message: ReceivedMessage): unknown => [
  message.text(),
  message.tag,
  [...message.keys],
  { ...message.properties },
];
const sentBy = (number: number): unknown => {
  const { body, tag, keys, properties } = messageOf(number);
  return [body, tag, keys, properties];
};

async function checkContent(client: LedgerClient, topics: readonly string[]): Promise<void> {
  const numbers = dense(MESSAGES);
  let first: ReceivedMessage | undefined;
  for (let queueId = 0; queueId < QUEUES; queueId++) {
    const stored = await drain(client, { topic: 'orders', brokerName: 'a', queueId });
    const expected = numbers.filter((number) => queueOf(number) === queueId);
    expect(stored.slice(0, expected.length).map((message) => message.offset)).toEqual(dense(expected.length));
    expect(stored.slice(0, expected.length).map(asSent)).toEqual(expected.map(sentBy));
    first ??= stored[0];
  }
  expect(asSent(await client.admin().message((first as ReceivedMessage).msgId))).toEqual(sentBy(0));
  const group = (await client.admin().describeGroup('billing'))[0];
  expect(group?.queues.find(({ queueId }) => queueId === 0)?.committedOffset).toBe(COMMITTED);
  expect((await client.admin().topics()).map(({ topic }) => topic).toSorted((a, b) => a.localeCompare(b))).toEqual(
    topics,
  );
}

async function checkFeatures(client: LedgerClient, kept: KeptIds, level: number): Promise<void> {
  const admin = client.admin();
  expect((await admin.message(kept.delayed)).text()).toBe('delayed');
  expect((await admin.message(kept.retried)).text()).toBe('fails');
  const letters: string[] = [];
  for await (const letter of admin.deadLetters(GROUPS.dead)) letters.push(`${letter.msgId} ${letter.message.text()}`);
  expect(letters).toEqual([`${kept.dead} fails`]);
  expect(await admin.pendingTransactions()).toMatchObject([
    ...(level >= 14 ? LINE.map(() => ({ topic: LEVEL_14_TOPICS.lines })) : []),
    { producerGroup: 'tills', topic: 'features', msgId: kept.half },
  ]);
  expect((await admin.quotas()).quotas).toMatchObject([{ name: 'nobody-*', ...QUOTA }]);
  expect((await admin.retentions()).retentions).toMatchObject([{ name: 'features', ...RETENTION }]);
  expect((await admin.groups()).map(({ group }) => group)).toEqual(
    expect.arrayContaining(['billing', ...Object.values(GROUPS)]),
  );
  expect(await admin.lag(GROUPS.popped)).toBe(0);
}

async function checkLevel7(endpoints: string, { series }: Level7Ids): Promise<void> {
  await using client = new LedgerClient({ endpoints, credentials: USER });
  const admin = client.admin();
  expect(await admin.users().get(USER.user)).toMatchObject({ permissions: PERMISSIONS });
  expect((await admin.groups()).map(({ group }) => group)).not.toContain(DELETED_GROUP);
  expect(await Promise.all(series.map(async (id) => (await admin.message(id)).text()))).toEqual(SERIES);
  expect(texts(await drain(client, { topic: 'level-7', brokerName: 'a', queueId: 0 }))).toEqual([
    ...SERIES,
    'committed',
  ]);
  const reasons: unknown[] = [];
  for await (const { reason } of admin.deadLetters(GROUPS.dead)) reasons.push(reason);
  expect(reasons).toEqual([expect.stringContaining('on purpose')]);
}

async function checkLevel8(client: LedgerClient, { deduplicated }: Level8Ids): Promise<void> {
  const admin = client.admin();
  const topic = LEVEL_8_TOPICS.jobs;
  expect(await admin.schedule(topic, 'leap-day')).toMatchObject(SCHEDULE);
  expect(await admin.dedupKey(topic, DEDUP.dedupKey)).toMatchObject({ msgId: deduplicated });
  expect(await client.producer().send({ topic, body: 'twice', ...DEDUP })).toMatchObject({ duplicate: true });
  expect((await admin.groupControls(CONTROLLED_GROUP)).groups[0]).toMatchObject({
    settings: GROUP_SETTINGS,
    limits: [LIMIT],
    pause: { leftMs: null },
  });
}

/** Consumes the jobs that the release has left. */
async function finishLevel8(client: LedgerClient): Promise<void> {
  await using byKey = client.popConsumer(BY_KEY);
  for (const body of ['a1', 'a2', 'a3']) {
    const popped = await byKey.pop();
    expect(popped.map((message) => message.text())).toEqual([body]);
    await popped[0]?.ack();
  }
  await using ranked = client.popConsumer({ group: 'ranked', topic: LEVEL_8_TOPICS.ranked, consumeFromWhere: 'first' });
  expect((await ranked.pop(1)).map((message) => message.text())).toEqual(['priority 2']);
}

async function checkLevel9(client: LedgerClient, { removed }: Level9Ids): Promise<void> {
  const { kept, dropped, quiet } = LEVEL_9_TOPICS;
  const admin = client.admin();
  expect(await admin.jobState(STOPPED_GROUP, kept, removed)).toMatchObject({ state: 'removed' });
  expect((await admin.drops()).drops).toMatchObject([
    { group: STOPPED_GROUP, topic: dropped, messages: BACKLOG.length, cause: 'age' },
  ]);
  expect(texts(await drain(client, { topic: quiet, brokerName: 'a', queueId: 0 }))).toEqual(QUIET_BODIES);
}

/** Consumes the relocated backlog, and skips the removed job behind it. */
async function finishLevel9(client: LedgerClient): Promise<void> {
  const topic = LEVEL_9_TOPICS.kept;
  await client.producer().send({ topic, body: 'last' });
  await using worker = client.popConsumer({ group: STOPPED_GROUP, topic });
  const bodies: string[] = [];
  while (!bodies.includes('last')) bodies.push(...(await worker.pop()).map((message) => message.text()));
  expect(bodies).toEqual([...BACKLOG, 'last']);
}

async function finishAll(client: LedgerClient, release: Release): Promise<void> {
  const { level } = release;
  if (level >= 8) await finishLevel8(client);
  if (level >= 9) await finishLevel9(client);
  if (level >= 10) await finishLevel10(client);
  if (level >= 11) await finishLevel11(client, idsOf(release) as Level11Ids);
  if (level >= 12) await finishLevel12(client);
  if (level >= 13) await finishLevel13(client, idsOf(release) as Level13Ids);
  if (level >= 14) await finishLevel14(client, idsOf(release) as Level14Ids);
}

async function checkAll(client: LedgerClient, endpoint: string, release: Release): Promise<void> {
  const { level } = release;
  await checkContent(client, [
    'features',
    ...(level >= 10 ? [LEVEL_10_TOPIC] : []),
    ...(level >= 11 ? Object.values(LEVEL_11_TOPICS) : []),
    ...(level >= 12 ? Object.values(LEVEL_12_TOPICS) : []),
    ...(level >= 13 ? Object.values(LEVEL_13_TOPICS) : []),
    ...(level >= 14 ? Object.values(LEVEL_14_TOPICS) : []),
    ...(level >= 7 ? ['level-7'] : []),
    ...(level >= 8 ? Object.values(LEVEL_8_TOPICS) : []),
    ...(level >= 9 ? Object.values(LEVEL_9_TOPICS) : []),
    'orders',
  ]);
  await checkFeatures(client, idsOf(release) as KeptIds, level);
  if (level >= 7) await checkLevel7(endpoint, idsOf(release) as Level7Ids);
  if (level >= 8) await checkLevel8(client, idsOf(release) as Level8Ids);
  if (level >= 9) await checkLevel9(client, idsOf(release) as Level9Ids);
  if (level >= 10) await checkLevel10(client, idsOf(release) as Level10Ids);
  if (level >= 11) await checkLevel11(client, idsOf(release) as Level11Ids);
  if (level >= 12) await checkLevel12(client, idsOf(release) as Level12Ids);
  if (level >= 13) await checkLevel13(client, idsOf(release) as Level13Ids);
  if (level >= 14) await checkLevel14(client, endpoint, idsOf(release) as Level14Ids);
}

/**
 * Sets a replica's clock to a time at which the lease of the popped message has ended, and the deduplication window has
 * not.
 */
function clockFor(release: Release): Record<string, string> {
  if (release.level < 8) return {};
  return shiftedClock((idsOf(release) as Level8Ids).writtenAtMs + 2 * LEASE_MS - Date.now());
}

/** Unpacks the release's data, and prepares a replica on the directory `name` beside it. */
async function prepare(release: Release, name: string, more: readonly string[] = [], env = clockFor(release)) {
  const dir = mkdtempSync(join(tmpdir(), 'ledgermq-data-'));
  unpackData(release, dir);
  const dataDir = join(dir, name);
  const port = await freeBasePort('127.0.0.1', 1);
  // The data gets older with every day, and nothing of it may expire.
  const kept = ['--retention-hours', '0', '--group-idle-hours', '0'];
  const args = ['--port', String(port), '--data-dir', dataDir, '--segment-bytes', '16MiB', ...kept, ...more];
  const replica = new LocalReplica({
    brokerName: 'a',
    replicaId: 1,
    host: '127.0.0.1',
    port,
    dataDir,
    args,
    env,
  });
  onTestFinished(async () => {
    await replica.end('SIGKILL', 0);
    rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
  });
  return { dir, dataDir, args, replica };
}

async function start(replica: LocalReplica): Promise<void> {
  replica.spawn(() => undefined);
  await until(`the replica is ready:\n${replica.logTail()}`, () => replica.isReady());
}

test.each(RELEASES)(
  'a data directory of $name, killed with -9, is read whole, written to, raised, and read again',
  async (release) => {
    const { dataDir, replica } = await prepare(release, 'data');
    expect(hasReusedSegment(dataDir)).toBe(release.level === 7 || release.level === 8);
    expect(hasCompressedSegment(dataDir) && !hasFirstSegment(dataDir)).toBe(release.level >= 9);
    if (release.level >= 12) await expectLevel12In(dataDir);
    if (release.level >= 13) await expectLevel13In(dataDir, idsOf(release) as Level13Ids, release.level);
    if (release.level >= 14) await expectLevel14In(dataDir, idsOf(release) as Level14Ids);
    for (const added of [0, 1]) {
      await start(replica);
      await until(
        'its level is raised',
        async () => (await replica.status())?.['featureLevel'] === NEWEST_FEATURE_LEVEL,
      );
      await using client = new LedgerClient({ endpoints: replica.endpoint });
      await checkAll(client, replica.endpoint, release);
      const queue = { topic: 'orders', brokerName: 'a', queueId: 1 };
      const { offset } = await client.producer().send({ topic: 'orders', queue, body: `more ${added}` });
      expect(offset).toBe(MESSAGES / QUEUES + added);
      if (added === 1) await finishAll(client, release);
      await replica.end('SIGKILL', 0);
    }
  },
);

test.each(RELEASES.filter(({ level }) => level >= 13))(
  'the far delays of $name end after ten years, and the cancelled ones stay cancelled',
  async (release) => {
    const { remindedFromMs } = idsOf(release) as Level13Ids;
    const { replica } = await prepare(
      release,
      'data',
      [],
      shiftedClock(remindedFromMs + LONGEST_DELAY_MS - Date.now()),
    );
    await start(replica);
    await using client = new LedgerClient({ endpoints: replica.endpoint });
    await expectReminded(client);
  },
);

test.each(RELEASES.filter(({ level }) => level >= 8))(
  'an archive of $name is verified, and restored whole',
  async (release) => {
    const { dir, args, replica } = await prepare(release, 'restored', ['--cluster-id', 'drill']);
    const from = ['--from', join(dir, 'archive'), '--archive-key-file', join(dir, 'archive-key')];
    expect(await cli(['archive', 'verify', ...from])).toMatchObject({ exit: 0 });
    expect(await cli(['archive', 'restore', '--keep-offsets', ...from, ...args])).toMatchObject({ exit: 0 });
    await start(replica);
    expect(await cli(['cluster', 'resume', '--endpoint', replica.endpoint])).toMatchObject({ exit: 0 });
    await using client = new LedgerClient({ endpoints: replica.endpoint });
    await checkAll(client, replica.endpoint, release);
    await finishAll(client, release);
  },
);
