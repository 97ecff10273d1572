import { expect, test } from 'vitest';
import { Op } from '../../../../src/protocol/operations.ts';
import { DAY_MS, inLab, range, unique } from './lab.ts';

test('delayed jobs keep their ids, times and fields, on to a third group and back', () =>
  inLab(async ({ queue, move, delayed }) => {
    const fields = { tag: 't', keys: ['k', 'l'], orderingKey: 'o', properties: { p: '1' } };
    const kept = await queue.add('kept', { delayMs: DAY_MS, ...fields });
    const level = await queue.add('level', { delayTimeLevel: 18 });
    const large = await queue.add(Buffer.alloc(4 * 1024 * 1024, 7), { delayMs: DAY_MS });
    const bulk = await queue.addMany(range(2_500).map((i) => ({ body: { i }, delayMs: 2 * DAY_MS })));
    for (const job of bulk.slice(7, 8)) await queue.remove(job);
    const states = () => Promise.all([kept, level, large, ...bulk.slice(7, 9)].map((job) => queue.state(job)));
    const before = await states();

    expect(await move('b')).toMatchObject([{ from: 'a', delayedJobs: 2_502, delayedLeft: 0 }]);
    expect(await move('b')).toMatchObject([{ delayedJobs: 0 }]);
    expect(await delayed()).toEqual([0, 2_502, 0]);
    await move('c');
    expect(await states()).toEqual(before);
    await move('a');
    expect(await states()).toEqual(before);
    expect((await queue.get(kept))?.message).toMatchObject({ ...fields, queueId: kept.queueId });

    expect([await queue.remove(large), await queue.runNow(level)]).toEqual([true, true]);
    expect(await delayed()).toEqual([2_500, 0, 0]);
  }));

test('a job of ten years moves with its key, but not to a broker group that does not say that it takes it', () =>
  inLab(async ({ queue, move, delayed, mortal }) => {
    const lease = await queue.add('lease', { delayMs: 3_650 * DAY_MS, ...unique('lease') });
    await queue.add('soon', { delayMs: DAY_MS });
    const before = await queue.state(lease);

    const asToLevel12 = mortal((op, body) => {
      if (op === Op.moveJobsOut) Object.assign((body as { pack?: object }).pack ?? {}, { takesLongDelays: false });
      return false;
    });
    const left: number[] = [];
    await asToLevel12.move('q', 'b', ({ delayedLeft }) => left.push(delayedLeft));
    expect([left.at(-1), await delayed()]).toEqual([1, [1, 1, 0]]);

    await move('b');
    expect([await delayed(), await queue.state(lease)]).toEqual([[0, 2, 0], before]);
    expect([(await queue.add('x', unique('lease'))).duplicate, await queue.remove({ dedupKey: 'lease' })]).toEqual([
      true,
      true,
    ]);
  }));

test('a job that waits for others cannot be delayed until their results are gone', () =>
  inLab(async ({ queue, options }) => {
    const after = [await queue.add('part', { keepResult: true })];
    for (const delay of [{ delayMs: 41 * DAY_MS }, { deliverAt: new Date(options.io.clock.wallMs() + 41 * DAY_MS) }])
      await expect(queue.add('x', { after, ...delay })).rejects.toThrow(/40 days.*let its handler add the delayed job/);
    await queue.add('x', { after, delayMs: 40 * DAY_MS });
  }));

test('a job keeps its priority', () =>
  inLab(async ({ create, move }) => {
    const queue = await create('ranked', ['a'], { priorities: 3 });
    const job = await queue.add('x', { priority: 2, delayMs: DAY_MS });
    await move('b', 'ranked');
    expect((await queue.get(job))?.message).toMatchObject({ brokerName: 'b', queueId: 2 });
  }));

test.each(['up', 'down', 'removed'])('outcome() and `after` follow a job while its old group is %s', (old) =>
  inLab(async ({ queue, create, move, kill, topics }) => {
    const other = await create('other', ['c']);
    const part = await queue.add('x', { delayMs: 30_000, keepResult: true });
    const whole = await other.add('x', { after: [part], keepResult: true });
    let hasRun = false;
    await queue.work(() => {
      hasRun = true;
      return 'page';
    });
    await other.work(() => hasRun);
    const outcome = queue.outcome(part, { timeoutMs: 200_000 });

    await move('b');
    if (old === 'removed') await topics.remove('a', false);
    if (old === 'down') kill('a');
    expect(await outcome).toMatchObject({ state: 'finished', result: 'page' });
    expect(await other.result(whole, { timeoutMs: 200_000 })).toBe(true);
    expect(await queue.state(part)).toMatchObject({ state: 'finished' });
  }),
);

test('the jobs of an interrupted move keep their keys, name the remedy, and outlast their due time and a restart', () =>
  inLab(async ({ queue, mortal, move, sleep, kill, start, delayed }) => {
    const job = await queue.add('x', { delayMs: 5_000, ...unique('k') });
    const dying = mortal((op, body) => op === Op.moveJobsIn && 'number' in body && body.number !== 0);
    await expect(dying.move('q', 'b')).rejects.toThrow('until you repeat the command');
    await expect(queue.remove(job)).rejects.toThrow('ledgermq topic move q --to b');
    kill('a');
    start('a');
    await sleep(10_000);
    expect(await delayed()).toEqual([1, 0, 0]);
    expect(await queue.add('y', unique('k'))).toMatchObject({ duplicateOf: job.msgId });

    await move('c');
    expect(await queue.add('y', unique('k'))).toMatchObject({ duplicateOf: job.msgId });
    expect(await queue.counts()).toMatchObject({ waiting: 1, delayed: 0 });
  }));

test('a schedule skips while its last job runs in the old group, and is a trouble if that lasts', () =>
  inLab(async ({ queue, move, port, sleep, until }) => {
    const troubles = async () => {
      const { body } = await port.askLeader('b', Op.jobQueueHealth, { from: '', countsDelayed: false });
      return body.queues.flatMap(({ trouble }) => trouble?.exactKind ?? trouble?.kind ?? []);
    };
    const gate = Promise.withResolvers<void>();
    const runs: string[] = [];
    await queue.setSchedule('count', { everyMs: 2_000, skipIfUnfinished: true });
    await queue.work((job) => runs.push(job.brokerName) && gate.promise);
    await until(() => runs.length === 1);
    await move('b');
    await sleep(20_000);
    expect([runs, await troubles()]).toEqual([['a'], []]);

    await sleep(220_000);
    expect([runs, await troubles()]).toEqual([['a'], ['skipping']]);

    gate.resolve();
    await until(() => runs.includes('b'));
    await until(async () => (await troubles()).length === 0);
  }));

test('a schedule skips while the first of its extra runs is unfinished, also after a restart and a move', () =>
  inLab(async ({ app, queue, move, kill, start, sleep, until }) => {
    const gate = Promise.withResolvers<void>();
    const runs: string[] = [];
    const problem = async () => (await queue.schedules())[0]?.problem;
    await queue.setSchedule('count', { everyMs: 2_000, skipIfUnfinished: true });
    await app.admin().pauseSchedule(queue.name, 'count');
    await queue.work(async ({ schedule }) => {
      if (runs.push(schedule?.isExtra ? 'extra' : 'due') === 1) await gate.promise;
    });
    for (const count of [1, 2]) {
      await app.admin().runSchedule(queue.name, 'count');
      await until(() => runs.length === count);
    }

    await app.admin().resumeSchedule(queue.name, 'count');
    await sleep(10_000);
    kill('a');
    start('a');
    await sleep(10_000);
    await move('b');
    await sleep(70_000);
    expect([runs, await problem()]).toEqual([['extra', 'extra'], expect.stringContaining('it skips every occurrence')]);

    gate.resolve();
    await until(() => runs.includes('due'));
    expect(await problem()).toBeNull();
  }));

test('what has moved is found at once while the old group is down, and nothing else passes for absent', () =>
  inLab(async ({ queue, move, kill, sleep, nowMs }) => {
    const stayed = await queue.add('x');
    await queue.add('y', { delayMs: DAY_MS, ...unique('k') });
    await queue.setSchedule('daily', { everyMs: DAY_MS });
    await move('b');
    kill('a');
    await sleep(2_000);

    const beganMs = nowMs();
    expect(await queue.get({ dedupKey: 'k' })).toMatchObject({ state: 'delayed' });
    expect(await queue.remove({ dedupKey: 'k' })).toBe(true);
    expect(nowMs() - beganMs).toBeLessThan(1_000);
    expect(await queue.setSchedule('daily', { everyMs: DAY_MS })).toMatchObject({ brokerName: 'b' });
    await expect(queue.remove(stayed)).rejects.toThrow();
  }));

test('only a job queue moves, and only to an open group', () =>
  inLab(async ({ app, move, topics }) => {
    await app.admin().createTopic('stream', {}, ['a']);
    await topics.drain('c');
    await expect(move('b', 'stream')).rejects.toThrow('only a job queue can move');
    await expect(move('c')).rejects.toThrow('broker group c is drained');
    await expect(move('b', 'none')).rejects.toThrow('TOPIC_NOT_FOUND');
  }));
