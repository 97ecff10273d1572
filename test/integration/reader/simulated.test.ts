import { basename } from 'node:path';
import { expect, test } from 'vitest';
import { REFERENCE_BYTES } from '../../../src/broker/sending/references/state/delivery.ts';
import { type Disk, DiskError } from '../../../src/io/disk.ts';
import { FRAME_BYTES, rowAt } from '../../../src/log/compression/frames.ts';
import { baseOf, COMPRESSED, segmentName } from '../../../src/log/segments/segment.ts';
import { batchChecksum } from '../../../src/protocol/record-batch.ts';
import { ArchiveSource } from '../../../src/reader/archive-source.ts';
import { DirectorySource } from '../../../src/reader/directory-source.ts';
import { inspect } from '../../../src/reader/inspect.ts';
import { LogReplay } from '../../../src/reader/log-replay.ts';
import { Salvage } from '../../../src/reader/salvage.ts';
import type { LogSource } from '../../../src/reader/source.ts';
import type { FoundBatch } from '../../../src/reader/stored-batches.ts';
import { TopicMessages } from '../../../src/reader/topic-messages.ts';
import { surveyTopic } from '../../../src/reader/topic-survey.ts';
import { DATA_DIR } from '../../sim/broker-group.ts';
import { startBroker } from '../../sim/broker-process.ts';
import { queueName } from '../../sim/checkers/violation.ts';
import type { SimDisk } from '../../sim/disk.ts';
import type { GroupLog } from '../../sim/final-log.ts';
import { Prng } from '../../sim/prng.ts';
import { RING, recordsOn } from '../../sim/ring-rot.ts';
import { runSeed } from '../../sim/world.ts';
import { encrypted } from '../../tools/support/archive/archived-log.ts';
import { MemoryStore } from '../../tools/support/memory-store.ts';
import { archiveOf } from '../../tools/support/reader/archive-of.ts';

/** The files of a simulated disk, for reading only. @param flips positions in the log whose bytes are changed */
function readOnly(disk: SimDisk, flips: readonly number[] = []): Disk {
  const list: Disk['list'] = async (directory) => disk.paths(directory).map((path) => path.slice(directory.length + 1));
  const open = async (path: string): Promise<unknown> => {
    if (!disk.exists(path)) throw new DiskError('ENOENT', 'open', path);
    const base = path.includes('/commitlog/') ? Number.parseInt(basename(path), 10) : Number.NaN;
    const offsets = flips.map((flip) => flip - base).filter((offset) => offset >= 0 && offset < config.segmentBytes);
    const inSegment = path.endsWith(COMPRESSED)
      ? offsets.map((offset) => rowAt(Math.floor(offset / FRAME_BYTES)))
      : offsets;
    const changed = path === RING ? copiesOf(disk, flips) : inSegment;
    const read = async (into: Uint8Array, position: number): Promise<number> => {
      const bytes = disk.peek(path, position, Math.max(0, Math.min(into.length, disk.visibleSize(path) - position)));
      into.set(bytes);
      for (const at of changed.map((offset) => offset - position))
        if (at >= 0 && at < bytes.length) into[at] = ~(bytes[at] as number);
      return bytes.length;
    };
    return { read, sizeBytes: async () => disk.visibleSize(path), close: async () => {} };
  };
  return { list, open } as unknown as Disk;
}

/** Offsets of the ring's records that would hide the flips. */
function copiesOf(disk: SimDisk, flips: readonly number[]): number[] {
  const copies = recordsOn(disk).filter(({ position, endPosition }) =>
    flips.some((flip) => position <= flip && flip < endPosition),
  );
  return copies.map(({ offset }) => offset);
}

interface Read {
  readonly queue: string;
  readonly offset: number;
  readonly identity: string;
  readonly fingerprint: number;
  readonly isUncertain: boolean;
  readonly isWaiting: boolean;
  readonly groupPosition: number;
}

async function all(batches: AsyncIterable<FoundBatch>): Promise<Read[]> {
  const found: Read[] = [];
  for await (const { batch, cursor, shift = 0, isUncertain = false, waiting } of batches) {
    const queue = queueName(batch.queue.brokerName, batch.queue.topic, batch.queue.queueId);
    for (let offset = batch.baseOffset; offset < batch.endOffset; offset++) {
      const i = batch.indexAt(offset);
      const message = { identity: batch.messageId(i), fingerprint: batchChecksum(batch.single(i) as Uint8Array, 0) };
      found.push({
        queue,
        offset: offset + shift,
        ...message,
        isUncertain,
        isWaiting: waiting !== undefined,
        groupPosition: cursor[1] as number,
      });
    }
  }
  return found;
}

const placed = ({
  queue,
  offset,
  identity,
  fingerprint,
}: Pick<Read, 'queue' | 'offset' | 'identity' | 'fingerprint'>): string =>
  `${queue}@${offset} ${identity} ${fingerprint}`;

async function expectExport(source: LogSource, log: GroupLog): Promise<void> {
  for (const topic of new Set([...log.keys()].map((queue) => queue.split('/')[1] as string))) {
    const [incarnation] = await surveyTopic(source, topic, {});
    const exported = incarnation === undefined ? [] : await all(new TopicMessages(source, incarnation).read({}));
    for (const [queue, { minOffset, messages }] of [...log].filter(([name]) => name.split('/')[1] === topic)) {
      // The files may have older messages than the queue, and the group has gone on since the pull.
      const same = exported.filter(
        (one) => one.queue === queue && one.offset >= minOffset && one.offset < minOffset + messages.length,
      );
      expect(same.map(placed)).toEqual(messages.map(placed));
    }
  }
}

/** @returns the number of uncertain messages */
async function expectSalvage(disk: SimDisk, intact: LogSource, prng: Prng): Promise<number> {
  const whole = await all((await Salvage.open(intact)).read());
  const groups: { position: number; sizeBytes: number }[] = [];
  for await (const { header } of intact.groups(0, intact.committedPosition)) groups.push(header);
  // The last write has a copy, which hides damage.
  const early = groups.slice(0, Math.ceil(groups.length / 2));
  const hit = [prng.pick(early), prng.pick(groups)];
  const flips = hit.map(({ position, sizeBytes }) => position + prng.between(0, sizeBytes - 1));
  // In a compressed segment, a flip costs its whole frame.
  for (const flip of flips.filter(
    (one) => !disk.exists(`${DATA_DIR}/commitlog/${segmentName(baseOf(one, config.segmentBytes))}`),
  )) {
    const from = baseOf(flip, FRAME_BYTES);
    for await (const { header } of intact.groups(baseOf(flip, config.segmentBytes), from + FRAME_BYTES))
      if (header.position + header.sizeBytes > from) hit.push(header);
  }
  const damaged = await DirectorySource.open(readOnly(disk, flips), DATA_DIR);
  const salvage = await Salvage.open(damaged);
  const found = await all(salvage.read());
  expect(salvage.gaps.length).toBeGreaterThan(0);

  const known = new Set(whole.map(placed));
  expect(found.filter((one) => !one.isUncertain && !one.isWaiting && !known.has(placed(one)))).toEqual([]);
  const identities = new Set(found.map(({ identity }) => identity));
  const isHit = ({ groupPosition }: Read): boolean => hit.some(({ position }) => position === groupPosition);
  // Retained messages are known only from the last state, and their cursors have no position.
  const missing = whole.filter(
    (one) =>
      !identities.has(one.identity) && !isHit(one) && groups.some(({ position }) => position === one.groupPosition),
  );
  expect(missing.length).toBeLessThanOrEqual(salvage.batches.lostMessages);
  // No half message that was rolled back appears, nor any other that the log does not have as a message.
  const committed = new Set(whole.map(({ identity }) => identity));
  expect(found.filter(({ queue, identity }) => queue.includes('/transfers/') && !committed.has(identity))).toEqual([]);
  return found.filter(({ isUncertain }) => isUncertain).length;
}

/** Segments end and are trimmed within seconds. */
const config = { segmentBytes: 320 * 1024, retentionBytes: 1024 * 1024 };
const MAX_SEEDS = 12;

// Seeds are tried until a log has had the feature, so that a change of the simulator's draws does not end the coverage.
test.each([
  ['delay', 'relocated'],
  ['transactions', 'references'],
  ['retries', 'references'],
  ['keeping', 'retained'],
] as const)(
  'after the workload %s under faults, exports equal what readers got, and salvage invents nothing',
  async (workload, feature) => {
    const seen = { references: 0, relocated: 0, retained: 0, uncertain: 0 };
    for (let seed = 1; seed <= MAX_SEEDS && (seen[feature] === 0 || seen.uncertain === 0); seed++) {
      const judgeDisk = async (disk: SimDisk, log: GroupLog): Promise<void> => {
        const source = await DirectorySource.open(readOnly(disk), DATA_DIR);
        expect(await inspect(source)).toMatchObject({ gaps: [], faults: [] });
        await expectExport(source, log);
        // A broker group that got no message may have no snapshot yet, and then nothing to archive or to damage.
        if (source.committedPosition === 0) return;
        await expectExport(await ArchiveSource.open(await archiveOf(source, encrypted(new MemoryStore()))), log);
        seen.uncertain += await expectSalvage(disk, source, new Prng(seed));
        const replay = new LogReplay(source);
        for await (const { units } of replay.groups())
          seen.references += units.filter(({ sizeBytes }) => sizeBytes === REFERENCE_BYTES).length;
        seen.relocated += replay.state.relocated.size;
        seen.retained += replay.state.retained.size;
      };
      await runSeed({ seed, startBroker, workloads: [workload], config, judgeDisk });
    }
    expect(Math.min(seen[feature], seen.uncertain)).toBeGreaterThan(0);
  },
  600_000,
);
