import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { sleep } from '../../../../src/io/waits.ts';
import { answerGroups, LogRepair, type RepairView } from '../../../../src/replica/repair/repair.ts';
import { RepairKind, RepairStatus } from '../../../../src/replica/repair/repair-frames.ts';
import type { OwnAnswer } from '../../../../src/replica/repair/repair-peers.ts';
import { Scrub } from '../../../../src/replica/repair/scrub.ts';
import { answerHash, SliceComparer } from '../../../../src/replica/repair/slice-comparer.ts';
import { appendDurable, DIRECTORY, newDisk, openLog, SMALL_SEGMENT_BYTES } from '../../../tools/support/log/support.ts';
import { MemoryDisk } from '../../../tools/support/memory-disk.ts';

const GROUPS = 20;
const BODY_BYTES = 500_000;

/** @param forkedFrom from this group on, the log is intact but differs from that of the others; 0 = no difference */
async function replica(forkedFrom = 0, lastBodyBytes = BODY_BYTES, world = newDisk(5)) {
  const opened = await openLog(world);
  for (let i = 1; i <= GROUPS; i++)
    await appendDurable(
      opened,
      forkedFrom > 0 && i >= forkedFrom ? 1000 + i : i,
      i === GROUPS ? lastBodyBytes : BODY_BYTES,
    );
  const { log } = opened;
  const view: RepairView = {
    verifier: log.verifier,
    committedIndex: () => log.durableIndex,
    lastIndex: () => log.durableIndex,
    givenIndex: () => log.durableIndex,
    isNeeded: () => false,
  };
  return { ...world, opened, log, view };
}
type TestReplica = Awaited<ReturnType<typeof replica>>;

function scrubOf(own: TestReplica, peer: TestReplica, passMs = 0) {
  const events: [string, Record<string, string | number>][] = [];
  const onEvent = (name: string, fields: Record<string, string | number>): void => void events.push([name, fields]);
  const peers = {
    reachable: [2],
    ask: async (_peer: number, kind: RepairKind, a: number, b: number) => {
      const answer: OwnAnswer =
        kind === RepairKind.hash
          ? await answerHash(peer.log, a, b, GROUPS)
          : await answerGroups(peer.view, a, b, () => undefined);
      return {
        id: 1,
        status: answer.status,
        a: answer.a ?? 0,
        b: answer.b ?? 0,
        bytes: answer.bytes ?? new Uint8Array(0),
      };
    },
  };
  const repair = new LogRepair({ clock: own.clock, peers, others: () => [2], bytesPerSecond: 1e12, onEvent });
  const comparer = new SliceComparer({ log: own.log, peers, onEvent });
  let passed = (): void => undefined;
  const pass = new Promise<void>((resolve) => {
    passed = resolve;
  });
  const failures: unknown[] = [];
  const scrub = new Scrub({
    clock: own.clock,
    log: own.log,
    bytesPerSecond: 1024 * 1024,
    passMs,
    comparer,
    lastIndex: () => own.log.durableIndex,
    repair: (cursor) => repair.repairRange(own.view, cursor, cursor.endPosition),
    passed: async () => passed(),
    idle: async () => undefined,
    failed: (error) => failures.push(error),
  });
  return { scrub, comparer, repair, pass, events, failures };
}

/** Flips a bit in the file of a group. */
function rot({ log, disk }: TestReplica, index: number): void {
  const place = log.groupAt(index)?.position as number;
  const path = `${DIRECTORY}/${String(place - (place % SMALL_SEGMENT_BYTES)).padStart(20, '0')}`;
  const at = (place % SMALL_SEGMENT_BYTES) + 70_000;
  disk.poke(path, at, Uint8Array.of((disk.peek(path, at, 1)[0] as number) ^ 1));
}

describe('the pace of the scrub', () => {
  const PASS_MS = 3_600_000;

  /** Starts the scrub when this share of a pass has gone by on the wall clock. */
  async function startedAt(share: number, passMs = PASS_MS) {
    const own = await replica();
    // One clock, or the scrub's time would pass while the peer reads its disk.
    const peer = await replica(0, BODY_BYTES, { ...own, disk: new MemoryDisk(own) });
    await sleep(own.clock, (1 + share) * passMs - (own.clock.wallMs() % passMs));
    const parts = scrubOf(own, peer, passMs);
    parts.scrub.start();
    onTestFinished(() => parts.scrub.stop());
    return { ...parts, own, peer };
  }

  test('the log is read once in each period, evenly', async () => {
    const { own, scrub } = await startedAt(0);
    const sizeBytes = own.log.durablePosition;
    await sleep(own.clock, PASS_MS / 2);
    expect(scrub.bytes / sizeBytes).toBeGreaterThan(0.4);
    expect(scrub.bytes / sizeBytes).toBeLessThan(0.8);
    expect(scrub).toMatchObject({ passes: 0, passAgeMs: PASS_MS / 2 });
    await sleep(own.clock, 3 * PASS_MS);
    expect(scrub.passes).toBe(3);
    expect(scrub.bytes / sizeBytes).toBeLessThan(4);
    expect(scrub.passAgeMs).toBeLessThan(PASS_MS);
  });

  test('a start late in the period continues late in the log, and that pass does not count as whole', async () => {
    const { own, scrub, repair } = await startedAt(0.75);
    for (const index of [2, GROUPS]) rot(own, index);
    await sleep(own.clock, 0.3 * PASS_MS);
    expect(repair.found[0]).toMatchObject({ index: GROUPS });
    expect(scrub.passes).toBe(0);
    await sleep(own.clock, 1.2 * PASS_MS);
    expect(repair.found).toMatchObject([{ index: GROUPS }, { index: 2 }]);
    expect(scrub.passes).toBe(1);
  });

  test('a segment is verified soon after it is closed', async () => {
    const { own, peer, repair } = await startedAt(0);
    await sleep(own.clock, 10_000);
    const more = Math.ceil(SMALL_SEGMENT_BYTES / BODY_BYTES) + 1;
    for (let i = GROUPS + 1; i <= GROUPS + more; i++) {
      for (const { opened } of [peer, own]) await appendDurable(opened, i, BODY_BYTES);
      if (i === GROUPS + 1) rot(own, i);
    }
    await sleep(own.clock, 60_000);
    expect(repair.found).toMatchObject([{ index: GROUPS + 1 }]);
    expect(repair.counts.repairs).toBe(1);
  });

  /** Appends small groups until the log ends so many segments behind the start of the one in which it ends now. */
  async function grow(replicas: TestReplica[], segments: number): Promise<void> {
    for (const { opened, log } of replicas) {
      const end = (Math.floor(log.endPosition / SMALL_SEGMENT_BYTES) + segments) * SMALL_SEGMENT_BYTES;
      while (log.endPosition < end) await appendDurable(opened, log.lastIndex, 1000);
    }
  }

  test('a closed segment is verified slowly after its compression, and at the full rate once the next one is half full', async () => {
    const { own, peer, scrub } = await startedAt(0);
    await grow([peer, own], 1.1);
    await sleep(own.clock, 60_000);
    const bytesIn = async (ms: number): Promise<number> => {
      const before = scrub.bytes;
      await sleep(own.clock, ms);
      return scrub.bytes - before;
    };
    const compressor = vi.spyOn(own.log.compressor, 'isWaiting').mockReturnValue(true);
    await grow([peer, own], 1.1);
    expect(await bytesIn(20_000)).toBeLessThan(SMALL_SEGMENT_BYTES / 8);

    compressor.mockReturnValue(false);
    while ((await bytesIn(10)) === 0);
    expect(await bytesIn(4_000)).toBeLessThan(1.5 * 2 ** 20);

    compressor.mockReturnValue(true);
    await grow([peer, own], 1.5);
    expect(await bytesIn(3_000)).toBeGreaterThan(1.5 * 2 ** 20);
  });

  test('the pauses of that slow walk do not delay a pass', async () => {
    const passMs = 40_000;
    const { own, peer, scrub } = await startedAt(0, passMs);
    await sleep(own.clock, 2 * passMs);
    await grow([peer, own], 1.1);
    const { passes } = scrub;
    while (scrub.passes === passes) await sleep(own.clock, 10);
    await grow([peer, own], 1.1);
    const startMs = own.clock.monotonicMs();
    while (scrub.passes === passes + 1) await sleep(own.clock, 10);
    // Passes are 5 s apart.
    expect(own.clock.monotonicMs() - startMs).toBeLessThan(passMs + 5_000);
  });
});

describe('scrub', () => {
  test('bits that rot where nobody reads are found and repaired, at the rate that was set', async () => {
    const [own, peer] = await Promise.all([replica(), replica()]);
    const place = own.log.groupAt(7)?.position as number;
    const path = `${DIRECTORY}/${String(place - (place % SMALL_SEGMENT_BYTES)).padStart(20, '0')}`;
    const at = (place % SMALL_SEGMENT_BYTES) + 70_000;
    const before = own.disk.peek(path, at, 1).slice();
    own.disk.poke(path, at, Uint8Array.of((before[0] as number) ^ 1));
    const { scrub, comparer, repair, pass, events, failures } = scrubOf(own, peer);
    const startedMs = own.clock.monotonicMs();
    scrub.start();
    await pass;
    await scrub.stop();
    expect(failures).toEqual([]);
    expect(own.disk.peek(path, at, 1)).toEqual(before);
    expect(repair.counts).toMatchObject({ damages: 1, repairs: 1 });
    expect(repair.found).toMatchObject([{ index: 7, position: place, fault: 'bodyChecksum' }]);
    expect(events.map(([name]) => name)).toEqual(['log damaged', 'log repaired']);
    expect(comparer).toMatchObject({ differences: 0 });
    expect(comparer.compared).toBeGreaterThan(0);
    // 10 MB at 1 MiB/s, less the part that the repair itself has read.
    expect(own.clock.monotonicMs() - startedMs).toBeGreaterThan(5_000);
  });

  test('a step verifies 1 MiB at most, or one larger group', async () => {
    const [own, peer] = await Promise.all([replica(0, 1_500_000), replica(0, 1_500_000)]);
    const { scrub, pass, events } = scrubOf(own, peer);
    const steps: number[] = [];
    const { verifier } = own.log;
    const readRun = verifier.readRun.bind(verifier);
    verifier.readRun = async (...given) => {
      const run = await readRun(...given);
      if (typeof run !== 'string') steps.push(run.bytes.length);
      return run;
    };
    scrub.start();
    await pass;
    await scrub.stop();
    expect(events).toEqual([]);
    expect(steps.at(-1)).toBe(own.log.groupAt(GROUPS)?.sizeBytes);
    expect(Math.max(...steps.slice(0, -1))).toBeLessThanOrEqual(1024 * 1024);
  });

  test('logs that differ although each is whole: the first group that differs is named', async () => {
    const [own, peer] = await Promise.all([replica(), replica(13)]);
    const { scrub, comparer, pass, events, failures } = scrubOf(own, peer);
    scrub.start();
    await pass;
    await scrub.stop();
    expect(failures).toEqual([]);
    expect(comparer.differences).toBe(1);
    expect(events).toEqual([['logs differ', { peer: 2, index: 13, position: own.log.groupAt(13)?.position }]]);
  });

  test('a peer hashes only what it has whole and committed', async () => {
    const own = await replica();
    const whole = await own.log.hashRange(1, GROUPS);
    expect(await answerHash(own.log, 1, GROUPS, GROUPS)).toMatchObject({
      status: RepairStatus.ok,
      a: whole.crc,
      b: whole.sizeBytes,
    });
    expect(await answerHash(own.log, 1, GROUPS, GROUPS - 1)).toMatchObject({ status: RepairStatus.missing });
    expect(await answerHash(own.log, 5, 4, GROUPS)).toMatchObject({ status: RepairStatus.missing });
  });
});
