import { expect, test } from 'vitest';
import { BrokerStateMachine } from '../../../../src/broker/state/state-machine.ts';
import { sleep } from '../../../../src/io/waits.ts';
import { RING_BYTES } from '../../../../src/log/recovery/ring.ts';
import type { DerivedFiles } from '../../../../src/replica/derived.ts';
import { NOTHING_STORED } from '../../../../src/replica/durable-state.ts';
import { type Recovered, recoverReplica } from '../../../../src/replica/recovery/recover.ts';
import { EntryType } from '../../../../src/replica/types.ts';
import { MemoryIds, MemoryQueues } from '../../../tools/support/fake-stores.ts';
import { bodyOf, entriesOf, newDisk, SMALL_SEGMENT_BYTES } from '../../../tools/support/log/support.ts';

const RAFT = '/data/raft';
const ACKNOWLEDGED = [1, 1, 1, 1, 1];

type World = ReturnType<typeof newDisk>;
type Entry = readonly [type: EntryType, term: number];

const nothing = async (): Promise<void> => undefined;
const NO_FILES: DerivedFiles = {
  covers: () => true,
  truncateFrom: nothing,
  dropUnclaimed: nothing,
  flush: nothing,
  sync: nothing,
  trimBefore: nothing,
  close: nothing,
};

function open({ disk, clock }: World, knowsRing = true): Promise<Recovered> {
  return recoverReplica({
    disk,
    clock,
    directory: '/data',
    clusterId: 'test',
    segmentBytes: SMALL_SEGMENT_BYTES,
    hotTail: { chunkBytes: SMALL_SEGMENT_BYTES, maxChunks: 2 },
    flush: 'sync',
    asyncFlushMs: 50,
    reserveBytes: 0,
    ring: { isAllowed: () => knowsRing, hasPeers: () => true },
    stateMachine: new BrokerStateMachine({ brokerName: 'a', queues: new MemoryQueues(), ids: new MemoryIds() }),
    derived: NO_FILES,
    logHandlers: { onDurable: () => undefined, onPoisoned: () => undefined },
  });
}

async function store({ clock }: World, { log, hardState }: Recovered, entries: readonly Entry[]): Promise<void> {
  for (const [type, term] of entries) {
    const { body, checksum } = bodyOf(log.lastIndex);
    log.append(type, 0, 0, checksum, body, term, 1000);
    log.closeGroup();
    while (log.durableIndex < log.lastIndex) await sleep(clock, 1);
    await hardState.save({ ...(hardState.load() ?? NOTHING_STORED), term, durableEndPosition: log.syncedPosition });
  }
}

/**
 * A replica has crashed with five entries, of which the segment has one. A release that does not see the ring has then
 * stored `entries`.
 */
async function afterOlderRun(seed: number, entries: readonly Entry[]): Promise<World> {
  const world = newDisk(seed);
  const { disk } = world;
  const first = await open(world);
  await store(world, first, [[EntryType.noop, 1]]);
  // Until the space ahead is prepared, writes go to both places.
  await sleep(world.clock, 1000);
  await store(
    world,
    first,
    ACKNOWLEDGED.slice(1).map((term) => [EntryType.batch, term]),
  );
  disk.crash();
  await disk.rename(`${RAFT}/ring`, '/data/unseen');
  const older = await open(world, false);
  expect(older.log.lastIndex).toBe(1);
  await store(world, older, entries);
  await disk.rename('/data/unseen', `${RAFT}/ring`);
  for (const directory of ['/data', RAFT]) await disk.syncDirectory(directory);
  disk.crash();
  expect(disk.peek(`${RAFT}/ring`)).toHaveLength(RING_BYTES);
  return world;
}

const termsOf = async ({ log }: Recovered): Promise<number[]> => (await entriesOf(log)).map(({ term }) => term);
const noops = (...terms: number[]): Entry[] => terms.map((term) => [EntryType.noop, term]);

test.each([
  { name: 'one election', terms: [2] },
  { name: 'more elections than the ring has entries', terms: [2, 3, 4, 5, 6, 7] },
])('the entries in the ring replace the no-ops of $name', async ({ terms }) => {
  const world = await afterOlderRun(1, noops(...terms));
  const recovered = await open(world);
  expect(await termsOf(recovered)).toEqual(ACKNOWLEDGED);
  expect(recovered.log.recovery.voteFloor).toBe(0);
  expect(recovered.hardState.load()?.term).toBe(terms.at(-1));
  expect(await world.disk.list(RAFT)).not.toContain('last-write');
});

test('entries that a later leader has taken from its clients stay', async () => {
  const world = await afterOlderRun(1, [...noops(2), [EntryType.batch, 2], ...noops(3)]);
  expect(await termsOf(await open(world))).toEqual([1, 2, 2]);
});

test('a power loss at each step of the repair loses nothing', async () => {
  let step = 0;
  for (let isCut = true; isCut;) {
    const world = await afterOlderRun(++step, noops(2, 3, 4, 5));
    let left = step;
    isCut = await new Promise<boolean>((resolve, reject) => {
      world.disk.fault = ({ operation }) => {
        if (operation !== 'read' && operation !== 'open' && --left === 0) resolve(true);
        return null;
      };
      open(world).then(() => resolve(false), reject);
    });
    world.disk.fault = () => null;
    world.disk.crash();
    expect(await termsOf(await open(world)), `step ${step}`).toEqual(ACKNOWLEDGED);
  }
  expect(step).toBeGreaterThan(10);
});
