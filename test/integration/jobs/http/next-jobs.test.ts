/** A finish that takes the next jobs. */
import { expect } from 'vitest';
import { formatReceipt, parseReceipt } from '../../../../src/gateway/http-jobs/workers/receipt.ts';
import { read, type TakenJob } from '../../../tools/support/http-jobs.ts';
import { SPREAD, scenario } from './scene.ts';

const ROUND_TRIP_MS = 200;

const lineOf = (job: TakenJob | undefined, count = 1): string =>
  `POST videos/attempts/${job?.receipt}/finish?take=${count}`;
const receiptOf = (job: TakenJob | undefined) => parseReceipt(job?.receipt ?? '', 'videos');
const jobsOf = (count: number, options: object = {}) =>
  Array.from({ length: count }, (_, at) => ({ body: `job ${at}`, ...options }));

for (const [kind, options, settings] of [
  ['a plain job', {}, null],
  ['a job with a result', { keepResult: true }, null],
  ['a job of the same key', { orderingKey: 'k' }, { order: 'key' }],
] as const)
  scenario(`${kind} costs one round trip to its leader`, async (scene) => {
    const { videos, admin, http, take, nowMs, setRoundTrip } = scene;
    await videos.addMany(jobsOf(6, options));
    if (settings !== null) await admin.setGroupSettings('videos', settings);
    await http.call(`POST videos/attempts/${(await take())[0]?.receipt}/finish`, 0);
    setRoundTrip('a', ROUND_TRIP_MS);

    let [job] = await take();
    for (let at = 2; at < 6; at++) {
      const beganMs = nowMs();
      [job] = (await http.call(lineOf(job), 0)).json.jobs;
      expect(job).toMatchObject({ body: `job ${at}`, attempt: 1 });
      expect(nowMs() - beganMs).toBeLessThan(2 * ROUND_TRIP_MS);
    }
  });

scenario('the next jobs get the options of the take, and none is awaited', async ({ videos, http, take, nowMs }) => {
  await videos.addMany(jobsOf(4));
  const [first] = await take('invisibleMs=5m&maxAttempts=1&worker=gpu-1');
  const { jobs } = (await http.call(lineOf(first, 5))).json;
  const options = { invisibleMs: 300_000, maxAttempts: 1, retryMs: null, worker: 'gpu-1' };
  expect(jobs.map(receiptOf)).toMatchObject([options, options, options]);

  const beganMs = nowMs();
  for (const job of jobs) expect(await http.call(lineOf(job))).toMatchObject({ status: 200, json: { jobs: [] } });
  expect(nowMs() - beganMs).toBeLessThan(100);
  expect(await videos.counts()).toMatchObject({ inProgress: 0, waiting: 0 });
});

scenario('a lost answer loses neither the result nor the next job', async ({ videos, http, take }) => {
  const added = await videos.add('first', { keepResult: true });
  await videos.addMany([{ body: 'lost' }, { body: 'third' }]);
  const [first] = await take('maxAttempts=1');
  await http.call(lineOf(first), 1);

  expect((await http.call(lineOf(first), 2)).status).toBe(410);
  expect(await videos.result(added)).toBe(1);
  const [third] = await take('invisibleMs=1h', 1);
  expect(third).toMatchObject({ body: 'third', attempt: 1 });
  expect([...(await take('maxAttempts=1', 50)), ...(await take('maxAttempts=1', 50))]).toMatchObject([
    { body: 'lost' },
  ]);
});

scenario('a finish that is refused takes no job', async ({ videos, http, take, report }) => {
  await videos.addMany(jobsOf(2, { keepResult: true }));
  const [first] = await take();
  const changed = (fields: object) => ({
    ...(first as TakenJob),
    receipt: formatReceipt({ ...receiptOf(first), ...fields }),
  });

  for (const [line, body, status] of [
    [lineOf(first), 'no JSON', 400],
    [lineOf(first), `"${'x'.repeat(70_000)}"`, 413],
    [lineOf(first, 101), '1', 400],
    [lineOf(changed({ checkpoint: 1 })), '1', 410],
    [lineOf(changed({ brokerName: 'b' })), '1', 410],
    [lineOf(changed({ brokerName: 'unknown' })), '1', 410],
  ] as const) {
    expect((await http.call(line, body)).status).toBe(status);
    const [next] = await take();
    expect(next).toMatchObject({ body: 'job 1', attempt: 1 });
    await report(next, 'return');
  }
  expect(await report(first, 'finish')).toBe(204);
});

scenario('a finish that is refused uses no rate', async ({ videos, http, take, report, sleep }) => {
  await videos.limit({ messages: 1, perMs: 60_000 });
  await videos.addMany(jobsOf(3));
  const [first] = await take('invisibleMs=1h');
  await report(first, 'finish');
  await sleep(61_000);

  expect((await http.call(lineOf(first))).status).toBe(410);
  const [second] = await take('invisibleMs=1h', 1);
  expect(second).toMatchObject({ body: 'job 1' });

  await sleep(61_000);
  expect((await http.call(lineOf(second))).json.jobs).toMatchObject([{ body: 'job 2' }]);
});

for (const keepResult of [false, true])
  scenario(`a late finish does not take its own job (keepResult: ${keepResult})`, async (scene) => {
    const { videos, http, take, sleep } = scene;
    await videos.addMany(jobsOf(2, { keepResult }));
    const [late] = await take('invisibleMs=2s');
    await sleep(10_000);
    expect(await http.call(lineOf(late), 1)).toMatchObject({ status: 200, json: { jobs: [{ body: 'job 1' }] } });
  });

scenario('if the client leaves, the finish counts and the next job is returned', async ({ videos, http, take }) => {
  const added = await videos.add('first', { keepResult: true });
  await videos.add('second');
  const [first] = await take();

  const leaving = new AbortController();
  const answer = http.call(lineOf(first), 1, { signal: leaving.signal });
  http.clock.defer(() => leaving.abort());
  expect(await answer).toMatchObject({ status: 200, json: { jobs: [] } });
  expect(await videos.result(added)).toBe(1);
  expect(await take('', 1)).toMatchObject([{ body: 'second', attempt: 1 }]);
});

scenario('a take that is refused is only a warning', async ({ app, http, sleep }) => {
  const audit = app.jobs('videos', { group: 'audit', consumeFromWhere: 'first' });
  await audit.add('first');
  const [first] = (await http.call('POST videos/take?group=audit')).json.jobs;
  await sleep(45_000);
  await audit.work(() => {}, { filter: 'other' });
  await sleep(100);

  const answer = await http.send(lineOf(first));
  expect(await read(answer)).toMatchObject({ status: 200, json: { jobs: [] } });
  expect(answer.headers['ledgermq-warning']).toMatch(/has finished.*GROUP_MODE_CONFLICT/);
  expect((await http.call('POST videos/take?group=audit')).status).toBe(409);
});

scenario(
  'a worker that always takes the next job serves all broker groups',
  async ({ videos, http, take }) => {
    for (const job of jobsOf(30)) await videos.add(job.body);
    const brokerNames = new Set<string>();
    let [job] = await take();
    for (let count = 0; count < 3; count++) {
      [job] = (await http.call(lineOf(job))).json.jobs;
      brokerNames.add(receiptOf(job).brokerName);
    }
    expect(brokerNames.size).toBe(3);
  },
  SPREAD,
);

scenario(
  'a take at broker groups that are away does not hold up the answer of the finish',
  async ({ videos, http, take, kill, nowMs }) => {
    await videos.add('only');
    const [job] = await take();
    for (const brokerName of ['a', 'b', 'c']) if (brokerName !== receiptOf(job).brokerName) kill(brokerName, 'power');

    const beganMs = nowMs();
    expect(await http.call(lineOf(job))).toMatchObject({ status: 200, json: { jobs: [] } });
    expect(nowMs() - beganMs).toBeLessThan(3_100);
  },
  SPREAD,
);

scenario(
  'a finish at a broker group that is away does not hold the next jobs',
  async ({ videos, http, take, kill, sleep }) => {
    for (const job of jobsOf(3)) await videos.add(job.body);
    const [job] = await take();
    kill(receiptOf(job).brokerName, 'power');

    const answer = http.call(lineOf(job));
    await sleep(3_000);
    expect([...(await take()), ...(await take())]).toMatchObject([{ attempt: 1 }, { attempt: 1 }]);
    expect((await answer).status).toBeGreaterThanOrEqual(500);
  },
  SPREAD,
);
