import { expect, test } from 'vitest';
import { BLOCK_BYTES } from '../../../../../src/log/layout.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { BatchFlag } from '../../../../../src/protocol/record-batch.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { DAY, SEGMENT, SmallDisks } from './backlog/small-disks.ts';

const DEFERRALS = [
  { flag: BatchFlag.delayMs, delay: DAY },
  { flag: BatchFlag.delayLevel, delay: 18 },
];

function defer(disks: SmallDisks, firstId: number): void {
  for (const [i, deferral] of DEFERRALS.entries())
    disks.broker.sent(disks.session, 'jobs', 0, makeBatch({ idLow: firstId + i, deferral }));
}

/** The files begin with the second segment, and the state does not know that. */
function loseFirstSegment({ broker: { replica }, state }: SmallDisks): void {
  replica.log.fill(0, 0, SEGMENT);
  replica.startPosition = () => Math.max(SEGMENT, state.startPosition()) + BLOCK_BYTES;
}

async function deliverAll(disks: SmallDisks): Promise<void> {
  disks.broker.replica.passTime(2 * DAY);
  disks.broker.clock.advance(2 * DAY);
  await disks.settle();
}

test('a leader that lacks the start of its log gives up what was there, counts it, and serves the rest', async () => {
  const disks = new SmallDisks();
  const { state, broker } = disks;
  disks.place('g', 0);
  disks.sendJobs(2);
  defer(disks, 10);
  broker.sent(disks.session, 'jobs', 0, makeBatch({ half: 'producers', producerId: 7 }));
  disks.fill(2);
  disks.sendJobs(1);
  defer(disks, 20);
  loseFirstSegment(disks);
  await disks.check();
  expect([disks.deletedSegments, disks.drops, await disks.read()]).toEqual([1, ['g jobs 2 disk'], [2]]);
  expect(broker.lastEvents.get('start of the log given up')).toEqual({
    position: SEGMENT,
    delayed: 2,
    transactions: 1,
  });
  expect([state.timers.wheel.pending, state.timers.levels.pending(18), state.transactions.halfMessages.size]).toEqual([
    1, 1, 0,
  ]);
  await deliverAll(disks);
  expect([(await disks.read()).toSorted((a, b) => a - b), state.hasPendingBefore(state.endPosition)]).toEqual([
    [2, 20, 21],
    false,
  ]);
});

test('a waiting retry whose message was in the lost part does not hold up the timers behind it', async () => {
  const disks = new SmallDisks();
  disks.sendJobs(1);
  disks.fill(2);
  const messages = [{ offset: 0, attempts: 1, delayLevel: 0, delayMs: DAY / 2 }];
  const { queues } = disks.broker.join(disks.session, 'g', 'm', ['jobs']);
  const owner = { group: 'g', member: 'm', epoch: queues[0]?.epoch ?? 0 };
  await disks.ask(Op.sendBack, { ...owner, topic: 'jobs', queueId: 0, maxReconsumeTimes: 9, messages });
  expect(disks.state.timers.wheel.pending).toBe(1);
  defer(disks, 20);
  loseFirstSegment(disks);
  await disks.check();
  await deliverAll(disks);
  expect([(await disks.read()).toSorted((a, b) => a - b), disks.state.timers.droppedMessages]).toEqual([[20, 21], 1]);
  expect(disks.state.hasPendingBefore(disks.state.endPosition)).toBe(false);
});

test('the lost part of an extended retention counts as a drop', async () => {
  const disks = new SmallDisks();
  disks.run({ type: 'retentionSet', name: 'jobs', retentionMs: 30 * DAY, maxBytes: SEGMENT });
  disks.sendJobs(2);
  disks.fill(2);
  loseFirstSegment(disks);
  await disks.check();
  expect([disks.deletedSegments, disks.drops]).toEqual([1, ['%RETENTION% jobs 2 disk']]);
});
