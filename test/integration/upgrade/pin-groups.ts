/**
 * Usage: node test/integration/upgrade/pin-groups.ts BUILD. Creates builds/BUILD-groups.tar.gz: the directories of two
 * broker groups of that build after a SIGKILL, with a shift, seals, moved queues and keys, and a given-up group.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { LedgerClient } from '../../../src/index.ts';
import { MIB, until } from '../e2e/test-cluster.ts';
import { clientOf, RELEASES, unpackBuild } from './builds.ts';
import {
  DELAY_MS,
  EVENTS,
  LENIENT,
  MOVED_KEYS,
  MOVED_QUEUE,
  type PinnedGroups,
  SEALED,
  SEALED_KEYS,
  SHIFTED_QUEUE,
} from './groups-content.ts';
import { giveUpGroup, moveKeys, moveSchedule } from './groups-level-14.ts';
import { pin } from './pinned-files.ts';
import { TwoGroups } from './two-groups.ts';

const release = RELEASES.find(({ name }) => name === process.argv[2]);
if (release === undefined) throw new Error('name the build of the newest release, such as level-14');
await using groups = await TwoGroups.make();
const build = unpackBuild(release, groups.dir);

const connect = (endpoints: readonly string[]): LedgerClient => new (clientOf(build))({ endpoints, logger: false });
const run = (...args: string[]): unknown => execFileSync(process.execPath, [build.program, ...args]);
const operate = (...args: string[]): unknown => run(...args, '--endpoint', groups.a.endpoint);

/** Starts `a` alone, and stops it after the sends. @returns the offset of the first message */
async function sendEvents(bodies: readonly string[]): Promise<number> {
  const { topic } = SHIFTED_QUEUE;
  await groups.start(build.program, [groups.a]);
  await using client = connect([groups.a.endpoint]);
  await client.admin().createTopic(topic, { queues: 1 });

  // A pull gets whole batches, so one batch would hide a reader that begins too late.
  const producer = client.producer();
  const offsets: (number | null)[] = [];
  for (const body of bodies) offsets.push((await producer.send({ topic, body })).offset);
  await groups.a.end('SIGTERM', 20_000);
  return offsets[0] as number;
}

/** Recovers `a` from a copy that lacks the end of the log. @returns the shift */
async function loseEnd(): Promise<number> {
  const { dataDir } = groups.a;
  const copy = join(groups.dir, 'copy');
  await sendEvents(EVENTS.kept);
  cpSync(dataDir, copy, { recursive: true });
  await sendEvents(EVENTS.lost);

  rmSync(dataDir, { recursive: true });
  renameSync(copy, dataDir);
  run('raft', 'recover', '--data-dir', dataDir, '--reason', 'the volume was put back');
  return (await sendEvents(EVENTS.later)) - EVENTS.kept.length;
}

async function createInA(client: LedgerClient, topic: string): Promise<void> {
  operate('topic', 'create', topic, '--group', 'a', '--queues', '1');
  await client.producer().send({ topic, body: 'finished', orderingKey: 'other' });
}

/** Gives the topic a queue in `b`, between two messages of each key. */
async function growIntoB(client: LedgerClient, topic: string): Promise<void> {
  const sendAll = (body: string) =>
    client.producer().sendMany(SEALED_KEYS.map((orderingKey) => ({ topic, body, orderingKey })));
  await sendAll('older');
  operate('topic', 'update', topic, '--group', 'b', '--queues', '1');
  await sendAll('newer');
}

/** @returns the last fencing token before the seal */
async function seal(client: LedgerClient): Promise<number> {
  await createInA(client, SEALED.topic);

  const worker = client.popConsumer(SEALED);
  const [first] = await worker.pop(1);
  await first?.ack();
  await worker.close();

  await growIntoB(client, SEALED.topic);
  return first?.receipt.checkpoint as number;
}

/** @returns the last fencing token before the seal */
async function sealLeniently(client: LedgerClient): Promise<number> {
  await createInA(client, LENIENT.topic);

  const token = Promise.withResolvers<number>();
  const consumer = client.consumer({ ...LENIENT, handler: (_, { fencingToken }) => token.resolve(fencingToken) });
  await consumer.start();
  await token.promise;
  await consumer.close();

  await growIntoB(client, LENIENT.topic);
  return await token.promise;
}

async function move(client: LedgerClient): Promise<Pick<PinnedGroups, 'due' | 'delayed' | 'finished'>> {
  operate('topic', 'create', MOVED_QUEUE, '--group', 'a', '--queues', '1');
  const queue = client.jobs(MOVED_QUEUE);
  const finished = await queue.add('finished', MOVED_KEYS.finished);
  const worker = await queue.work(() => undefined);
  await queue.idle();
  await worker.close();

  const due = await queue.add('due', MOVED_KEYS.due);
  const delayed = await queue.add('delayed', { ...MOVED_KEYS.delayed, delayMs: DELAY_MS });
  operate('topic', 'move', MOVED_QUEUE, '--to', 'b');
  return { due: due.msgId, delayed: delayed.msgId, finished: finished.msgId };
}

/**
 * A segment begins with a snapshot. So the tables are pinned, and `log inspect` compares them with a replay of the
 * entries.
 */
async function beginSegments(client: LedgerClient): Promise<void> {
  const topic = 'filler';
  await client.admin().createTopic(topic, { queues: 1 });
  const producer = client.producer({ compressType: 'none' });
  for (const { brokerName, dataDir } of groups.replicas) {
    const queue = { topic, brokerName, queueId: 0 };
    for (let sent = 0; sent < 17; sent++) await producer.send({ topic, queue, body: new Uint8Array(MIB) });
    await until(`${brokerName} has a snapshot`, () =>
      readdirSync(join(dataDir, 'snapshot')).some((name) => /^\d+-\d+$/.test(name)),
    );
  }
}

const shift = await loseEnd();
await groups.start(build.program);
await groups.untilAcquainted();
await giveUpGroup(groups, build);
const client = connect(groups.endpoints);
await moveKeys(client, operate);
await moveSchedule(client, operate);
const pinned: PinnedGroups = {
  shift,
  lastToken: await seal(client),
  lastStreamToken: await sealLeniently(client),
  ...(await move(client)),
  writtenAtMs: Date.now(),
};
await beginSegments(client);
await client.close();
await groups.kill();

pin(`${release.name}-groups`, groups.dir, ['a', 'b'], pinned);
