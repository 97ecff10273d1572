import { expect, onTestFinished, test, vi } from 'vitest';
import { StateLimits } from '../../../../src/broker/limits.ts';
import { DiskGuard, NO_PRESSURE } from '../../../../src/broker/storage/retention/disk-guard.ts';
import type { Interceptor } from '../../../../src/client/admin/group-port.ts';
import { removeLostGroup } from '../../../../src/client/admin/topics/lost-group.ts';
import { TopicAdmin } from '../../../../src/client/admin/topics/topic-admin.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { DAY_MS, inLab, type Lab, range, unique } from './lab.ts';

const isDelivery = (op: number, body: object) => op === Op.moveJobsIn && 'number' in body && body.number !== 0;
const reminders = (count: number) => range(count).map((i) => ({ body: 'x', delayMs: DAY_MS, ...unique(`k${i}`) }));

/** A command that waits for `meanwhile` before its first request of a kind. */
function pausing({ port }: Lab, before: number, meanwhile: () => Promise<unknown>) {
  let pause: Promise<unknown> | undefined;
  const intercept: Interceptor = async (request, send) => {
    if (request.op === before) pause ??= meanwhile();
    await pause;
    return send(request);
  };
  return new TopicAdmin(port.through(intercept));
}

test('a key table that fills up during a move leaves each job with a timer and its key', () => {
  const { maxJobKeys } = StateLimits;
  Object.assign(StateLimits, { maxJobKeys: 1_500 });
  onTestFinished(() => void Object.assign(StateLimits, { maxJobKeys }));

  return inLab(async ({ queue, create, move, delayed }) => {
    await (await create('other', ['b'])).addMany(reminders(1_000));
    await queue.addMany(reminders(1_100));

    expect(await move('b')).toMatchObject([{ delayedJobs: 1_024, obstacle: { code: 'TOO_MANY' } }]);
    expect(await delayed()).toEqual([76, 2_024, 0]);
    expect((await queue.addMany(reminders(1_100))).filter(({ duplicateOf }) => duplicateOf === undefined)).toEqual([]);
  });
});

test('full disks take the parcel that is on its way, and no further one', () =>
  inLab(async ({ queue, mortal, move, delayed, sleep }) => {
    await queue.addMany(reminders(1_100));
    await expect(mortal(isDelivery).move('q', 'b')).rejects.toThrow();
    const full = vi.spyOn(DiskGuard.prototype, 'check').mockImplementation(async function (this: DiskGuard) {
      this.refusesSends = true;
      return NO_PRESSURE;
    });
    onTestFinished(() => full.mockRestore());
    await sleep(30_000);

    expect(await move('b')).toMatchObject([{ obstacle: { code: 'DISK_FULL' } }]);
    expect(await delayed()).toEqual([76, 1_024, 0]);
  }));

test.each(['moveJobsIn', 'moveKeysIn'] as const)(
  'a move that another one overtakes before %s ends, and says so',
  (step) =>
    inLab(async (lab) => {
      await lab.queue.add('x', step === 'moveKeysIn' ? { dedupKey: 'k' } : { delayMs: DAY_MS });
      await expect(pausing(lab, Op[step], () => lab.move('c')).move('q', 'b')).rejects.toThrow(
        'another command has changed it',
      );
    }),
);

test('a move back completes a parcel that was packed just before it', () =>
  inLab(async (lab) => {
    const { queue, mortal, delayed } = lab;
    const job = await queue.add('x', { delayMs: DAY_MS, ...unique('k') });
    await expect(mortal((op) => op === Op.moveJobsOut).move('q', 'b')).rejects.toThrow();
    await pausing(lab, Op.topicSeal, () => expect(mortal(isDelivery).move('q', 'b')).rejects.toThrow()).move('q', 'a');

    expect(await queue.state(job)).toMatchObject({ state: 'delayed' });
    expect(await queue.add('y', unique('k'))).toMatchObject({ duplicateOf: job.msgId });
    expect(await delayed()).toEqual([1, 0, 0]);
  }));

test.each([
  ['open', 'a'],
  ['drained', 'c'],
])('a moved queue outlives the loss of its broker group, when the former one is %s', (former, home) =>
  inLab(async ({ queue, mortal, kill, port, homes, sleep }) => {
    await queue.limit({ concurrency: 1 });
    const job = await queue.add('x', { delayMs: DAY_MS, keepResult: true, ...unique('k') });
    await expect(mortal(isDelivery).move('q', 'b')).rejects.toThrow();
    if (former === 'drained') await port.askLeader('a', Op.groupMark, { mark: 'drained', forced: false });
    kill('b');
    await removeLostGroup(port, 'b', ['a', 'c']);
    await sleep(60_000);

    expect(await homes()).toEqual([home]);
    expect(await queue.add('y', unique('k'))).toMatchObject({ duplicateOf: job.msgId });
    await queue.work(({ brokerName }) => brokerName);
    expect(await queue.runNow(job)).toBe(true);
    expect(await queue.result(job, { timeoutMs: 60_000 })).toBe(home);
  }),
);

test('a lost broker group is removed although the queue that moved there has no workers any more', () =>
  inLab(async ({ app, move, kill, port, homes }) => {
    await move('b');
    await app.admin().deleteGroup('q', { force: true });
    kill('b');
    await removeLostGroup(port, 'b', ['a', 'c']);

    expect(await homes()).toEqual(['a']);
  }));

test('a parcel must come from a broker group of its topic', () =>
  inLab(async ({ port }) => {
    const parcel = { topic: 'q', from: 'z', number: 1, jobs: [] };
    await expect(port.askLeader('a', Op.moveJobsIn, parcel)).rejects.toThrow('q has no queues in broker group z');
  }));
