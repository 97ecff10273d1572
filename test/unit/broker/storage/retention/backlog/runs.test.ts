import { expect, test } from 'vitest';
import type { QueueState } from '../../../../../../src/broker/admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../../../../src/broker/context.ts';
import { WaitingReferences } from '../../../../../../src/broker/sending/delay/waiting-references.ts';
import { MessageReferences } from '../../../../../../src/broker/sending/references/message-references.ts';
import { CopyCosts } from '../../../../../../src/broker/storage/retention/backlog/copy-costs.ts';
import { Reader } from '../../../../../../src/broker/streams/pull/reader.ts';
import { UnitBatch } from '../../../../../../src/log/indexes/consume-queue-types.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { withStateLimits } from '../../../../../sim/state-limits.ts';
import { makeBatch } from '../../../../../tools/support/fake-broker.ts';
import { DAY, SmallDisks } from './small-disks.ts';

const BATCHES = 60;

/** Each batch has its own time, size and tags. The copies of all of them take more than a segment. */
function withImport(): { disks: SmallDisks; queue: QueueState } {
  const disks = new SmallDisks({ segments: 200 });
  disks.place('g', 0);
  for (let n = 0; n < BATCHES; n++) {
    disks.broker.replica.passTime(1_000);
    const tags = Array.from({ length: 1 + (n % 3) }, () => `tag${n}`);
    disks.broker.sent(disks.session, 'jobs', 0, makeBatch({ idLow: 3 * n, tags, bodyBytes: 700 }));
  }
  return { disks, queue: disks.state.topics.named('jobs')?.queues[0] as QueueState };
}

async function copyAgain(disks: SmallDisks): Promise<void> {
  disks.fill(8);
  await disks.check(7);
}

/** [offset, count, log time, tags] of each batch. */
async function batchesOf(queue: QueueState, from = queue.minOffset): Promise<number[][]> {
  const [rows, units] = [[] as number[][], new UnitBatch(7)];
  for (let offset = from; offset < queue.nextOffset;) {
    const length = await queue.readUnits(offset, 7, units);
    for (let i = 0; i < length; i++)
      rows.push([units.baseOffset, units.count, units.logTimeMs, units.tagBloom].map((column) => column[i] as number));
    offset = (units.baseOffset[length - 1] as number) + (units.count[length - 1] as number);
  }
  return rows;
}

test('a backlog of more batches than the state has units is copied, and each keeps its offset, time and tags', () =>
  withStateLimits({ maxRetainedUnits: 10 }, async () => {
    const { disks, queue } = withImport();
    const [batches, bodies] = [await batchesOf(queue), await disks.read()];
    for (let week = 0; week < 2; week++) {
      await copyAgain(disks);
      expect([queue.logMinOffset, await batchesOf(queue), await disks.read()]).toEqual([
        queue.nextOffset,
        batches,
        bodies,
      ]);
      disks.state.retained.runs.clear();
      for (const [offset, , timeMs] of batches) expect(await queue.offsetAtTime(timeMs as number)).toBe(offset);
    }
    disks.expectSameElsewhere();
  }));

test('a batch in a run is found by its reference', async () => {
  const { disks, queue } = withImport();
  await copyAgain(disks);
  const unit = new UnitBatch(1);
  await queue.readUnits(31, 1, unit);
  expect([await queue.copyOf(unit.position[0] as number), await queue.copyOf(1)]).toMatchObject([
    { baseOffset: 31, count: 2 },
    null,
  ]);
});

test('the consumed part of a run is not copied again', async () => {
  const { disks, queue } = withImport();
  await copyAgain(disks);
  const rest = await batchesOf(queue, 32);
  disks.place('g', 32);
  await copyAgain(disks);
  expect([queue.minOffset, await batchesOf(queue), disks.drops]).toEqual([31, rest, []]);
});

test('copies that replace the middle of a run leave both ends readable', async () => {
  const { disks, queue } = withImport();
  await copyAgain(disks);
  const batches = await batchesOf(queue);
  const unit = new UnitBatch(1);
  await queue.readUnits(7, 1, unit);
  const before = queue.retained?.units.length ?? 0;
  queue.retained?.put([await queue.copyOf(unit.position[0] as number)].filter((one) => one !== null));
  expect([queue.retained?.units.length, await batchesOf(queue)]).toEqual([before + 2, batches]);
  for (const [offset, , timeMs] of batches) expect(await queue.offsetAtTime(timeMs as number)).toBe(offset);
});

test('the runs of a backlog stay small beside the quota of an extended retention', async () => {
  const { disks } = withImport();
  disks.run({ type: 'retentionSet', name: 'jobs', retentionMs: DAY, maxBytes: 1_000 });
  await copyAgain(disks);
  expect(disks.state.retained.size).toBe(BATCHES);
});

test('the second copy of dead letters is planned with the size of their reasons', async () => {
  const disks = new SmallDisks({ segments: 200 });
  const [letters, reasonBytes, member] = [8, 500, { group: 'g', member: 'm' }];
  disks.place('g', 0);
  disks.sendJobs(letters);
  await disks.ask(Op.groupJoin, {
    ...member,
    topics: ['jobs'],
    strategy: 'byClients',
    sessionTimeoutMs: 10_000,
    retries: true,
  });
  for (let offset = 0; offset < letters; offset++) {
    const failure = {
      messages: [{ offset, delayLevel: -1, delayMs: 0, attempts: 1 }],
      reason: String(offset).repeat(reasonBytes),
    };
    await disks.ask(Op.sendBack, { ...member, topic: 'jobs', queueId: 0, epoch: 0, maxReconsumeTimes: 16, ...failure });
  }
  await copyAgain(disks);
  disks.fill(2);
  const { state, broker } = disks;
  const queue = state.topics.named('%DLQ%g')?.queues[0] as QueueState;
  const context = {
    state,
    replica: broker.replica,
    scheduler: broker.scheduler,
    limits: {},
  } as unknown as BrokerContext;
  const costs = new CopyCosts(context, new WaitingReferences(context, new Reader(context)));
  const [{ reaches }] = await Promise.all([
    costs.survey(new Map([[queue, 0]]), state.endPosition, { erases: false, unpaidBytes: 0 }),
    disks.settle(),
  ]);
  expect([queue.minOffset, queue.logMinOffset]).toEqual([0, letters]);
  expect(reaches.at(-1)?.copyBytes).toBeGreaterThan((queue.retained?.bytes ?? 0) + letters * reasonBytes);
});

test('a message that is copied again while a reader knows its former copy does not pass for deleted', async () => {
  const { disks, queue } = withImport();
  await copyAgain(disks);
  const context = { state: disks.state, replica: disks.broker.replica, limits: {} } as unknown as BrokerContext;
  const references = new MessageReferences(queue, new Reader(context));
  await references.of(0);
  await copyAgain(disks);
  expect(() => references.of(1)).toThrow(/was moved/);
});

/** 10,000 queues have as many units each. */
const UNITS_OF_TWO_QUEUES = 2 * 26;

test('a backlog that grows in every queue and segment does not use up the units, however often the log is replaced', () =>
  withStateLimits({ maxRetainedUnits: UNITS_OF_TWO_QUEUES }, async () => {
    const disks = new SmallDisks({ segments: 40 });
    disks.place('g', 0);
    for (let segments = 0; segments < 120; segments++) {
      for (const queueId of [0, 1]) disks.sendJobs(1, queueId);
      expect(disks.fill(1)).toBe(true);
      await disks.check();
    }
    const queue = disks.state.topics.named('jobs')?.queues[1] as QueueState;
    expect([(await batchesOf(queue)).map(([offset]) => offset), disks.drops]).toEqual([
      Array.from({ length: 120 }, (_, n) => n),
      [],
    ]);
    disks.expectSameElsewhere();
  }));

test('messages that were copied early are read once, and stay when their segment follows', () =>
  withStateLimits({ maxRetainedUnits: UNITS_OF_TWO_QUEUES }, async () => {
    const disks = new SmallDisks({ segments: 200 });
    disks.place('g', 0);
    disks.sendJobs(3);
    disks.fill(4);
    await disks.check(2);
    disks.sendJobs(125);
    const queue = disks.state.topics.named('jobs')?.queues[0] as QueueState;
    const batches = await batchesOf(queue);
    await disks.check(2);
    expect([queue.logMinOffset, queue.retained?.end, await batchesOf(queue)]).toEqual([3, 8, batches]);
    await copyAgain(disks);
    expect([queue.logMinOffset, await batchesOf(queue), disks.drops]).toEqual([128, batches, []]);
  }));
