import { describe, expect } from 'vitest';
import { NonRetryableError } from '../../../../src/index.ts';
import { fail, HOUR_MS, type Scene, scenario, stepsOf } from './scene.ts';

/** Retention keeps 72 hours. So it then deletes the segment of a job that was added 70 hours before this call. */
async function passNextTrim({ passHours, expectTrim }: Scene): Promise<void> {
  await passHours(20);
  await expectTrim();
}

describe('after the trim of its message', () => {
  scenario('a job that has ended after 70 hours tells how, until its end is 72 hours old', async (scene) => {
    const { jobs, run, passHours, app, restart } = scene;
    const finished = await jobs.add('finished');
    const removed = await jobs.add('removed');
    const expired = await jobs.add('expired', { ttlMs: 70.5 * HOUR_MS });
    await run(fail);
    const untaken = await jobs.add('untaken');
    await passHours(70);
    await jobs.remove(untaken);
    await run((job) => (job.text() === 'removed' || job.text() === 'expired') && fail());
    await jobs.remove(removed);
    await passHours(1);
    await run();

    await passNextTrim(scene);
    await restart();
    expect((await app.pullConsumer().range({ topic: 'T', brokerName: 'a', queueId: 0 })).minOffset).toBe(4);
    const all = [finished, removed, expired, untaken];
    expect(await Promise.all(all.map((job) => jobs.state(job)))).toMatchObject([
      { state: 'finished' },
      { state: 'removed' },
      { state: 'expired', attempts: 2, reason: expect.stringContaining('503') },
      { state: 'removed' },
    ]);
    const history = await jobs.history(finished);
    expect([stepsOf(history), history?.isComplete]).toEqual([['started 2', 'finished 2'], false]);
    expect(stepsOf(await jobs.history(removed))).toEqual(['started 2', 'failed 2', 'removed']);
    expect(JSON.stringify(await jobs.history(removed))).not.toContain('503');

    await passHours(80);
    for (const job of all) expect([await jobs.state(job), await jobs.history(job)]).toEqual([null, null]);
  });

  scenario('the jobs of a backlog of six weeks are finished', async (scene) => {
    const { jobs, run, passHours, steps } = scene;
    const added = await jobs.addMany(Array.from({ length: 150 }, (_, n) => ({ body: `${n}` })));
    for (const hours of [24, 20 * 24, 21 * 24 - 70, 70]) await passHours(hours);
    expect(await jobs.history(added[0] as never)).toMatchObject({ events: [{ type: 'added' }], isComplete: false });
    await run();

    await passNextTrim(scene);
    for (const job of added) expect((await jobs.state(job))?.state).toBe('finished');
    expect(await steps(added[149] as never)).toEqual(['started 1', 'finished 1']);
  });

  scenario('a job whose one attempt has taken 70 hours is finished', async (scene) => {
    const { jobs, passHours, sleep, steps } = scene;
    const job = await jobs.add('x');
    const { promise, resolve } = Promise.withResolvers<void>();
    const worker = await jobs.work(() => promise, { concurrency: 1 });
    await sleep(1_000);
    await passHours(70);
    resolve();
    await worker.close();

    await passNextTrim(scene);
    expect((await jobs.state(job))?.state).toBe('finished');
    expect(await steps(job)).toEqual(['finished 1']);
  });

  scenario('a dead letter keeps its last error, also through a retry and a removal', async (scene) => {
    const { jobs, run, passHours, steps } = scene;
    const retried = await jobs.add('retried');
    const removed = await jobs.add('removed');
    await run(function refuse() {
      throw new NonRetryableError('the account is closed');
    });
    const death = (await jobs.history(retried))?.events.at(-1);
    await passHours(70);
    await passNextTrim(scene);

    const { durationMs: _, ...kept } = death ?? {};
    expect(await jobs.history(retried)).toEqual({ events: [kept], isComplete: false });
    expect(death?.stack).toContain('refuse');

    const { next: cursor } = await jobs.events();
    await jobs.retry(retried);
    await jobs.remove(removed);
    expect((await jobs.events({ cursor })).events).toMatchObject([{ type: 'removed', msgId: removed.msgId }]);
    await run();
    expect(await steps(retried)).toEqual(['deadLetter 1', 'retried', 'started 1', 'finished 1']);
    expect(await steps(removed)).toEqual(['deadLetter 1', 'removed']);
    expect(JSON.stringify(await jobs.history(removed))).not.toContain('closed');

    await passHours(70);
    expect((await jobs.state(removed))?.state).toBe('removed');
  });
});

scenario('dead letters with long stacks do not stop retention', async (scene) => {
  const { jobs, run, passHours } = scene;
  const added = await jobs.addMany(Array.from({ length: 1_024 }, (_, n) => ({ body: `${n}` })));
  await run((job) => {
    const stack = `Error${'\n    at größe (/app/mail.js:1:1)'.repeat(200)}`;
    throw Object.assign(new NonRetryableError(`job ${job.text()} ${'x'.repeat(500)}`), { stack });
  });
  expect((await jobs.state(added.at(-1) as never))?.state).toBe('deadLetter');

  await passHours(70);
  await passNextTrim(scene);
  const death = (await jobs.history(added[7] as never))?.events.at(-1);
  expect(death).toMatchObject({ reason: expect.stringContaining('job 7 '), stack: expect.stringContaining('größe') });
});
