import { PassThrough } from 'node:stream';
import { describe, expect, test } from 'vitest';
import type { Chunk } from '../../../src/archive/names.ts';
import { type Verified, verifyHistory } from '../../../src/archive/verify.ts';
import { usedPercent } from '../../../src/broker/storage/retention/disk-thresholds.ts';
import type { Context } from '../../../src/cli/context.ts';
import { replayHistory } from '../../../src/cli/messages/inspect.ts';
import type { BrokerConfig } from '../../../src/config.ts';
import { Op } from '../../../src/protocol/operations.ts';
import {
  BY_AGE,
  HOSTS,
  longOutage,
  produce,
  pruning,
  recoveredCopy,
  restoreUnderClients,
  stateOf,
} from '../../sim/archive-scenarios.ts';
import { ArchiveWorld, SEGMENT_BYTES } from '../../sim/archived-group.ts';
import { startBroker } from '../../sim/broker-process.ts';
import type { FaultKind } from '../../sim/fault-plan.ts';
import { trySeed } from '../../sim/run-seeds.ts';
import { FROZEN_URL } from '../../sim/store.ts';
import { ensureTopic } from '../../sim/workloads/workload.ts';

const ONE = ['r1'];
const count = (world: ArchiveWorld, event: string): number =>
  world.events.filter((each) => each.endsWith(`: ${event}`)).length;
const namesIn = (world: ArchiveWorld, pattern: RegExp): string[] =>
  [...world.store.contents.objects.keys()].filter((name) => pattern.test(name)).sort((a, b) => (a < b ? -1 : 1));
const CHUNK = /_i\d/;
const surveyIn = async (world: ArchiveWorld) => (await world.surveys())[0] ?? expect.unreachable();
const verified = async (world: ArchiveWorld): Promise<Verified> =>
  verifyHistory((await surveyIn(world)).history, () => undefined);

/** An idle replica that has archived several segments. */
async function filled(config: Partial<BrokerConfig> = {}): Promise<ArchiveWorld> {
  const world = new ArchiveWorld(9, config);
  await world.form(ONE);
  let isOn = true;
  produce(world, ONE, () => isOn);
  await world.until(
    'four segments are begun',
    () => (world.leader(ONE).recovered?.log.endPosition ?? 0) > 3.5 * SEGMENT_BYTES,
  );
  isOn = false;
  await world.pass(2_000);
  await world.sync(ONE);
  return world;
}

test.for<[number, FaultKind[]]>([
  [1, ['kill', 'transfer']],
  [2, ['isolate', 'rot']],
])('the workload archive passes under faults, seed %i', async ([seed, faults]) => {
  expect((await trySeed(seed, startBroker, undefined, faults, ['archive'])).failure).toBeNull();
});

describe('a restore', () => {
  test('under running clients: the group is held, and then all continue from the restored time', () =>
    restoreUnderClients(2));

  test('on larger volumes keeps the segment size that the original has chosen', async () => {
    const world = new ArchiveWorld(3, { segmentBytes: 0 }, 2 ** 31);
    await world.form(ONE);
    await world.sync(ONE);

    const hosts = ['d1', 'd2'];
    for (const host of hosts) world.empty(host, 2 ** 40);
    await world.restore('d1', world.configOf('d1', hosts, 'drill'), {});
    await world.form(hosts, 'drill');
    expect(hosts.map((host) => world.servers.get(host)?.segmentBytes)).toEqual([2 ** 26, 2 ** 26]);
  });

  test('as a drill has the state of the original, and never contacts it', async () => {
    const world = new ArchiveWorld(3, BY_AGE);
    await world.form(HOSTS);
    let isOn = true;
    produce(world, HOSTS, () => isOn);
    world.empty('r2');
    world.start('r2', HOSTS);
    await world.until(
      'the log is trimmed',
      () => world.leader(HOSTS) !== undefined && stateOf(world).startPosition() > 0,
    );
    await world.untilWhole(HOSTS);
    isOn = false;
    await world.pass(500);
    await world.sync(HOSTS);
    const nextOffset = stateOf(world).topics.named('orders')?.queues[0]?.nextOffset;
    world.events.length = 0;

    const drill = ['d1', 'd2', 'd3', 'd4', 'd5'];
    await expect(world.restore('d5', world.configOf('d5', drill, 'prod'), {})).rejects.toThrow('another clusterId');
    await expect(world.restore('d5', world.configOf('d5', drill, 'prod'), { replaces: true })).rejects.toThrow(
      'may still run',
    );
    const config = world.configOf('d5', drill, 'drill');
    await expect(world.restore('d5', { ...config, segmentBytes: 2 * SEGMENT_BYTES }, {})).rejects.toThrow(
      'set segmentBytes',
    );
    await expect(world.restore('d5', { ...config, brokerName: 'z' }, {})).rejects.toThrow(
      'it has a, and a group keeps its brokerName',
    );
    await expect(world.restore('d5', config, { timeMs: 5 })).rejects.toThrow('the possible times are');
    await world.restore('d5', config, {});
    await expect(world.restore('d5', config, {})).rejects.toThrow('is not empty');
    world.start('d5', drill, 'drill');
    await world.untilWhole(['d5']);
    expect((await world.ask(drill, Op.clusterResume, { isCheck: true })).held?.missing).toEqual([1, 2, 3, 4]);
    for (const host of drill.slice(0, -1)) world.start(host, drill, 'drill');
    await world.untilWhole(drill);
    expect(stateOf(world, drill).topics.named('orders')?.queues[0]?.nextOffset).toBe(nextOffset);
    expect(world.events.filter((event) => /^r\d: (?!log cut|archive)/.test(event))).toEqual([]);

    await world.sync(drill);
    await expect(world.restore('e1', world.configOf('e1', ['e1'], 'third'), {})).rejects.toThrow(
      /several histories.*\n.*drill.*\n.*prod/,
    );
  });

  test('without a time reaches the end, although an interrupted one had a time', async () => {
    const world = await filled();
    const { ranges, newest } = await surveyIn(world);
    const config = world.configOf('d1', ['d1'], 'drill');
    expect(await world.restore('d1', config, { timeMs: (ranges[0]?.fromMs ?? 0) + 3_000, killAtBytes: 1 })).toBeNull();
    expect(await world.restore('d1', config, {})).toMatchObject({ lastIndex: newest?.chunk.lastIndex });
  });

  test('ends with the number of delayed messages that are overdue', async () => {
    const world = new ArchiveWorld(3);
    await world.form(ONE);
    // Level 1 is a second, 4 half a minute, 5 a minute. The first two are delivered before the restore, and the last
    // three are not due.
    const delays = [
      { delayTimeLevel: 1 },
      { delayMs: 500 },
      { delayTimeLevel: 4 },
      { delayMs: 20_000 },
      { delayMs: 30_000 },
    ];
    let isSent = false;
    world.client(ONE, async (client, io) => {
      await ensureTopic(io, client, 'later', 1);
      for (const delay of [...delays, { delayTimeLevel: 5 }, { delayMs: 60_000 }, { delayMs: 7_200_000 }])
        await client.producer().send({ topic: 'later', body: 'x', ...delay });
      isSent = true;
    });
    await world.until('all are sent', () => isSent);
    await world.pass(2_000);
    await world.sync(ONE);
    await world.restore('d1', world.configOf('d1', ['d1'], 'drill'), {});
    await world.form(['d1'], 'drill');
    await world.pass(35_000);
    expect((await world.ask(['d1'], Op.clusterResume, { isCheck: false })).overdue).toBe(3);
    await world.pass(1_000);
    expect(stateOf(world, ['d1']).topics.named('later')?.queues[0]?.nextOffset).toBe(2 + 3);
  });

  test("does not take a drill's history just because only that has the time", async () => {
    const world = new ArchiveWorld(3);
    await world.form(ONE);
    await world.sync(ONE);
    await world.restore('d1', world.configOf('d1', ['d1'], 'drill'), {});
    await world.form(['d1'], 'drill');
    world.empty('r1');
    await world.pass(10_000);
    const timeMs = world.leader(['d1']).replica?.logTimeMs() as number;
    await world.pass(100);
    await world.sync(['d1']);

    const config = world.configOf('r1', ONE, 'prod');
    const several = /several histories; choose one with --history:\n.*cluster drill.*\n.*cluster prod/;
    await expect(world.restore('e1', world.configOf('e1', ['e1'], 'third'), { timeMs })).rejects.toThrow(several);
    await expect(world.restore('r1', config, { timeMs, replaces: true })).rejects.toThrow(several);
    const history = (await world.surveys()).find((survey) => survey.history.place.clusterId === 'drill')?.history.place
      .name as string;
    const { objects } = world.store.contents;
    for (const name of objects.keys()) if (name.startsWith('prod/')) objects.delete(name);
    await expect(world.restore('r1', config, { timeMs, replaces: true })).rejects.toThrow(
      /belongs to cluster drill.*--history/,
    );
    expect(await world.restore('r1', config, { timeMs, replaces: true, history })).not.toBeNull();
  });
});

describe('the uploader', () => {
  test('`raft recover` begins another history', () => recoveredCopy(2));

  test('pruning leaves each promised time restorable', () => pruning(2));

  test('a last chunk that cannot be read stops the upload, until an operator deletes it', async () => {
    const world = new ArchiveWorld(8);
    await world.form(ONE);
    await world.sync(ONE);
    world.kill('r1');
    const { history, newest } = (await world.surveys())[0] ?? expect.unreachable();
    const name = history.urlOf(newest?.chunk as Chunk).slice(FROZEN_URL.length + 1);
    world.store.contents.objects.set(name, new Uint8Array(0));
    await world.form(ONE);
    await world.until('the upload fails', () => count(world, 'archive fails') > 0);
    expect(world.leader(ONE).archiver?.progress()?.error).toMatch(new RegExp(`${name} is incomplete.*delete it`));
    world.store.contents.objects.delete(name);
    await world.sync(ONE);
    expect(await verifyHistory((await world.surveys())[0]?.history ?? history, () => undefined)).toMatchObject({
      problems: [],
    });
  });

  test('trims by age wait for a store that is down', () => longOutage(2));

  test('an outage does not fill a disk that has no limit; after the gap, the archive can be restored again', async () => {
    const world = new ArchiveWorld(4, { retentionHours: 1 / 3_600, retentionDiskPercent: 0 }, 32 * SEGMENT_BYTES);
    await world.form(ONE);
    for (let i = 0; i < 2; i++) produce(world, ONE);
    await world.pass(1_000);
    await world.sync(ONE);
    world.store.isDown = true;
    const { disk } = world.machine('r1');
    let fullest = 0;
    await world.until(
      'retention stops waiting',
      () => {
        fullest = Math.max(
          fullest,
          usedPercent({ totalBytes: disk.capacityBytes, freeBytes: disk.capacityBytes - disk.usedBytes() }),
        );
        return stateOf(world, ONE).startPosition() > 4 * SEGMENT_BYTES;
      },
      120_000,
    );
    expect(fullest).toBeGreaterThanOrEqual(85);
    world.store.isDown = false;
    await world.sync(ONE);
    expect(world.leader(ONE).archiver?.progress()).toMatchObject({ gaps: 1, error: '' });
    expect(await world.surveys()).toMatchObject([{ ranges: [{}, {}], lacksEnd: false }]);
    expect(await verified(world)).toMatchObject({ problems: [], knownGaps: [expect.stringContaining('known gap')] });
    const silent = { stderr: new PassThrough().resume() } as unknown as Context;
    expect(await replayHistory(silent, (await surveyIn(world)).history)).toMatchObject({ problems: [] });
  });

  test('an idle group writes only its status, and can be restored to the present', async () => {
    const world = new ArchiveWorld(5);
    await world.form(ONE);
    await world.sync(ONE);
    const [objects, lastMs] = [namesIn(world, CHUNK), stateOf(world, ONE).logTimeMs];
    await world.pass(20_000);
    expect(namesIn(world, CHUNK)).toEqual(objects);
    expect((await world.surveys())[0]?.ranges[0]?.untilMs).toBeGreaterThan(lastMs + 15_000);
    expect(world.leader(ONE).archiver?.progress()?.lagMs).toBeLessThanOrEqual(600);

    world.store.contents.objects.clear();
    await world.pass(5_000);
    expect(await world.surveys()).toMatchObject([{ ranges: [{}], lacksEnd: false }]);
  });

  test('an archive that is ahead of the log is left alone, and another history begins', async () => {
    const world = new ArchiveWorld(6);
    await world.form(ONE);
    await world.sync(ONE);
    world.kill('r1');
    const { history, newest } = (await world.surveys())[0] ?? expect.unreachable();
    const last = newest?.chunk as Chunk;
    const ahead = {
      ...last,
      position: last.endPosition,
      firstIndex: last.lastIndex + 1,
      lastIndex: last.lastIndex + 50,
    };
    world.store.contents.objects.set(history.urlOf(ahead).slice(FROZEN_URL.length + 1), new Uint8Array(0));
    await world.form(ONE);
    await world.sync(ONE);
    expect(count(world, 'archive diverged')).toBe(1);
    expect(await world.surveys()).toHaveLength(2);
  });

  test('uploads continue where deleting is forbidden, and pruning reports that', async () => {
    const world = new ArchiveWorld(7, { retentionBytes: SEGMENT_BYTES, archiveRetentionHours: 1 / 3_600 });
    world.store.forbidsDeleting = true;
    await world.form(ONE);
    produce(world, ONE);
    await world.until('pruning fails', () => count(world, 'archive not pruned') > 0);
    await world.sync(ONE);
    expect(world.leader(ONE).archiver?.progress()?.error).toContain('cannot delete');
    world.store.forbidsDeleting = false;
    await world.until('pruning works', () => count(world, 'archive pruned') > 0);
    expect(await (await world.surveys())[0]?.history.bases()).not.toContain(0);
  });
});

describe('lost objects', () => {
  test.for<[string, (world: ArchiveWorld) => Promise<void>]>([
    ['a sync', (world) => world.sync(ONE)],
    [
      'a new leader',
      async (world) => {
        world.kill('r1');
        await world.form(ONE);
        await world.pass(3_000);
      },
    ],
    [
      'the hourly check',
      async (world) => {
        world.kill('client1');
        world.machine('r1').pause();
        // A simulated clock may run slow.
        await world.pass(1.1 * 3_600_000);
        world.machine('r1').resume();
        await world.pass(3_000);
      },
    ],
  ])('are uploaded again by %s', async ([, check]) => {
    const world = await filled();
    const chunks = namesIn(world, CHUNK);
    for (const at of [0, 3, 4, -1]) world.store.contents.objects.delete(chunks.at(at) as string);
    await check(world);
    expect(await verified(world)).toMatchObject({ problems: [], ranges: [{}] });
    expect(world.leader(ONE).archiver?.progress()).toMatchObject({ error: '', gaps: 0 });
  });

  test('are reported, and no sync succeeds, until the store takes them', async () => {
    const world = await filled({ retentionBytes: 2 * SEGMENT_BYTES });
    const start = stateOf(world, ONE).startPosition();
    expect(start).toBeGreaterThan(0);
    world.store.refuses = (name) => Number(name.split('/')[3]) <= start;
    for (const name of namesIn(world, /./).filter(world.store.refuses)) world.store.contents.objects.delete(name);
    await expect(world.sync(ONE)).rejects.toThrow('does not catch up');
    expect(world.leader(ONE).archiver?.progress()?.error).toMatch(/has lost objects.*cannot write/);
    world.store.refuses = () => false;
    await world.sync(ONE);
    expect(await surveyIn(world)).toMatchObject({ newest: { start }, lacksEnd: false });
  });
});

test('in a bucket that forbids overwriting, the time of each sync under load can be restored', async () => {
  const world = new ArchiveWorld(10, { archiveRetentionHours: 0, archiveIntervalMs: 10_000 });
  world.store.refuses = (name) => world.store.contents.objects.has(name);
  await world.form(ONE);
  produce(world, ONE);
  for (let i = 0; i < 20; i++) {
    const { logTimeMs } = await world.ask(ONE, Op.archiveSync, { logTimeMs: 0 });
    await world.until('it is synced', () => world.leader(ONE).archiver?.sync(logTimeMs) === true);
    expect((await surveyIn(world)).ranges[0]?.untilMs).toBeGreaterThanOrEqual(logTimeMs);
  }
  expect(count(world, 'archive fails')).toBe(0);
});

describe('a clean stop', () => {
  async function stop(world: ArchiveWorld, hosts: readonly string[]): Promise<void> {
    for (const host of hosts)
      void world.servers
        .get(host)
        ?.drain()
        .then(() => world.kill(host));
    await world.until('they have stopped', () => hosts.every((host) => !world.servers.has(host)));
  }

  test.for<[string, string[], boolean]>([
    ['a single replica', ONE, false],
    ['all replicas at once', HOSTS, false],
    ['the followers, and then their former leader,', HOSTS, true],
  ])('of %s archives all that was acknowledged', async ([, hosts, followersFirst]) => {
    const world = new ArchiveWorld(11, { archiveIntervalMs: 120_000 });
    await world.form(hosts);
    await world.sync(hosts);
    const sent: Map<number, string> = produce(world, hosts, () => sent.size < 2);
    await world.until('two are sent', () => sent.size === 2);
    const [leader, { appliedIndex }] = [world.leader(hosts), stateOf(world, hosts)];
    if (followersFirst) {
      await stop(
        world,
        hosts.filter((host) => world.servers.get(host) !== leader),
      );
      await world.until('it steps down', () => leader.replica?.role().role !== 'leader');
    }
    expect((await surveyIn(world)).newest?.chunk.lastIndex).toBeLessThan(appliedIndex);
    await stop(world, hosts);
    expect((await surveyIn(world)).newest?.chunk.lastIndex).toBeGreaterThanOrEqual(appliedIndex);
  });

  test('ends although the store is down, and says so', async () => {
    const world = new ArchiveWorld(12);
    await world.form(ONE);
    world.store.isDown = true;
    await stop(world, ONE);
    expect(count(world, 'archive incomplete')).toBe(1);
  });
});
