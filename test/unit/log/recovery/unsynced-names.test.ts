/**
 * A process was killed between the rename of a new file and the sync of its directory. The next process found the file,
 * because the machine kept running, and relied on it. A later power loss removed the name, and with it the log's first
 * segment, although its data was synced. The same could happen to meta.json, without which the directory is rejected,
 * and to a snapshot that replaced older log.
 */
import { expect, test } from 'vitest';
import { createMeta, loadMeta } from '../../../../src/log/metadata/meta.ts';
import { SnapshotStore } from '../../../../src/log/metadata/snapshot-store.ts';
import { appendDurable, entriesOf, LeapingClock, openLog } from '../../../tools/support/log/support.ts';
import { MemoryDisk } from '../../../tools/support/memory-disk.ts';

const DATA = '/data';
const PLACE = { index: 1, term: 1, position: 4096, logTimeMs: 1, previousChecksum: 1, stateDigest: 1 };
const IDENTITY = { clusterId: 'c', brokerName: 'b', replicaId: 1 };

/** A disk that loses all unsynced directory changes at a crash. */
function worldWithoutLuck() {
  const clock = new LeapingClock();
  const random = { u32: () => 0, unit: () => 0, fill: () => {} };
  return { clock, disk: new MemoryDisk({ clock, random }) };
}
type World = ReturnType<typeof worldWithoutLuck>;

/**
 * Repeats the scenario for each disk operation of `first`: kills it before that operation, runs `second` on the same
 * disk, simulates a power loss, and lets the function that `second` returned check the result.
 * @returns the number of operations
 */
async function killedEverywhere(
  first: (world: World) => Promise<unknown>,
  second: (world: World) => Promise<() => Promise<void>>,
): Promise<number> {
  for (let operations = 0; ; operations++) {
    const world = worldWithoutLuck();
    let begun = 0;
    const killed = new Promise<'killed'>((resolve) => {
      world.disk.fault = () => {
        if (begun++ === operations) {
          world.disk.kill(() => true);
          resolve('killed');
        }
        return null;
      };
    });
    const outcome = await Promise.race([first(world), killed]);
    world.disk.fault = () => null;
    const third = await second(world);
    world.disk.crash(() => false);
    await third();
    if (outcome !== 'killed') return operations;
  }
}

test('what is acknowledged after a start that was killed survives a power loss', async () => {
  const points = await killedEverywhere(
    async (world) => appendDurable(await openLog(world), 1),
    async (world) => {
      const opened = await openLog(world);
      const last = await appendDurable(opened, 2);
      return async () =>
        expect((await entriesOf((await openLog(world)).log)).map(({ index }) => index)).toContain(last);
    },
  );
  expect(points).toBeGreaterThan(8);
});

test('a meta.json and a state that were found are found again after a power loss', async () => {
  const points = await killedEverywhere(
    async ({ disk }) => {
      await createMeta(disk, DATA, IDENTITY, 'i');
      await (await SnapshotStore.open(disk, `${DATA}/snapshot`)).save(PLACE, new Uint8Array(100));
    },
    async ({ disk }) => {
      const meta = await loadMeta(disk, DATA, IDENTITY);
      const states = (await SnapshotStore.open(disk, `${DATA}/snapshot`)).list();
      return async () => {
        if (meta !== null) expect(await loadMeta(disk, DATA, IDENTITY)).toEqual(meta);
        expect((await SnapshotStore.open(disk, `${DATA}/snapshot`)).list()).toEqual(states);
      };
    },
  );
  expect(points).toBeGreaterThan(8);
});
