import { expect, test } from 'vitest';
import { DiskError } from '../../../src/io/disk.ts';
import { startBroker } from '../../sim/broker-process.ts';
import { patch } from '../../sim/canaries/canary.ts';
import { SimDisk } from '../../sim/disk.ts';
import type { Inode } from '../../sim/disk-image.ts';
import type { FaultKind } from '../../sim/fault-plan.ts';
import { Prng } from '../../sim/prng.ts';
import { trySeed } from '../../sim/run-seeds.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

const SEEDS = 3;
const MAX_SEEDS = 20;
const MIN_TEARS = 10;
const FAULTS: readonly FaultKind[][] = [[], ['powerLoss'], ['lostEnd'], ['rot'], ['transfer', 'isolate'], ['diskFull']];
const TEARS_PER_SEED = 6;

/**
 * Random crashes seldom hit a write in flight. Here some writes into reused files are torn, and the replica ends
 * because of it.
 */
function tearReusedWrites(prng: Prng, count: { tears: number }): () => void {
  let left = TEARS_PER_SEED;
  return patch(
    SimDisk.prototype,
    'write',
    (original) =>
      function (
        this: SimDisk,
        owner: never,
        path: string,
        inode: Inode,
        bytes: Uint8Array,
        position: number,
        durable: boolean,
      ) {
        const isReused = this.exists(path.replace('/commitlog/', '/raft/reused-')) && path.includes('/commitlog/');
        if (!isReused || left === 0 || !prng.chance(0.2))
          return original.call(this, owner, path, inode, bytes, position, durable);
        left--;
        count.tears++;
        inode.tear(bytes, position, prng);
        return Promise.reject(new DiskError('EIO', 'write', path));
      },
  );
}

async function runTorn(seed: number, count: { tears: number }): Promise<void> {
  const undo = tearReusedWrites(new Prng(seed), count);
  const { failure } = await trySeed(seed, startBroker, undefined, FAULTS[seed % FAULTS.length], ['reuse']).finally(
    undo,
  );
  expect(failure).toBeNull();
}

test.each(seedsOr([]))('all checks hold with torn writes, seed %i', (seed) => runTorn(seed, { tears: 0 }));

test(
  'all checks hold when writes into reused files are torn',
  async ({ annotate }) => {
    const count = { tears: 0 };
    // Not every seed lives long enough to reach a reused file.
    let seed = 1;
    for (; seed <= SEEDS || (count.tears < MIN_TEARS && seed <= MAX_SEEDS); seed++) await runTorn(seed, count);
    await annotate(`${count.tears} torn writes in ${seed - 1} seeds`);
    expect(count.tears).toBeGreaterThanOrEqual(MIN_TEARS);
  },
  MAX_SEEDS * 30_000,
);
