/**
 * Seen: each of three replicas had a different damaged write group near the end of its log. Every group was intact on
 * two replicas, but no leader lasted.
 *
 * Mechanism: if a group that may belong to the last write lacks sectors, the log ends before it, and the replica gets a
 * vote floor: it votes for no shorter log than its own was. Intact groups after the damage were hidden from other
 * replicas and zeroed at a leader's first append, although they could be the last good copy of data that the leader had
 * lost. With two such replicas, the third could not be repaired.
 *
 * Prevented: a starting replica first asks the others. A group that matches the intact groups after the damage is the
 * missing one, and restores the log. Only if no replica provides it in time does the log end before the damage.
 */
import { expect, test } from 'vitest';
import { answerGroups, LogRepair, type RepairView } from '../../../../src/replica/repair/repair.ts';
import {
  appendDurable,
  bodyOf,
  entriesOf,
  FIRST_SEGMENT,
  newDisk,
  openLog,
} from '../../../tools/support/log/support.ts';

const GROUPS = 9;
const TORN = 4;

/** @param forkedFrom first group whose content differs from the other replicas */
async function written(forkedFrom = GROUPS + 1) {
  const world = newDisk(5);
  const opened = await openLog(world);
  for (let i = 1; i <= GROUPS; i++) await appendDurable(opened, i < forkedFrom ? i : 1000 + i);
  const place = opened.log.groupAt(TORN)?.position as number;
  return { ...world, opened, place };
}

/** Starts a replica whose group TORN has lost a sector, with one peer or none. */
async function start(peer: Awaited<ReturnType<typeof written>> | null) {
  const own = await written();
  own.disk.crash();
  own.disk.poke(FIRST_SEGMENT, own.place, new Uint8Array(512));
  const before = own.disk.peek(FIRST_SEGMENT);
  const events: string[] = [];
  const askedMs: number[] = [];
  const peerView = (): RepairView => ({
    verifier: (peer as NonNullable<typeof peer>).opened.log.verifier,
    committedIndex: () => 0,
    lastIndex: () => GROUPS,
    givenIndex: () => GROUPS,
    isNeeded: () => false,
  });
  const repair = new LogRepair({
    clock: own.clock,
    peers: {
      reachable: peer === null ? [] : [2],
      ask: async (_peer, _kind, a, b) => {
        askedMs.push(own.clock.monotonicMs());
        const answer = await answerGroups(peerView(), a, b, () => undefined);
        return {
          id: 1,
          status: answer.status,
          a: answer.a ?? 0,
          b: answer.b ?? 0,
          bytes: answer.bytes ?? new Uint8Array(0),
        };
      },
    },
    others: () => [2],
    bytesPerSecond: 1e12,
    onEvent: (name) => events.push(name),
  });
  const { log } = await openLog(own, {
    bridge: ({ verifier, from }, laterIndex) =>
      repair.bridge(
        { verifier, committedIndex: () => 0, lastIndex: () => laterIndex, givenIndex: () => 0, isNeeded: () => true },
        from,
        2_000,
      ),
  });
  return { ...own, log, before, events };
}

test('what looks like a torn last write is repaired by a replica that has what leads to the groups behind it', async () => {
  const { log, events } = await start(await written());
  expect(log.recovery).toMatchObject({ voteFloor: 0, tornBytes: 0 });
  expect(log.lastIndex).toBe(GROUPS);
  expect((await entriesOf(log)).map(({ body }) => body)).toEqual(
    Array.from({ length: GROUPS }, (_, i) => bodyOf(i + 1).body),
  );
  expect(events).toEqual(['log repaired']);
});

test('nobody has it, or another group in its place: a floor as before, and nothing is changed', async () => {
  for (const peer of [null, await written(TORN), await written(TORN - 1)]) {
    const { log, before, disk, events } = await start(peer);
    expect(log.recovery.voteFloor).toBe(GROUPS);
    expect(log.lastIndex).toBe(TORN - 1);
    expect(disk.peek(FIRST_SEGMENT)).toEqual(before);
    expect(events).toEqual([]);
  }
});
