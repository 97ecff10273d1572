import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { GIB, KIB, MIB } from '../../../../src/config/setting.ts';
import type { BrokerConfig } from '../../../../src/config.ts';
import { NodeDisk } from '../../../../src/io/node/disk.ts';
import { parseMeta, readText, replaceMeta } from '../../../../src/log/metadata/meta.ts';
import { Group } from '../../../tools/support/replica/loaded-group.ts';
import { TestGroup } from '../../../tools/support/server/group.ts';

const ALL = [1, 2, 3];
const UNSET = { segmentBytes: 0 };
const SMALL = { segmentBytes: 256 * KIB };

const sizesIn = (group: Group) => [
  ...new Set([...group.servers.values()].map(({ recovered }) => recovered?.log.verifier.segmentBytes)),
];

function start(group: Group, id: number, volumeGib: number, config: Partial<BrokerConfig> = {}, ids = ALL): void {
  group.start(id, ids, { config });
  group.disk(id).capacityBytes = volumeGib * GIB;
}

async function expectWhole(group: Group, segmentBytes: number): Promise<void> {
  const before = group.acknowledged;
  const isWhole = () =>
    group.voters().length === group.servers.size && [...group.servers.values()].every((one) => one.replica?.caughtUp);
  for (let passedMs = 0; passedMs < 30_000 && !(isWhole() && group.acknowledged > before); passedMs += 200)
    await group.run(200);
  await group.rest();

  expect(group.refused).toEqual([]);
  expect(sizesIn(group)).toEqual([segmentBytes]);
  expect(isWhole()).toBe(true);
  expect(group.acknowledged).toBeGreaterThan(before);
  group.expectIdentical();
}

/** A group that was formed with a setting, and has deleted its first segment. */
async function trimmed(): Promise<Group> {
  const group = new Group(1, { ...UNSET, retentionBytes: 2 * SMALL.segmentBytes });
  for (const id of ALL) start(group, id, 10, SMALL);
  await group.run(9_000);
  expect(group.servers.get(3)?.recovered?.log.start.position).toBeGreaterThan(SMALL.segmentBytes);
  return group;
}

describe('a new group', () => {
  test.for<[string, number[], Partial<BrokerConfig>, number]>([
    ['a 32nd of its smallest volume, in whole MiB', [100, 9.74, 20], {}, 311 * MIB],
    ['at least 16 MiB', [0.25, 0.25, 0.25], {}, 16 * MIB],
    ['at most 1 GiB', [100, 200, 300], {}, GIB],
    ['the setting of one replica', [10, 10, 10], { segmentBytes: 512 * MIB }, 512 * MIB],
    ['the same size if its feature level is held', [10, 10, 10], { featureLevelAutoRaise: 'off' }, 320 * MIB],
  ])('takes %s', async ([, volumes, ofFirst, segmentBytes]) => {
    const group = new Group(1, UNSET);
    for (const [at, volumeGib] of volumes.entries()) start(group, at + 1, volumeGib, at === 0 ? ofFirst : {});
    await expectWhole(group, segmentBytes);
  });

  test('with different settings starts, and warns', async () => {
    const group = new Group(1);
    for (const id of ALL) start(group, id, 10, id === 3 ? { segmentBytes: GIB } : {});
    await group.run(3_000);
    for (const id of ALL)
      expect(group.events.get(id)).toEqual(expect.arrayContaining(['formed', 'doubtful configuration']));
  });

  test.for(['kill', 'power', 'stop'] as const)(
    'agrees, wherever a %s interrupts a replica that adopts the size',
    async (death) => {
      const reached = new Set<string>();
      for (let afterMs = 0; !reached.has('running'); afterMs++) {
        const group = new Group(1, UNSET);
        start(group, 3, 20);
        await group.pass(1_000);
        for (const id of [1, 2]) start(group, id, 10);
        const server = group.servers.get(3) ?? expect.unreachable();
        for (let passedMs = 0; passedMs < 5_000 && server.missing.length > 0; passedMs += 0.25) await group.pass(0.25);
        await group.pass(afterMs);
        const hasLog = group.disk(3).paths('/data/commitlog').length > 0;
        reached.add(hasLog ? server.state : `no log, ${server.segmentBytes / MIB} MiB`);

        if (death === 'stop') await Promise.all([server.stop(), group.pass(1_000)]);
        expect(group.events.get(3)).not.toContain('failed');
        group.kill(3, death === 'power' ? 'power' : 'kill');
        start(group, 3, 40);
        await expectWhole(group, 320 * MIB);
        expect(group.events.get(3)).not.toContain('directory set aside');
      }
      expect([...reached]).toEqual(['forming', 'no log, 640 MiB', 'no log, 320 MiB', 'running']);
    },
  );
});

describe('a group keeps its size', () => {
  test('on volumes that have grown', async () => {
    const group = new Group(1, UNSET);
    for (const volumeGib of [10, 500]) {
      for (const id of ALL) start(group, id, volumeGib);
      await expectWhole(group, 320 * MIB);
      for (const id of ALL) group.kill(id);
    }
  });

  test('on an emptied and on an added replica', async () => {
    const group = await trimmed();
    group.empty(3);
    start(group, 3, 1, { featureLevelAutoRaise: 'off' });
    await expectWhole(group, SMALL.segmentBytes);
    start(group, 4, 500, {}, [...ALL, 4]);
    await group.add(4);
    await expectWhole(group, SMALL.segmentBytes);
  });

  test('on a replica whose segments all have damaged headers', async () => {
    const group = await trimmed();
    group.kill(3);
    for (const path of group.disk(3).paths('/data/commitlog')) group.disk(3).damage(path, 16, (bytes) => bytes.fill(7));
    start(group, 3, 10);
    await expectWhole(group, SMALL.segmentBytes);
  });

  test('on a replica of an older release that sets its directory aside', async () => {
    const group = await trimmed();
    group.kill(3);
    await group.decide(3, async (disk) => {
      const { segmentBytes: _unknown, ...meta } = parseMeta(await readText(disk, '/data/meta.json'), '/data');
      await replaceMeta(disk, '/data', meta);
      await disk.remove('/data/raft');
    });
    start(group, 3, 10);
    await expectWhole(group, SMALL.segmentBytes);
    expect(group.events.get(3)).toContain('directory set aside');
  });
});

describe('a setting that differs from the size of the group', () => {
  test('is refused, and the trimmed log is not taken for damaged', async () => {
    const group = await trimmed();
    group.kill(3);
    start(group, 3, 10, { segmentBytes: GIB });
    await group.run(3_000);
    expect(group.refused).toEqual([
      expect.stringContaining('has segments of 256KiB, but the setting segmentBytes is 1GiB'),
    ]);
    expect(group.events.get(3)).toEqual([]);
  });

  test('keeps an empty replica out until it is removed', async () => {
    const group = await trimmed();
    group.empty(3);
    start(group, 3, 10, { segmentBytes: GIB });
    await group.run(3_000);
    expect(group.servers.get(3)?.state).toBe('forming');
    expect(group.events.get(3)).toContain('peer refused');

    group.kill(3);
    start(group, 3, 10);
    await expectWhole(group, SMALL.segmentBytes);
  });
});

test('the warnings go by the size that a replica has adopted', async () => {
  const space = vi.spyOn(NodeDisk.prototype, 'space').mockResolvedValue({ totalBytes: 2 * GIB, freeBytes: 2 * GIB });
  onTestFinished(() => space.mockRestore());
  await using group = await TestGroup.make('warn');
  group.flags = { ...UNSET, retentionBytes: '100MiB' };
  await group.start(1);
  expect(group.lines.join()).not.toMatch(/retentionBytes|volume too small/);

  group.flags = { segmentBytes: '512MiB' };
  await group.start(2, 3);
  await group.ready();
  const logged = group.lines.filter((line) => JSON.parse(line).replica === 1).join();
  expect(logged).toContain(`is less than segmentBytes (${512 * MIB})`);
  expect(logged).toContain('volume too small');
});
