import { describe, expect, test, vi } from 'vitest';
import { joinCommand } from '../../../../../src/broker/streams/groups/group-join.ts';
import { BLOCK_BYTES } from '../../../../../src/log/layout.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { delayed } from '../../../../tools/support/broker/timer-harness.ts';
import { DAY, SEGMENT } from '../../storage/retention/backlog/small-disks.ts';
import { FailingStream, JOIN } from './failing-stream.ts';

const HOUR = DAY / 24;
/** 10 s */
const SOON = [{ delayLevel: 3 }, { delayMs: 10_000 }];
/** 2 h; neighbours with the same delay share a timer. */
const LATER = [{ delayLevel: 18 }, { delayLevel: 18 }, { delayMs: 2 * HOUR }, { delayMs: 2 * HOUR }];

/** The next read from the files waits. @returns lets it go on */
function stallRead({ broker: { replica } }: FailingStream): () => void {
  const { promise, resolve } = Promise.withResolvers<void>();
  vi.spyOn(replica, 'readCold').mockImplementationOnce((...read) => promise.then(() => replica.readCold(...read)));
  return resolve;
}

describe('the waiting retries of a stream', () => {
  test('are counted by topic, without delayed sends and dead letters, and enter the lag when they are due', async () => {
    const stream = new FailingStream();
    await stream.fail([...SOON, ...LATER]);
    await stream.fail([{ delayMs: 10_000 }, { delayLevel: -1 }], 'clicks');
    stream.broker.sent(stream.session, 'jobs', 0, delayed({ delayMs: DAY }));
    expect([await stream.retrying(), await stream.retrying('jobs'), await stream.retrying('clicks')]).toEqual([
      7, 6, 1,
    ]);
    expect((await stream.ask(Op.groupList, {})).groups).toMatchObject([{ lag: 0, retrying: 7 }]);

    await stream.pass(10_000);
    expect((await stream.ask(Op.groupList, {})).groups).toMatchObject([{ lag: 3, retrying: 4 }]);
    expect(await stream.ask(Op.groupDescribe, { group: 'g' })).toMatchObject({ retrying: 4 });
    expect(await stream.ask(Op.jobCount, { group: 'g', topic: 'jobs' })).toMatchObject({
      retrying: 6,
      delayed: 1,
      isComplete: true,
    });
    expect(await stream.ask(Op.jobCount, { group: 'g', topic: 'clicks' })).toMatchObject({ retrying: 1 });

    await stream.pass(2 * HOUR);
    expect(await stream.retrying()).toBeUndefined();
  });

  test('keep their count through trims and restarts', async () => {
    const stream = new FailingStream();
    stream.run({ type: 'delayLevelsSet', delaysMs: [1_000, 5_000, 10_000, 20 * DAY] });
    await stream.fail([...SOON, { delayLevel: 4 }, { delayLevel: 4 }, { delayMs: 20 * DAY }, { delayMs: 20 * DAY }]);
    await stream.pass(10_000);
    stream.fill(4);
    await stream.check(7);
    expect(stream.deletedSegments).toBeGreaterThan(0);
    expect(await stream.retrying('jobs')).toBe(4);

    await stream.restart();
    expect(await stream.retrying('jobs')).toBe(4);
    await stream.pass(13 * DAY);
    expect(await stream.retrying()).toBeUndefined();
  });

  test('are unknown during a slow recount, and exact after it although some came and went meanwhile', async () => {
    const stream = new FailingStream();
    await stream.fail([...SOON, ...LATER]);
    await stream.restart();
    const goOn = stallRead(stream);
    const asked = stream.broker.request(stream.session, Op.groupLag, { group: 'g', topic: '' });
    await stream.settle();
    await stream.pass(10_000);
    expect(stream.session.answers.get(asked)).toMatchObject({ retrying: null });
    expect(await stream.pop()).toBe('NOT_READY');
    expect(stream.state.timers.deliveredMessages).toBe(2);
    await stream.fail(LATER);

    goOn();
    expect(await stream.retrying()).toBe(8);
  });

  test('are counted again when some were lost with the start of the log', async () => {
    const stream = new FailingStream();
    await stream.fail(LATER);
    stream.fill(2);
    await stream.fail([{ delayMs: DAY }, { delayLevel: 18 }]);
    stream.broker.replica.startPosition = () => Math.max(SEGMENT, stream.state.startPosition()) + BLOCK_BYTES;
    await stream.check();
    expect([stream.deletedSegments, await stream.retrying()]).toEqual([1, 2]);
  });

  test('do not count for a new group of the same name', async () => {
    const stream = new FailingStream();
    await stream.fail(SOON);
    await stream.ask(Op.groupDelete, { group: 'g', deadLetters: true });
    await stream.fail(LATER);
    expect(await stream.retrying()).toBe(4);
    await stream.pass(10_000);
    expect(await stream.retrying()).toBe(4);
  });

  test('keep an idle group from expiring, also at a level beyond the last one', async () => {
    const stream = new FailingStream();
    stream.run({ type: 'setSetting', name: 'groupIdleMs', value: HOUR });
    stream.run({ type: 'setSetting', name: 'groupIdleIsSet', value: 1 });
    stream.place('idle', 0, 2);
    await stream.fail([{ delayLevel: 19 }]);
    await stream.pass(1.5 * HOUR);
    await stream.pass(1_000);
    expect([...stream.state.groups.names()]).toEqual(['g']);
  });
});

describe('workers', () => {
  async function finishJob(stream: FailingStream): Promise<void> {
    stream.sendJobs(1);
    const { checkpoint } = await stream.pop();
    await stream.ask(Op.popAck, { group: 'g', topic: 'jobs', receipts: [{ queueId: 0, checkpoint, offset: 0 }] });
  }

  test('are refused while a retry waits or is due', async () => {
    const stream = new FailingStream();
    await stream.fail(SOON);
    expect(await stream.pop()).toBe('GROUP_MODE_CONFLICT');
    await stream.pass(10_000);
    expect([await stream.retrying(), await stream.pop()]).toEqual([undefined, 'GROUP_MODE_CONFLICT']);
    stream.place('g', 2, stream.state.topics.named('%RETRY%g')?.id);
    expect(await stream.pop()).toMatchObject({ checkpoint: 0 });
  });

  test('that come back to their group wait for the retries of the stream in between', async () => {
    const stream = new FailingStream();
    await finishJob(stream);
    await stream.fail(SOON);
    expect(await stream.pop()).toBe('GROUP_MODE_CONFLICT');
    stream.expectSameElsewhere();
  });

  test('leave their retries to a stream, which is refused until they are due', async () => {
    const stream = new FailingStream();
    stream.sendJobs(1);
    const { checkpoint } = await stream.pop();
    await stream.ask(Op.popChange, {
      group: 'g',
      topic: 'jobs',
      queueId: 0,
      checkpoint,
      offset: 0,
      invisibleMs: 60_000,
      state: 'failed',
    });
    expect(await stream.ask(Op.groupJoin, JOIN)).toBe('GROUP_MODE_CONFLICT');
    await stream.pass(60_000);
    const { queues } = await stream.ask(Op.groupJoin, JOIN);
    expect(queues).toContainEqual(expect.objectContaining({ topic: 'jobs', queueId: 0, committedOffset: 0 }));
  });
});

describe.each([
  ['our client', {}],
  ["RocketMQ's client", { address: '10.0.0.1:5000' }],
])('a broadcasting member of %s', (_, client) => {
  const BROADCAST = { ...JOIN, ...client, member: 'b', strategy: 'broadcasting', retries: false } as const;

  test('is refused while a retry waits or is due, also after a restart', async () => {
    const stream = new FailingStream();
    await stream.fail(SOON);
    expect(await stream.ask(Op.groupJoin, BROADCAST)).toBe('GROUP_MODE_CONFLICT');
    await stream.restart();
    expect(await stream.ask(Op.groupJoin, BROADCAST)).toBe('NOT_READY');
    await stream.pass(10_000);
    expect(await stream.ask(Op.groupJoin, BROADCAST)).toBe('GROUP_MODE_CONFLICT');

    stream.place('g', 2, stream.state.topics.named('%RETRY%g')?.id);
    expect(await stream.ask(Op.groupJoin, BROADCAST)).toMatchObject({ member: 'b' });
  });

  test('goes on if an earlier release has let its group change beside such retries', async () => {
    const stream = new FailingStream();
    await stream.fail(SOON);
    stream.run(joinCommand(BROADCAST, stream.session, 60_000));
    await stream.ask(Op.groupLeave, { group: 'g', member: 'b' });
    await stream.restart();

    expect(await stream.ask(Op.groupJoin, BROADCAST)).toMatchObject({ member: 'b' });
  });
});
