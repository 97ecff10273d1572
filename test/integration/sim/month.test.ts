import { expect, test } from 'vitest';
import { StateLimits } from '../../../src/broker/limits.ts';
import { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { Io } from '../../../src/io/io.ts';
import { stateOf } from '../../sim/archive-scenarios.ts';
import { ArchiveWorld } from '../../sim/archived-group.ts';
import { ensureTopic, sleep } from '../../sim/workloads/workload.ts';
import { reachableRows } from '../../tools/support/reachable-rows.ts';

const HOST = 'r1';
const DAY_MS = 86_400_000;
/** Outlives all clients, so that its deletion does not clean up after them. */
const LASTING = 'orders';
/** Longer than a consumer's session, and than the intervals of retention and archive. */
const SETTLE_MS = 15_000;
/**
 * Gossip keeps the record of a deleted topic until it needs the room. So these tables grow up to MAX_APPLIED_TOPICS.
 */
const DELETED_TOPICS_IN_GOSSIP = [
  'Fingerprints.#buckets',
  'Fingerprints.#ids',
  'GossipRouting.#applied',
  'RecordTable.#deleted',
  'RecordTable.topics',
];

/** A day's work, all under names that never return. On odd days the client ends without closing. */
async function work(io: Io, day: number): Promise<void> {
  const client = new LedgerClient({ endpoints: `ws://${HOST}:7460`, clientId: `client-${day}`, logger: false, io });
  const topic = `topic-${day}`;
  const topics = [LASTING, topic];
  for (const each of topics) await ensureTopic(io, client, each, 2);
  const unseen = new Set<string>();
  const handlerOf = (kind: string): ((message: { text(): string }) => void) => {
    for (const each of topics)
      for (const body of ['large', 'poison', 'delayed', 'committed']) unseen.add(`${kind} ${body} ${each} ${day}`);
    return (message) => {
      const text = message.text().trim();
      if (unseen.delete(`${kind} ${text}`) && text.startsWith('poison')) throw new Error('poison');
    };
  };
  const common = { topics, consumeFromWhere: 'last', onError: () => undefined } as const;
  await client
    .consumer({ ...common, group: `shared-${day}`, maxAttempts: 1, handler: handlerOf('dead letter') })
    .start();
  await client.consumer({ ...common, group: `retrying-${day}`, handler: handlerOf('retry') }).start();
  await client.consumer({ ...common, group: 'lasting', ordered: true, handler: handlerOf('ordered') }).start();
  await client
    .consumer({
      ...common,
      group: 'all',
      messageModel: 'broadcasting',
      offsetStore: 'broker',
      instanceName: `instance-${day}`,
      handler: handlerOf('broadcast'),
    })
    .start();
  await client
    .popConsumer({
      ...common,
      group: `popping-${day}`,
      maxAttempts: 1,
      handler: handlerOf('pop'),
    })
    .start();
  await sleep(io, 1_000);
  const producer = client.producer({ compressType: 'none' });
  const transactions = client.transactionProducer({ group: `bank-${day}`, checkLocalTransaction: () => 'rollback' });
  for (const each of topics) {
    const message = (body: string): { topic: string; body: string } => ({
      topic: each,
      body: `${body} ${each} ${day}`,
    });
    await producer.send({
      topic: each,
      body: message('large').body.padEnd(100_000),
      keys: [`key-${day}`],
      dedupKey: `key-${day}`,
    });
    await producer.send(message('poison'));
    await producer.send({ ...message('delayed'), delayMs: 500 });
    await transactions.sendInTransaction(message('committed'), () => 'commit');
    await transactions.sendInTransaction(message('rolled back'), () => 'rollback');
  }
  while (unseen.size > 0) await sleep(io, 100);
  await sleep(io, 1_500);
  if (day > 1) await client.admin().deleteTopic(`topic-${day - 1}`);
  // A group with a backlog never expires. Yesterday's groups have one in the lasting topic, and one of them has left a
  // retry, too.
  if (day > 1)
    for (const kind of ['shared', 'popping']) await client.admin().forgetTopic(`${kind}-${day - 1}`, LASTING);
  if (day > 1) await client.admin().deleteGroup(`retrying-${day - 1}`);
  if (day % 2 === 0) await client.close();
}

/**
 * Remembered answers age only with further requests, so those of about eight days remain. Their number varies by more
 * than a leak would add.
 */
async function expireAnswers(world: ArchiveWorld): Promise<void> {
  for (let ms = 0; ms <= StateLimits.answerMs; ms += StateLimits.answerPauseMs) {
    await world.pass(StateLimits.answerPauseMs);
    await world.act('client', async (io) => {
      await using client = new LedgerClient({ endpoints: `ws://${HOST}:7460`, logger: false, io });
      await client.admin().updateTopic(LASTING, { queues: 2 });
    });
  }
}

interface Sizes {
  readonly bytes: Record<string, number>;
  readonly rows: Record<string, number>;
}

async function measure(world: ArchiveWorld, diskBytes: number): Promise<Sizes> {
  const { disk } = world.machine(HOST);
  const [survey] = await world.surveys();
  // The hot tail is a ring of fixed size, which takes more than a month to fill here.
  const isOutside = (object: object): boolean => /^(Sim[A-Z]|HotTail$)/.test(object.constructor?.name);
  const inMemory = await reachableRows(world.leader([HOST]), isOutside);
  return {
    bytes: { snapshot: stateOf(world, [HOST]).snapshot().length, disk: diskBytes, archive: survey?.logBytes ?? 0 },
    rows: { files: disk.paths('/data').length, directories: disk.directories.size, ...inMemory },
  };
}

test('a month of topics, groups and clients that come and go leaves state, memory and files bounded', async () => {
  // With these times and 72 hours of retention, everything from the first day has expired before the tenth.
  const world = new ArchiveWorld(1, {
    groupIdleHours: 48,
    deadLetterHours: 96,
    archiveRetentionHours: 24,
    archiveIntervalMs: 10_000,
  });
  await world.form([HOST]);
  const sizes: Sizes[] = [];
  // Compression and spare files make the use of the disk vary by half from day to day, so the sums of ten days are
  // compared.
  const diskBytes: number[] = [];
  for (let day = 1; day <= 30; day++) {
    await world.act('client', (io) => work(io, day));
    await world.pass(SETTLE_MS);
    // Both clocks of a suspended process advance, and its idle timers cost nothing.
    world.machine(HOST).pause();
    await world.pass(DAY_MS);
    world.machine(HOST).resume();
    await world.pass(SETTLE_MS);
    diskBytes.push(world.machine(HOST).disk.usedBytes());
    const tenDays = diskBytes.slice(-10).reduce((sum, bytes) => sum + bytes);
    if (day % 10 > 0) continue;

    await expireAnswers(world);
    sizes.push(await measure(world, tenDays));
  }
  const [day10, day20, day30] = sizes as [Sizes, Sizes, Sizes];

  // Retention deletes whole segments, so sizes vary by a day's work. A leak adds a row a day in both periods.
  const rises = (place: string, from: Sizes, to: Sizes): boolean =>
    (to.rows[place] ?? 0) - (from.rows[place] ?? 0) >= 5;
  const growing = Object.keys(day30.rows).filter((place) => rises(place, day10, day20) && rises(place, day20, day30));
  expect(new Set(growing)).toEqual(new Set(DELETED_TOPICS_IN_GOSSIP));
  for (const [what, bytes] of Object.entries(day30.bytes))
    expect(bytes, what).toBeLessThan(1.5 * (day10.bytes[what] as number));
});
