import { expect, test } from 'vitest';
import { NonRetryableError } from '../../../../src/client/attempts/non-retryable-error.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { DAY_MS, inLab, range, unique } from './lab.ts';

test.each([
  ['finished', { dedupUntil: 'finished' }, true],
  ['started', { dedupUntil: 'started' }, false],
  ['finished by a group', { dedupUntilFinishedBy: 'q', dedupWindowMs: DAY_MS }, true],
] as const)('a job in the old group has its key until it is %s', (_, options, hasItWhileRunning) =>
  inLab(async ({ queue, move, sleep, until }) => {
    const add = async () => (await queue.add('x', { dedupKey: 'k', ...options })).duplicateOf;
    const { msgId } = await queue.add('x', { dedupKey: 'k', ...options });
    await move('b');
    await move('c');
    await sleep(20_000);
    expect(await add()).toBe(msgId);

    const gate = Promise.withResolvers<void>();
    await queue.work(() => gate.promise);
    await until(async () => (await queue.state(msgId))?.state === 'inProgress');
    expect(await add()).toBe(hasItWhileRunning ? msgId : undefined);
    gate.resolve();
    await queue.idle();
    expect(await add()).toBeUndefined();
  }),
);

test('windows and the keys of delayed jobs no longer need the old group', () =>
  inLab(async ({ queue, move, sleep, kill }) => {
    const windows = range(600).map((i) => ({ body: 'x', dedupKey: `w${i}`, dedupWindowMs: 40_000 }));
    const jobs = [...windows, { body: 'x', delayMs: DAY_MS, ...unique('later') }];
    const ids = (await queue.addMany(jobs)).map(({ msgId }) => msgId);
    await queue.work(() => undefined);
    expect(await move('b')).toMatchObject([{ keys: 600, delayedJobs: 1 }]);
    await sleep(10_000);
    kill('a');

    expect((await queue.addMany(jobs)).map(({ duplicateOf }) => duplicateOf)).toEqual(ids);
    await sleep(31_000);
    expect((await queue.addMany(jobs)).flatMap(({ duplicateOf }) => duplicateOf ?? [])).toEqual(ids.slice(-1));
  }));

test('only the adds with a key wait for an old group that has unfinished jobs', () =>
  inLab(async ({ queue, create, move, sleep, kill, start }) => {
    const other = await create('other', ['b']);
    const { msgId } = await queue.add('x', unique('k'));
    await move('b');
    kill('a');
    await queue.add('x');
    await expect(queue.add('x', unique('k'))).rejects.toThrow('broker group a may have deduplication keys of q');

    const waiting = queue.add('x', unique('k'));
    await other.add('x', unique('k'));
    await sleep(2_000);
    start('a');
    expect(await waiting).toMatchObject({ duplicateOf: msgId });
  }));

test('a dead letter of the old group is retried, but never beside another job with its key', () =>
  inLab(async ({ queue, move, sleep }) => {
    const dead = await queue.add('x', unique('k'));
    const worker = await queue.work(() => Promise.reject(new NonRetryableError('no')), { onError() {} });
    await queue.idle();
    await worker.close();
    await move('b');
    await sleep(20_000);

    const newer = await queue.add('y', unique('k'));
    await expect(queue.retry(dead)).rejects.toThrow(`job ${newer.msgId} has its key`);
    await queue.remove(newer);
    expect([await queue.retry(dead), await queue.retry(dead)]).toEqual([true, false]);
    await sleep(20_000);
    expect(await queue.add('z', unique('k'))).toMatchObject({ duplicateOf: dead.msgId });

    await queue.work(() => undefined);
    await queue.idle();
    expect(await queue.state(dead)).toMatchObject({ state: 'finished' });
  }));

test('a reminder keeps its key beyond its window, wherever it is, and is replaced once it has arrived', () =>
  inLab(async ({ queue, move, mortal, sleep, delayed }) => {
    const reminder = { dedupKey: 'k', delayMs: DAY_MS };
    const { msgId } = await queue.add('old', reminder);
    await sleep(360_000);
    await expect(mortal((op) => op === Op.moveJobsOut).move('q', 'b')).rejects.toThrow();
    await sleep(2_000);
    expect(await queue.add('repeated', reminder)).toMatchObject({ duplicateOf: msgId, brokerName: 'b' });
    await expect(queue.add('new', { ...reminder, replace: true })).rejects.toThrow('still delayed in broker group a');

    const replaced = Promise.all(range(3).map((i) => queue.add(`new ${i}`, { ...reminder, replace: true })));
    await move('b');
    await replaced;
    expect(await delayed()).toEqual([0, 1, 0]);
    expect((await queue.get({ dedupKey: 'k' }))?.message.text()).toBe('new 2');
  }));

test('replacements around two moves leave the last job of each key', () =>
  inLab(async ({ queue, move, delayed }) => {
    let isOver = false;
    const replacing = range(10).map(async (key) => {
      for (;;) {
        const { msgId } = await queue.add('x', { dedupKey: `k${key}`, delayMs: DAY_MS, replace: true });
        if (isOver) return msgId;
      }
    });
    await move('b');
    await move('c');
    isOver = true;

    const last = await Promise.all(replacing);
    expect(await delayed()).toEqual([0, 0, 10]);
    expect((await queue.list({ state: 'delayed' })).jobs.map(({ msgId }) => msgId).sort()).toEqual(last.sort());
  }));
