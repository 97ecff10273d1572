/** `dueAt - Date.now()` is negative once that time has passed. Like a `deliverAt` in the past, it means "now". */
import { expect } from 'vitest';
import { scenario } from './http/scene.ts';

const LATE = { delayMs: -6 };

scenario('a negative delayMs is no delay, in each way to add a job', async ({ app, videos, http, sleep }) => {
  const message = { topic: 'videos', body: 'x', ...LATE };
  const transactions = app.transactionProducer({ group: 'shop', checkLocalTransaction: () => 'commit' });

  const added = await videos.add('x', { ...LATE, keepResult: true, ttlMs: 60_000 });
  await videos.addMany([-0.4, -1e12].map((delayMs) => ({ body: 'x', delayMs })));
  await app.producer().sendBatch([message, { ...message, delayMs: -7 }]);
  await transactions.sendInTransaction(message, () => 'commit');
  for (const delayMs of ['-6', '-1.5s'])
    expect((await http.call(`POST videos/jobs?delayMs=${delayMs}`)).status).toBe(201);
  expect((await http.call('POST videos/bulk', { jobs: [{ body: 'x', ...LATE }] })).status).toBe(200);
  await sleep(100);

  expect(added.offset).toBe(0);
  expect(await videos.counts()).toMatchObject({ waiting: 9, delayed: 0 });
});

scenario('a delayMs that is no time stays refused', async ({ videos, http }) => {
  for (const delay of [{ delayMs: Number.NaN }, { delayMs: Number.NEGATIVE_INFINITY }, { ...LATE, deliverAt: 1 }])
    await expect(videos.add('x', delay)).rejects.toMatchObject({ code: 'BAD_DELAY' });
  for (const query of ['delayMs=-', 'delayMs=--6', 'delayMs=-Infinity', 'ttlMs=-6'])
    expect((await http.call(`POST videos/jobs?${query}`)).status, query).toBe(400);
});

scenario('a job that is returned for a negative time comes again at once', async ({ app, videos, take, report }) => {
  await videos.add('x');
  const [popped] = await app.popConsumer({ group: 'videos', topic: 'videos' }).pop(1);
  await popped?.giveBack(-6);

  for (const verb of ['return', 'fail'])
    expect(await report((await take())[0], `${verb}?delayMs=-6`)).toBeLessThan(300);
  expect(await take()).toHaveLength(1);
});
