/**
 * The price of erasing on a quiet cluster: a month in which many reminders wait, and a worker runs the due ones each
 * day. Overdue trims copy all the others. Sizes of the log are scaled with the number of reminders.
 */

import assert from 'node:assert/strict';
import { LedgerClient } from '../../src/client/ledger-client.ts';
import { resolveConfig } from '../../src/config.ts';
import type { Io } from '../../src/io/io.ts';
import { ClockStopwatch } from '../../src/io/node/scheduler.ts';
import { TurnScheduler } from '../../src/io/turn-scheduler.ts';
import { DEFAULT_SEGMENT_BYTES } from '../../src/log/segments/segment.ts';
import { Server } from '../../src/server.ts';
import { Prng } from './prng.ts';
import type { SimProcess } from './process.ts';
import { type ToyWorld, toyWorld } from './toy.ts';
import { insist, sleep } from './workloads/workload.ts';

const ADDRESS = { replicaId: 1, host: 'r1', port: 7460 };
const DAY_MS = 86_400_000;
const DAYS = 30;
const WAKES_PER_DAY = 2;
/** Two checks of retention. */
const WAKE_MS = 6_000;
export const FULL_REMINDERS = 100_000;
const BODY_BYTES = 200;
/** As the manual counts a reminder for the size of the disks. */
const REMINDER_BYTES = BODY_BYTES + 400;
const CALLS = 125;
/** These files hardly shrink with the number of reminders, so a small run counts only its share of them. */
const UNSCALED = /^\/data\/(raft|snapshot)\//;

export interface MonthCosts {
  /** All writes to the disk, as a multiple of the reminders' size. */
  readonly writtenTimes: number;
  /** Processor time of the broker's longest turn. */
  readonly longestTurnMs: number;
}

function processorMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1_000;
}

async function runProgram(
  { scheduler }: ToyWorld,
  application: SimProcess,
  program: (client: LedgerClient, io: Io) => Promise<void>,
): Promise<void> {
  let isDone = false;
  application.start((io) => {
    const client = new LedgerClient({ endpoints: `ws://${ADDRESS.host}:${ADDRESS.port}`, logger: false, io });
    program(client, io).then(
      () => (isDone = true),
      (error: unknown) => scheduler.fail(error),
    );
  });

  for (const endUs = scheduler.nowUs + 600e6; !isDone; await scheduler.run(scheduler.nowUs + 100_000))
    assert.ok(scheduler.nowUs < endUs, 'the program does not end');
  application.kill('kill');
}

/** Each has its own batch and its own time within 400 days. @returns the due times */
async function remind(client: LedgerClient, io: Io, prng: Prng, count: number): Promise<number[]> {
  await insist(io, () => client.admin().createTopic('reminders', { queues: 1 }));
  const queue = client.jobs('reminders');
  const dueMs = Array.from({ length: count }, () => io.clock.wallMs() + prng.between(3_600, 400 * 86_400) * 1_000);

  for (let at = 0; at < count; at += CALLS) {
    const adding = dueMs.slice(at, at + CALLS).map((deliverAt) => {
      const words = Uint32Array.from({ length: BODY_BYTES / 8 }, () => prng.u32());
      return queue.add(Buffer.from(words.buffer).toString('hex'), { deliverAt });
    });
    await Promise.all(adding);
  }
  return dueMs;
}

/** @param count FULL_REMINDERS, divided by a power of two up to 32 */
export async function quietMonth(seed: number, count: number): Promise<MonthCosts> {
  const world = toyWorld(seed);
  const { scheduler } = world;
  const broker = world.process(ADDRESS.host);
  const application = world.process('application');
  const fillScale = count / FULL_REMINDERS;
  scheduler.maxEventsAtOnce += 4 * count;
  broker.disk.capacityBytes = Number.POSITIVE_INFINITY;

  let server!: Server;
  broker.start((io) => {
    const config = resolveConfig({ flags: { ...ADDRESS, replicas: [ADDRESS], dataDir: '/data', logLevel: 'silent' } });
    // Turns are only as long as in production if work pauses by the time that it really takes.
    const timed = { ...io, scheduler: new TurnScheduler(io.clock, new ClockStopwatch()) };
    const options = { fillScale, limits: { retentionCheckMs: WAKE_MS / 2 } };
    server = new Server({ ...config, segmentBytes: fillScale * DEFAULT_SEGMENT_BYTES }, timed, options);
    void server.ended.then((error) => scheduler.fail(error));
    server.start().catch((error: unknown) => scheduler.fail(error));
  });

  let dueMs: number[] = [];
  await runProgram(world, application, async (client, io) => {
    dueMs = await remind(client, io, new Prng(seed), count);
  });
  const state = server.stateMachine ?? assert.fail();

  let writtenBytes = 0;
  broker.disk.onWrite = (path, sizeBytes) => {
    writtenBytes += UNSCALED.test(path) ? fillScale * sizeBytes : sizeBytes;
  };

  let longestTurnMs = 0;
  let lastMs = processorMs();
  scheduler.afterEvent = (owner) => {
    const nowMs = processorMs();
    if (owner === broker) longestTurnMs = Math.max(longestTurnMs, nowMs - lastMs);
    lastMs = nowMs;
  };

  let ran = 0;
  const work = async (client: LedgerClient, io: Io): Promise<void> => {
    const due = dueMs.filter((ms) => ms <= io.clock.wallMs()).length;
    const worker = await insist(io, () => client.jobs('reminders').work(() => void ran++, { concurrency: CALLS }));
    while (ran < due) await sleep(io, 100);
    await worker.close();
  };

  const endPositions: number[] = [];
  for (let day = 0; day < DAYS; day++) {
    endPositions.push(state.endPosition);
    for (let wake = 0; wake < WAKES_PER_DAY; wake++) {
      broker.pause();
      await scheduler.run(scheduler.nowUs + (1_000 * DAY_MS) / WAKES_PER_DAY);
      broker.resume();
      await scheduler.run(scheduler.nowUs + 1_000 * WAKE_MS);
    }
    await runProgram(world, application, work);
    assert.ok(state.startPosition() >= (endPositions.at(-7) ?? 0), `on day ${day}, the log is older than 7 days`);
  }

  assert.deepEqual(world.failures, []);
  return { writtenTimes: writtenBytes / (count * REMINDER_BYTES), longestTurnMs };
}
