import { expect, vi } from 'vitest';
import { JobService } from '../../../../src/broker/jobs/service.ts';
import { topicsOf } from '../../../../src/client/admin/topics/topic-admin.ts';
import { openCore } from '../../../../src/client/open-core.ts';
import { LedgerError, NonRetryableError } from '../../../../src/index.ts';
import { fail, HOUR_MS, scenario, stepsOf } from './scene.ts';

const USER = expect.stringMatching(/./);

function die(): never {
  throw new NonRetryableError('the account is closed');
}

scenario('a delayed job names the user who has run it early or removed it', async ({ jobs, run, admin, sleep }) => {
  const delayed = { delayMs: HOUR_MS };
  const [early, removed, cancelled, waiting] = await jobs.addMany([...'abcd'].map((body) => ({ body, ...delayed })));
  if (!early || !removed || !cancelled || !waiting) throw new Error('four jobs');
  await sleep(1_000);
  await jobs.runNow(early);
  await jobs.remove(removed);
  await admin.cancelDelayed(cancelled.msgId, 'T');
  await run();

  const history = await jobs.history(early);
  expect(stepsOf(history)).toEqual(['added', 'hastened', 'started 1', 'finished 1']);
  const [added, hastened] = history?.events ?? [];
  expect((added?.dueAtMs as number) - (added?.timeMs as number)).toBeCloseTo(HOUR_MS, -3);
  expect(hastened?.by).toEqual(USER);

  for (const job of [removed, cancelled]) {
    const events = [{ type: 'added' }, { type: 'removed', by: USER }];
    expect(await jobs.history(job)).toMatchObject({ events, isComplete: true });
  }
  expect(await jobs.history(waiting)).toMatchObject({ events: [added], isComplete: true });
});

scenario('a replaced job is removed, and by no user', async ({ jobs, steps, spawn, run, sleep }) => {
  for (const options of [{}, { delayMs: HOUR_MS }]) {
    const old = await jobs.add('old', { dedupKey: 'k', ...options, replace: true });
    await jobs.remove(await jobs.add('new', { dedupKey: 'k', replace: true }));
    expect((await jobs.history(old))?.events.slice(1)).toEqual([{ type: 'removed', timeMs: expect.any(Number) }]);
  }

  const running = await jobs.add('running', { dedupKey: 'k' });
  spawn('worker', async (client, kill) => void (await client.jobs('T').work(kill, { invisibleMs: 1_000 })));
  await sleep(300);
  await jobs.add('next', { dedupKey: 'k', replace: true });
  await sleep(3_000);
  await run();
  expect(await steps(running)).toEqual(['added', 'started 1', 'lost 1', 'removed']);
  expect((await jobs.history(running))?.events.at(-1)).not.toHaveProperty('by');
});

scenario('early retries and postponed jobs name their user', async ({ jobs, run, steps }) => {
  const failing = await jobs.add('failing');
  const postponed = await jobs.add('postponed');
  await run((job) => (job.text() === 'failing' ? fail() : job.giveBack(HOUR_MS)));
  await jobs.runRetries();
  await jobs.runNow(postponed);

  expect(await steps(failing)).toEqual(['added', 'started 1', 'failed 1', 'hastened']);
  expect(await steps(postponed)).toEqual(['added', 'started 1', 'returned 1', 'hastened']);
  for (const job of [failing, postponed]) expect((await jobs.history(job))?.events.at(-1)?.by).toEqual(USER);
});

scenario('a reset is an event of the jobs that it changes', async ({ jobs, run, steps, admin }) => {
  const finished = await jobs.add('finished');
  const failing = await jobs.add('failing');
  await run((job) => job.text() === 'failing' && fail());
  const removed = await jobs.add('removed');
  const waiting = await jobs.add('waiting');
  await jobs.remove(removed);

  for (const to of ['first', 'first', 'last', 'last'] as const) await admin.resetOffsets('T', 'T', to);
  expect(await steps(finished)).toEqual(['added', 'started 1', 'finished 1', 'reset', 'skipped']);
  expect(await steps(failing)).toEqual(['added', 'started 1', 'failed 1', 'reset', 'skipped']);
  expect(await steps(removed)).toEqual(['added', 'removed']);
  expect((await jobs.history(waiting))?.events).toMatchObject([{ type: 'added' }, { type: 'skipped', by: USER }]);
});

scenario('the deletion of its group lets a job run again', async ({ jobs, run, steps, admin, sleep }) => {
  const job = await jobs.add('x');
  await run();
  await sleep(60_000);
  await admin.deleteGroup('T', { force: true });
  await admin.resetOffsets('T', 'T', 'first');
  await run();
  expect(await steps(job)).toEqual(['added', 'started 1', 'finished 1', 'reset', 'started 1', 'finished 1']);
});

scenario('a removed dead letter has one removal, and no errors or lines', async ({ jobs, run, steps }) => {
  const job = await jobs.add('ann');
  const logAndDie = ({ log }: { log(text: string): void }): void => {
    log('mailing ann');
    die();
  };
  await run(logAndDie);
  await jobs.retry(job);
  await run(logAndDie);
  const attempt = ['started 1', 'log 1', 'deadLetter 1'];
  expect(await steps(job)).toEqual(['added', ...attempt, 'retried', ...attempt]);

  await jobs.remove(job);
  const hidden = ['started 1', 'deadLetter 1'];
  expect(await steps(job)).toEqual(['added', ...hidden, 'retried', ...hidden, 'removed']);
  expect(JSON.stringify(await jobs.history(job))).not.toMatch(/ann|closed/);
});

scenario('an expired job has its attempts and its last error', async ({ jobs, run, passHours, steps }) => {
  const job = await jobs.add('x', { ttlMs: 1.5 * HOUR_MS });
  await run(fail);
  await passHours(1);
  await run(fail);
  await passHours(1);

  const expired = { state: 'expired', attempts: 2, reason: expect.stringContaining('503') };
  expect(await jobs.state(job)).toMatchObject(expired);
  await run();
  expect((await steps(job))?.at(-1)).toBe('skipped 3');
  expect(await jobs.state(job)).toMatchObject(expired);
});

scenario(
  'the replay of a dead letter in another broker group continues the history',
  async ({ jobs, run, steps, admin, options, kill, sleep }) => {
    const job = await jobs.add('x');
    await run(die);
    await topicsOf(openCore(options, 'test')).move('T', 'b');
    await sleep(5_000);
    await admin.deadLetters('T').replayAll();
    await run();
    expect(await steps(job)).toEqual(['added', 'started 1', 'deadLetter 1', 'retried', 'started 1', 'finished 1']);
    expect((await jobs.history(job))?.isComplete).toBe(true);

    kill('a');
    await sleep(10_000);
    const rest = await jobs.history(job);
    expect([stepsOf(rest), rest?.isComplete]).toEqual([['retried', 'started 1', 'finished 1'], false]);
  },
  { brokerNames: ['a', 'b'] },
);

scenario(
  'a removal hides the errors that another broker group has',
  async ({ jobs, run, steps, admin, options, sleep }) => {
    const job = await jobs.add('x');
    await run((popped) => {
      popped.log('mailing ann');
      die();
    });
    await topicsOf(openCore(options, 'test')).move('T', 'b');
    await sleep(5_000);
    await admin.deadLetters('T').replayAll();
    await jobs.remove(job);

    expect(await steps(job)).toEqual(['added', 'started 1', 'deadLetter 1', 'retried', 'removed']);
    expect(JSON.stringify(await jobs.history(job))).not.toMatch(/ann|closed/);
  },
  { brokerNames: ['a', 'b'] },
);

scenario('a tag that no answer can carry does not stop the events of its queue', async ({ jobs, run }) => {
  const { next: cursor } = await jobs.events();
  for (const tag of ['mail', 'x'.repeat(5_000)]) await jobs.add('x', { tag });
  await run();
  expect((await jobs.events({ cursor, types: ['finished'] })).events).toHaveLength(2);
});

scenario('brokers that keep no histories are named', async ({ jobs }) => {
  const job = await jobs.add('x');
  using _ = vi.spyOn(JobService.prototype, 'history').mockRejectedValue(new LedgerError('UNKNOWN_OPERATION'));
  await expect(jobs.history(job)).rejects.toThrow('broker group a runs a release that keeps no histories');
});

scenario('wrong arguments and streams are refused', async ({ admin, jobs, app, sleep }) => {
  const job = await jobs.add('x');
  const consumer = app.consumer({ topics: ['T'], group: 'stream', consumeFromWhere: 'first', handler: () => {} });
  await consumer.start();
  await sleep(2_000);

  expect(await admin.jobHistory('T', 'T', '0'.repeat(32))).toBeNull();
  await expect(admin.jobHistory('stream', 'T', job)).rejects.toMatchObject({ code: 'GROUP_MODE_CONFLICT' });
  await expect(admin.jobHistory('mistyped', 'T', job)).rejects.toMatchObject({ code: 'GROUP_NOT_FOUND' });
  await expect(admin.jobHistory('T', 'none', job.msgId)).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  await expect(admin.jobHistory('', 'T', job)).rejects.toMatchObject({ code: 'BAD_NAME' });
  for (const wrong of ['no id', 7, null])
    await expect(admin.jobHistory('T', 'T', wrong as never)).rejects.toMatchObject({ code: 'BAD_REQUEST' });
  await consumer.close();
});
