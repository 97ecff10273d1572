/** A replica whose log has many more segments than places for trims. */
import { BLOCK_BYTES } from '../../src/log/layout.ts';
import { produce, stateOf } from './archive-scenarios.ts';
import { ArchiveWorld, SEGMENT_BYTES } from './archived-group.ts';
import { Violation } from './checkers/violation.ts';
import { positionOfSnapshot, snapshotPaths } from './durable-probe.ts';
import { withStateLimits } from './state-limits.ts';

const ONE = ['r1'];
const SEGMENTS = '/data/commitlog';
const LIMITS = { maxTrimPoints: 3 };
const SETTINGS = { retentionBytes: 9 * SEGMENT_BYTES };

/** filesBegin() alone leaves out the files that stay because the snapshot at the new start is lost. */
function filesBegin(world: ArchiveWorld): number {
  const { replica } = world.leader(ONE);
  return Math.min(replica?.filesBegin() ?? 0, replica?.startPosition() ?? 0) - BLOCK_BYTES;
}

const isTrimmed = (world: ArchiveWorld): boolean =>
  filesBegin(world) > 0 && filesBegin(world) === stateOf(world, ONE).startPosition();

/** The replica keeps few snapshots and its files follow the trims, while the archive can restore every time. */
export function longLog(seed: number): Promise<void> {
  return withStateLimits(LIMITS, async () => {
    const world = new ArchiveWorld(seed, SETTINGS);
    await world.form(ONE);
    produce(world, ONE);
    const moments: { readonly timeMs: number; readonly nextOffset: number | undefined }[] = [];
    for (let segment = 1; segment <= 16; segment++) {
      await world.until('a segment is filled', () => stateOf(world, ONE).endPosition > (segment + 0.5) * SEGMENT_BYTES);
      const { logTimeMs: timeMs, topics } = stateOf(world, ONE);
      moments.push({ timeMs, nextOffset: topics.named('orders')?.queues[0]?.nextOffset });
      // Besides the places: the log's start, and the newest state.
      const saved = snapshotPaths(world.machine('r1').disk).length;
      if (saved > LIMITS.maxTrimPoints + 2)
        throw new Violation('unbounded', `${saved} snapshots after ${segment} segments`);
    }
    await world.until('the files follow a trim', () => isTrimmed(world));
    await world.sync(ONE);
    world.kill('r1');
    const history = (await world.surveys())[0]?.history.place.name as string;
    for (const { timeMs, nextOffset } of moments.filter((_, at) => at % 3 === 0)) {
      const copy = [`d${timeMs}`] as const;
      await world.restore(copy[0], world.configOf(copy[0], copy, copy[0]), { timeMs, history });
      await world.form(copy, copy[0]);
      const restored = stateOf(world, [...copy]).topics.named('orders')?.queues[0]?.nextOffset;
      if (restored !== nextOffset)
        throw new Violation('not restorable', `the queue ends at ${restored}, not at ${nextOffset}`);
      world.kill(copy[0]);
    }
  });
}

/** The replica crashes when a trim has deleted only some of its segments. */
export function interruptedTrim(seed: number): Promise<void> {
  return withStateLimits(LIMITS, async () => {
    const world = new ArchiveWorld(seed, SETTINGS);
    await world.form(ONE);
    produce(world, ONE);
    const { disk } = world.machine('r1');
    const oldest = (): number =>
      Math.min(...disk.paths(SEGMENTS).map((path) => Number.parseInt(path.slice(SEGMENTS.length + 1), 10)));
    await world.until('a trim is applied', () => stateOf(world, ONE).startPosition() > 0);
    // A slow disk lets a step of the scenario fall between two deletions.
    disk.faults.latencyMs = 40;
    const hasSnapshot = (): boolean =>
      snapshotPaths(disk).some((path) => positionOfSnapshot(path) === oldest() + BLOCK_BYTES);
    await world.until('the oldest segment has no snapshot', () => oldest() > 0 && !hasSnapshot());
    world.kill('r1');
    disk.faults.latencyMs = 0.3;
    await world.form(ONE);
    await world.until('the files follow the trim', () => isTrimmed(world) && hasSnapshot());
  });
}
