/**
 * Seen: a leader stopped with LogCorrupt a millisecond after its election, although both other replicas were running.
 *
 * Mechanism: a follower without a log requested the first write groups, one of which was damaged on the leader's disk.
 * A running replica repairs only groups that it knows to be committed, because others may be truncated and replaced. A
 * new leader knows of no committed entry until its own first entry is committed. So nothing was repaired, the read
 * failed eight times, and the replica stopped.
 *
 * Prevented: a read of damaged data that is not known to be committed waits until it is committed or truncated.
 */
import { expect, test } from 'vitest';
import type { SnapshotStore } from '../../../../src/log/metadata/snapshot-store.ts';
import type { PeerLinks, RepairFrameHandlers } from '../../../../src/replica/peers/peer-links.ts';
import { RepairService } from '../../../../src/replica/repair/repair-service.ts';
import { appendDurable, bodyOf, FIRST_SEGMENT, newDisk, openLog } from '../../../tools/support/log/support.ts';

const GROUPS = 5;
const COPIES = { damaged: () => [], list: () => [] } as unknown as SnapshotStore;

async function replica(
  id: number,
  links: Map<number, { repair: RepairFrameHandlers | null }>,
  commitIndex: () => number,
) {
  const world = newDisk(5);
  const { log: written, ...rest } = await openLog(world);
  for (let i = 1; i <= GROUPS; i++) await appendDurable({ log: written, ...rest }, i);
  const place = written.groupAt(2)?.position as number;
  await written.close();
  const { log } = await openLog(world);
  const own: { repair: RepairFrameHandlers | null } & Partial<PeerLinks> = {
    repair: null,
    repairPeers: () => [...links.keys()].filter((peer) => peer !== id),
    sendRepair: (peer, type, head, bytes) => {
      const copies = [head, bytes].map((part) => Uint8Array.from(part ?? []));
      setImmediate(() => links.get(peer)?.repair?.onFrame(id, type, copies[0] as Uint8Array, copies[1] as Uint8Array));
      return true;
    },
  };
  links.set(id, own);
  const failures: unknown[] = [];
  const events: string[] = [];
  const service = new RepairService({
    clock: world.clock,
    others: () => [...links.keys()].filter((peer) => peer !== id),
    bytesPerSecond: 1e12,
    scrub: { bytesPerSecond: 1, passMs: 0 },
    linkUp: async () => own as PeerLinks,
    onEvent: (name) => events.push(name),
    failed: (error) => failures.push(error),
  });
  service.link(own as PeerLinks);
  service.run({ log, snapshots: COPIES, commitIndex, appliedIndex: commitIndex, confirmLeads: (done) => done(true) });
  return { ...world, log, place, service, failures, events };
}

test('a new leader reads damage that it does not know to be committed: the read waits, and is repaired once it is', async () => {
  const links = new Map<number, { repair: RepairFrameHandlers | null }>();
  let committed = 0;
  const leader = await replica(1, links, () => committed);
  const other = await replica(2, links, () => GROUPS);
  const { disk, log, place } = leader;
  disk.poke(FIRST_SEGMENT, place, new Uint8Array(64));
  const seen: Uint8Array[] = [];
  let ended = false;
  const read = log
    .visitCold(2, 2, ({ body }) => seen.push(body.slice()))
    .finally(() => {
      ended = true;
    });
  const from = leader.clock.monotonicMs();
  while (leader.clock.monotonicMs() < from + 5_000) await new Promise(setImmediate);
  expect([ended, leader.failures, leader.events]).toEqual([false, [], []]);
  committed = GROUPS;
  await read;
  expect(seen).toEqual([bodyOf(2).body]);
  expect(leader.events).toEqual(['log damaged', 'log repaired']);
  await Promise.all([leader.service.stop(), other.service.stop()]);
});
