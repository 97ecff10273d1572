import { expect, test } from 'vitest';
import type { Clock } from '../../../../src/io/clock.ts';
import { LogCorrupt } from '../../../../src/log/errors.ts';
import { BLOCK_BYTES } from '../../../../src/log/layout.ts';
import { SnapshotStore } from '../../../../src/log/metadata/snapshot-store.ts';
import { PeerFrameType } from '../../../../src/protocol/peer-frame.ts';
import type { PeerLinks } from '../../../../src/replica/peers/peer-links.ts';
import {
  decodeAnswer,
  decodeQuestion,
  encodeAnswer,
  encodeQuestion,
  type RepairAnswer,
  RepairKind,
  RepairStatus,
} from '../../../../src/replica/repair/repair-frames.ts';
import { RepairService, type RepairServicePorts } from '../../../../src/replica/repair/repair-service.ts';
import { answerSnapshot } from '../../../../src/replica/repair/snapshot-repair.ts';
import { append, appendDurable, FIRST_SEGMENT, newDisk, openLog } from '../../../tools/support/log/support.ts';

const SECTOR_BYTES = 512;
const GROUPS = 5;
const ENTRIES = 2;

/** The repair service of replica 1 of three. */
function serviceOf(clock: Clock, links: () => PeerLinks, more: Partial<RepairServicePorts>): RepairService {
  const ports = {
    clock,
    others: () => [2, 3],
    bytesPerSecond: 1e12,
    scrub: { bytesPerSecond: 0, passMs: 0 },
    linkUp: async () => links(),
  };
  return new RepairService({ ...ports, onEvent: () => undefined, failed: () => undefined, ...more });
}

/**
 * A running replica whose third group (entries 5 and 6) is damaged. The others have truncated their logs past all of
 * its entries.
 */
async function damaged(appliedIndex: number) {
  const world = newDisk();
  const first = await openLog(world);
  for (let i = 0; i < GROUPS * ENTRIES; i++) {
    append(first.log, i);
    if (i % ENTRIES === ENTRIES - 1) first.log.closeGroup();
  }
  first.log.takeClosed();
  await first.until(GROUPS * ENTRIES);
  await first.log.close();
  const { log } = await openLog(world);
  const position = log.groupAt(5)?.position as number;
  world.disk.poke(FIRST_SEGMENT, position, new Uint8Array(BLOCK_BYTES).fill(0x77));
  const events: string[] = [];
  const service = serviceOf(world.clock, () => links, { onEvent: (name) => events.push(name) });
  const links = {
    repair: null,
    repairPeers: () => [2, 3],
    sendRepair: (to: number, type: PeerFrameType, head: Uint8Array) => {
      if (type !== PeerFrameType.repairQuestion) return true;
      const answer = encodeAnswer({ id: decodeQuestion(head).id, status: RepairStatus.missing, a: 1000, b: 0 });
      world.clock.setTimer(1, () => links.repair?.onFrame(to, PeerFrameType.repairAnswer, answer, new Uint8Array(0)));
      return true;
    },
  } as unknown as PeerLinks;
  service.link(links);
  service.run({
    log,
    snapshots: { list: () => [], damaged: () => [] } as unknown as SnapshotStore,
    commitIndex: () => GROUPS * ENTRIES,
    appliedIndex: () => appliedIndex,
    confirmLeads: (done) => done(false),
  });
  let outcome: unknown = 'waits';
  log
    .visitCold(5, 6, () => undefined)
    .then(
      () => {
        outcome = 'read';
      },
      (error: unknown) => {
        outcome = error;
      },
    );
  for (let second = 0; second < 30 && outcome === 'waits'; second++)
    await new Promise<void>((done) => void world.clock.setTimer(1000, done));
  await service.stop();
  return { outcome, events };
}

test('damage that apply has yet to pass, and that all others have trimmed, is final: no trim will come here', async () => {
  // The second case: the applied index is in the middle of the damaged group.
  for (const appliedIndex of [4, 5]) {
    const { outcome } = await damaged(appliedIndex);
    expect(outcome).toBeInstanceOf(LogCorrupt);
    expect(String(outcome)).toMatch(/no replica has a good copy/);
  }
});

test('damage behind apply that all others have trimmed waits for the trim, which comes here, too', async () => {
  const { outcome, events } = await damaged(6);
  expect(outcome).toBe('waits');
  expect(events).toContain('repair waits for a good copy');
});

/** A replica with a vote floor: the second of its three groups, of two entries each, has lost a sector. */
async function underFloor(ask: (kind: RepairKind, index: number) => RepairAnswer & { readonly bytes?: Uint8Array }) {
  const world = newDisk();
  const first = await openLog(world);
  for (let i = 1; i <= 3; i++) await appendDurable(first, i, 300, 1, 2);
  const [torn, last] = [3, 5].map((index) => first.log.groupAt(index)?.position as number) as [number, number];
  await first.log.close();
  const tornBytes = world.disk.peek(FIRST_SEGMENT, torn, BLOCK_BYTES);
  world.disk.poke(FIRST_SEGMENT, torn + SECTOR_BYTES, new Uint8Array(SECTOR_BYTES));
  const { log } = await openLog(world);
  expect([log.lastIndex, log.recovery.voteFloor]).toEqual([2, 6]);
  const given: [RepairStatus, number, Uint8Array][] = [];
  const links = {
    repair: null,
    repairPeers: () => [2, 3],
    sendRepair: (to: number, type: PeerFrameType, head: Uint8Array, bytes: Uint8Array | null) => {
      if (type === PeerFrameType.repairAnswer)
        given.push([decodeAnswer(head).status, decodeAnswer(head).a, bytes ?? new Uint8Array(0)]);
      else {
        const { id, kind, a } = decodeQuestion(head);
        const answer = ask(kind, a);
        const frame = encodeAnswer({ ...answer, id });
        world.clock.setTimer(1, () =>
          links.repair?.onFrame(to, PeerFrameType.repairAnswer, frame, answer.bytes ?? new Uint8Array(0)),
        );
      }
      return true;
    },
  } as unknown as PeerLinks;
  const failures: unknown[] = [];
  const service = serviceOf(world.clock, () => links, { failed: (error) => failures.push(error) });
  service.link(links);
  service.run({
    log,
    snapshots: { list: () => [], damaged: () => [] } as unknown as SnapshotStore,
    commitIndex: () => 0,
    appliedIndex: () => 0,
    confirmLeads: (done) => done(false),
  });
  let floor = { index: 6, term: 1 };
  const end = { index: 2, term: 1 };
  const lower = (to: typeof floor): void => {
    floor = to;
  };
  const watch = (): void => service.watchFloor({ floor: () => floor, end: () => end, lower });
  const question = async (kind: RepairKind, a: number, b: number) => {
    given.length = 0;
    links.repair?.onFrame(2, PeerFrameType.repairQuestion, encodeQuestion({ id: 1, kind, a, b }), new Uint8Array(0));
    for (let turn = 0; turn < 100 && given.length === 0; turn++)
      await new Promise<void>((done) => void world.clock.setTimer(1, done));
    return given[0];
  };
  const seconds = async (count: number): Promise<void> => {
    for (let i = 0; i < count * 10; i++) await new Promise<void>((done) => void world.clock.setTimer(100, done));
  };
  return {
    service,
    question,
    watch,
    seconds,
    failures,
    tornBytes,
    torn,
    last,
    disk: world.disk,
    floor: () => floor.index,
  };
}

// The other replica may need this group to start while the third one has lost everything.
test('what is whole behind a vote floor is given to a peer', async () => {
  const { service, question, last, disk } = await underFloor(() => ({ id: 0, status: RepairStatus.busy, a: 0, b: 0 }));
  expect(await question(RepairKind.groups, 5, last)).toEqual([
    RepairStatus.ok,
    0,
    disk.peek(FIRST_SEGMENT, last, BLOCK_BYTES),
  ]);
  await service.stop();
});

// If both replicas answered that they don't have it, the last intact copy of an acknowledged entry would be
// overwritten.
test('as long as a peer may have the way to what is whole behind a floor, nobody hears that it is not there', async () => {
  let asked = 0;
  const { service, question, watch, seconds, failures, floor } = await underFloor((kind) => {
    asked++;
    return {
      id: 0,
      status: kind === RepairKind.groups && asked > 20 ? RepairStatus.missing : RepairStatus.busy,
      a: 0,
      b: 0,
    };
  });
  watch();
  await seconds(1);
  expect((await question(RepairKind.floor, 6, 1))?.[0]).toBe(RepairStatus.busy);
  await seconds(10);
  // No replica has it.
  expect((await question(RepairKind.floor, 6, 1))?.slice(0, 2)).toEqual([RepairStatus.missing, 2]);
  expect([failures, floor()]).toEqual([[], 6]);
  await service.stop();
});

test('a replica under a floor starts again beside a peer that has the way to what is whole behind it', async () => {
  let bytes = new Uint8Array(0);
  const { service, watch, seconds, failures, tornBytes } = await underFloor((kind, index) => {
    const has = kind === RepairKind.groups && index === 3 && bytes.length > 0;
    return { id: 0, status: has ? RepairStatus.ok : RepairStatus.busy, a: 0, b: 0, ...(has ? { bytes } : {}) };
  });
  watch();
  await seconds(5);
  expect(failures).toEqual([]);
  bytes = Uint8Array.from(tornBytes);
  // It may lead before, or be repaired itself.
  await seconds(5);
  expect(failures).toEqual([]);
  await seconds(20);
  expect(String(failures[0])).toMatch(/entries are missing before the end of this log/);
  await service.stop();
});

// The error must not end the replica that gets the request, even while it is recovering.
test.each([
  ['cannot be read', 'EIO', RepairStatus.missing],
  ['cannot be opened for want of descriptors', 'EMFILE', RepairStatus.busy],
])('a peer that asks for a state that %s is answered', async (_what, code, status) => {
  const { disk } = newDisk();
  const store = await SnapshotStore.open(disk, '/data/snapshot');
  await store.save(
    { index: 1, term: 1, position: BLOCK_BYTES, logTimeMs: 1, previousChecksum: 1, stateDigest: 1 },
    new Uint8Array(100),
  );
  disk.fault = ({ operation }) => (operation === (code === 'EIO' ? 'read' : 'open') ? code : null);
  expect((await answerSnapshot(store, BLOCK_BYTES, 0)).status).toBe(status);
  expect(store.list()).toHaveLength(code === 'EIO' ? 0 : 1);
});
