import { beforeAll, expect, test } from 'vitest';
import { planRestore } from '../../../src/archive/restore/plan.ts';
import { type Restored, restoreReplica } from '../../../src/archive/restore/restore.ts';
import { findSource } from '../../../src/archive/restore/source.ts';
import type { BrokerConfig } from '../../../src/config.ts';
import { DiskError } from '../../../src/io/disk.ts';
import type { Io } from '../../../src/io/io.ts';
import { loadMeta, META_FORMAT_VERSION, type Meta } from '../../../src/log/metadata/meta.ts';
import { copyMeta, repairMeta } from '../../../src/log/metadata/meta-copy.ts';
import { produce, stateOf } from '../../sim/archive-scenarios.ts';
import { ArchiveWorld, SEGMENT_BYTES } from '../../sim/archived-group.ts';

const [ORIGINAL, HOST] = [['r1'], 'd1'];
const FULL = /^the disk of \/data is full.*; free space or enlarge the volume, and repeat the command/;
const UNFINISHED = /^\/data has an unfinished restore; repeat `ledgermq archive restore`/;

let world: ArchiveWorld;
let config: BrokerConfig;

beforeAll(async () => {
  world = new ArchiveWorld(9, { retentionBytes: 2 * SEGMENT_BYTES });
  config = world.configOf(HOST, [HOST], 'drill');
  await world.form(ORIGINAL);
  let isOn = true;
  produce(world, ORIGINAL, () => isOn);
  await world.until('the log is trimmed', () => stateOf(world, ORIGINAL).startPosition() > 0);
  isOn = false;
  await world.pass(2_000);
  await world.sync(ORIGINAL);
});

/** The steps with which a replica's start identifies its directory. */
const identify = (): Promise<Meta | null> =>
  world.act(HOST, async ({ disk }) => {
    await repairMeta(disk, config.dataDir, config);
    return await loadMeta(disk, config.dataDir, config);
  });

/** @param beforeOpen is called before each file is opened */
function restore(beforeOpen: (path: string) => void): Promise<Restored> {
  return world.act(HOST, async (io: Io) => {
    const open = io.disk.open.bind(io.disk);
    io.disk.open = async (path, options) => {
      beforeOpen(path);
      return await open(path, options);
    };
    const source = await findSource(world.store.of(io), config, { replaces: false }, io.clock.wallMs());
    const { plan } = await planRestore(source.history, null);
    return await restoreReplica({ io, config, source, plan, isToEnd: true });
  });
}

test('a disk that fills at any step is named, no replica starts from it, and the restore continues', async () => {
  world.empty(HOST);
  let files = 0;
  const { lastIndex } = await restore(() => files++);
  const { nextOffset } = stateOf(world, ORIGINAL).topics.named('orders')?.queues[0] ?? expect.unreachable();
  for (let step = 0; step < files; step++) {
    world.empty(HOST);
    const { faults } = world.machine(HOST).disk;
    let opened = 0;
    const fill = (): void => {
      if (opened++ === step) faults.full = true;
    };
    await expect(restore(fill)).rejects.toThrow(FULL);
    faults.full = false;
    if (step > 0) await expect(identify()).rejects.toThrow(UNFINISHED);
    expect(await world.restore(HOST, config, {})).toMatchObject({ lastIndex });
    await world.form([HOST], 'drill');
    expect(stateOf(world, [HOST]).topics.named('orders')?.queues[0]?.nextOffset).toBe(nextOffset);
    world.kill(HOST);
    for (const name of world.store.contents.objects.keys())
      if (name.startsWith('drill/')) world.store.contents.objects.delete(name);
  }
});

test('a quota that is exceeded only at a sync counts as a full disk', async () => {
  world.empty(HOST);
  const exceed = (path: string): void => {
    if (path.includes('hard-state')) throw new DiskError('EDQUOT', 'fsync', path);
  };
  await expect(restore(exceed)).rejects.toThrow(FULL);
});

test("a former replica's meta.copy identifies neither an unfinished restore nor a finished one", async () => {
  world.empty(HOST);
  const { clusterId, brokerName, replicaId, dataDir } = config;
  const former = {
    formatVersion: META_FORMAT_VERSION,
    clusterId,
    brokerName,
    replicaId,
    incarnation: 'former',
    formedWith: null,
  };
  await world.act(HOST, ({ disk }) => disk.mkdir(dataDir).then(() => copyMeta(disk, dataDir, former)));
  expect(await world.restore(HOST, config, { killAtBytes: 1 })).toBeNull();
  await expect(identify()).rejects.toThrow(UNFINISHED);
  await world.restore(HOST, config, {});
  expect((await identify())?.incarnation).toMatch(/^[0-9a-f]{32}$/);
});
