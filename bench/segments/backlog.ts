import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { readU32 } from '../../src/base/bytes.ts';
import { crc32 } from '../../src/base/crc.ts';
import { LedgerClient } from '../../src/index.ts';
import { NodeClock } from '../../src/io/node/clock.ts';
import { NodeDisk } from '../../src/io/node/disk.ts';
import { CommitLog } from '../../src/log/commit-log.ts';
import { encodeBatch } from '../../src/protocol/record-batch-encoder.ts';
import { EntryType } from '../../src/replica/types.ts';
import { jobBody, MIB, QUEUES } from './support.ts';

export const BACKLOG = 'backlog';
const NOOP = new Uint8Array(4);

/** Creates the topic with one message, from which appendBacklog() learns its id. */
export async function beginBacklog(endpoints: string[]): Promise<void> {
  await using client = new LedgerClient({ endpoints });
  await client.admin().createTopic(BACKLOG, { queues: QUEUES });
  await client.producer().send({ topic: BACKLOG, body: jobBody(200) });
}

/**
 * Extends the log of a stopped replica to `segments` closed segments, in seconds where ten jobs a second would take
 * days. As at that rate, each job of 200 bytes takes three write groups: its own, and two no-ops in place of another
 * consumer group's pop and acknowledgement.
 * @returns the number of jobs
 */
export async function appendBacklog(
  dataDir: string,
  segmentBytes: number,
  segments: number,
  compresses: boolean,
): Promise<number> {
  const log = await CommitLog.open({
    disk: new NodeDisk(),
    clock: new NodeClock(),
    directory: join(dataDir, 'commitlog'),
    clusterHash: crc32(Buffer.from('local')),
    segmentBytes,
    holeWriteBytes: 0,
    handlers: { onDurable: () => {}, onPoisoned: () => {} },
  });
  let topicId = 0;
  await log.visitCold(1, log.lastIndex, (entry) => {
    if (entry.type === EntryType.batch) topicId = entry.topicId;
  });
  if (topicId === 0)
    throw new Error(
      `the segments of ${dataDir} have no message: stop the replica cleanly, so that it empties its ring`,
    );
  const appendGroup = (type: EntryType, topic: number, queueId: number, body: Uint8Array): void => {
    log.append(type, topic, queueId, readU32(body, 0), body, log.lastTerm, log.lastLogTimeMs);
    log.closeGroup();
    log.takeClosed();
  };
  const header = { producerId: 0, producerEpoch: 0, firstSequence: 0, idHigh: randomBytes(8) };
  let jobs = 0;
  for (; log.endPosition < segments * segmentBytes + MIB; jobs++) {
    while (log.endPosition - log.durablePosition > 16 * MIB || log.compressor.isBehind) {
      if (log.poisoned !== null || log.diskFull) throw log.poisoned ?? new Error(`the disk of ${dataDir} is full`);
      await sleep(1);
    }
    const { bytes } = encodeBatch([{ body: Buffer.from(jobBody(200)), bornTimeMs: Date.now() }], {
      ...header,
      idLow: jobs,
    });
    appendGroup(EntryType.batch, topicId, jobs % QUEUES, bytes);
    appendGroup(EntryType.noop, 0, 0, NOOP);
    appendGroup(EntryType.noop, 0, 0, NOOP);
    if (compresses) log.compressBefore(log.lastIndex);
  }
  while (log.durableIndex < log.lastIndex && log.poisoned === null) await sleep(1);
  await log.close();
  return jobs;
}
