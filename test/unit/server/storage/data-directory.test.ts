import { expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../src/broker/admin/settings/state/feature-level.ts';
import type { BrokerConfig } from '../../../../src/config.ts';
import type { Io } from '../../../../src/io/io.ts';
import { sleep } from '../../../../src/io/waits.ts';
import { loadMeta, replaceMeta } from '../../../../src/log/metadata/meta.ts';
import type { GroupMembership } from '../../../../src/replica/membership/membership.ts';
import { DataDirectory } from '../../../../src/server/storage/data-directory.ts';
import { newDisk } from '../../../tools/support/log/support.ts';

const CONFIG = { dataDir: '/data', clusterId: 'c', brokerName: 'a', replicaId: 1 } as BrokerConfig;
const groupOf = (...voters: number[]) =>
  ({
    voters,
    members: voters.map((replicaId) => ({ replicaId, host: 'h', port: replicaId })),
  }) as unknown as GroupMembership;

type Machine = ReturnType<typeof newDisk>;

const noted = async (io: Machine) => (await loadMeta(io.disk, CONFIG.dataDir, CONFIG))?.othersAsOf;
const votersOf = ({ newestMembershipIndex, meta }: DataDirectory) => [
  newestMembershipIndex,
  meta.others?.map(({ replicaId }) => replicaId),
];

async function started(io: Machine): Promise<DataDirectory> {
  const directory = new DataDirectory(CONFIG, io as unknown as Io, () => undefined);
  await directory.identify();
  return directory;
}

test('voters that changed while the disk was full are known at each start, and reach meta.json when there is space', async () => {
  const io = newDisk();
  const first = await started(io);
  await first.noteOthers(groupOf(1, 2), 5);
  io.disk.capacityBytes = 0;
  await first.noteOthers(groupOf(1, 2, 3, 4), 9);
  // A leader has replaced entry 9.
  await first.noteOthers(groupOf(1, 2, 3), 7);
  await first.close();

  const second = await started(io);
  expect(votersOf(second)).toEqual([7, [2, 3]]);
  await second.close();
  const third = await started(io);
  expect([votersOf(third), await noted(io)]).toEqual([[7, [2, 3]], 5]);

  io.disk.capacityBytes = Number.MAX_SAFE_INTEGER;
  await third.noteOthers(groupOf(1, 2, 3), 7);
  expect(await noted(io)).toBe(7);
});

test('a level that a full disk has refused becomes the format when there is space, and later changes keep it', async () => {
  const io = newDisk();
  const directory = await started(io);
  io.disk.capacityBytes = 0;
  const marked = directory.markLevel(NEWEST_FEATURE_LEVEL);
  await sleep(io.clock, 5_000);
  expect(directory.meta.formatVersion).toBe(1);
  io.disk.capacityBytes = Number.MAX_SAFE_INTEGER;
  expect(await marked).toBe(true);
  await directory.noteOthers(groupOf(1, 2), 5);
  // Now the copy must restore it.
  await io.disk.rename('/data/meta.json', '/data/other');
  expect((await started(io)).meta.formatVersion).toBe(NEWEST_FEATURE_LEVEL);
});

test('the directory of a later release is refused', async () => {
  const io = newDisk();
  await (await started(io)).markLevel(NEWEST_FEATURE_LEVEL + 1);
  await expect(started(io)).rejects.toThrow(
    `has format ${NEWEST_FEATURE_LEVEL + 1}, but this release reads format ${NEWEST_FEATURE_LEVEL};`,
  );
});

test('voters from the time of a full disk do not replace later ones in meta.json', async () => {
  const io = newDisk();
  const first = await started(io);
  io.disk.capacityBytes = 0;
  await first.noteOthers(groupOf(1, 2, 3), 9);
  await first.close();
  io.disk.capacityBytes = Number.MAX_SAFE_INTEGER;
  // As if the process had ended between the writes of meta.json and of its copy.
  await replaceMeta(io.disk, CONFIG.dataDir, { ...first.meta, others: [], othersAsOf: 8 });
  expect(votersOf(await started(io))).toEqual([8, []]);
});

test('without a copy to overwrite, the newest voters that a full disk has refused are noted when there is space again', async () => {
  const io = newDisk();
  const pass = (ms: number) => new Promise<void>((resolve) => io.clock.setTimer(ms, resolve));
  const events: string[] = [];
  const directory = new DataDirectory(CONFIG, io as unknown as Io, (name) => events.push(name));
  await directory.identify();
  await io.disk.remove('/data/meta.copy');
  io.disk.capacityBytes = 0;
  await directory.noteOthers(groupOf(1, 2), 5);
  await directory.noteOthers(groupOf(1, 2, 3), 7);
  await pass(5_000);
  expect(await noted(io)).toBeUndefined();
  io.disk.capacityBytes = Number.MAX_SAFE_INTEGER;
  await pass(2_000);
  await directory.close();

  expect([votersOf(await started(io)), await noted(io)]).toEqual([[7, [2, 3]], 7]);
  expect(events).toEqual(['other voters not noted', 'other voters not noted']);
});
