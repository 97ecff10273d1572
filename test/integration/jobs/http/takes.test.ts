import { expect } from 'vitest';
import { HttpWorker, read, SocketlessHttp } from '../../../tools/support/http-jobs.ts';
import { SPREAD, scenario, waiting } from './scene.ts';

const times = <T>(length: number, make: (at: number) => T): T[] => Array.from({ length }, (_, at) => make(at));

scenario('a take registers its queue, waits for 20 s, and gets a job at once', async ({ http, take, nowMs, sleep }) => {
  const beganMs = nowMs();
  expect((await http.call('POST videos/take')).json).toEqual({ jobs: [] });
  expect((nowMs() - beganMs) / 1_000).toBeCloseTo(20, 0);
  expect((await http.call('POST videos/take?group=typo')).json).toMatchObject({
    status: 409,
    detail: expect.stringContaining('?group='),
  });

  const taken = take('', 2);
  await sleep(1_000);
  const { json } = await http.call(
    'POST videos/jobs?tag=t&orderingKey=k&properties=a=1=2&properties=b=',
    Uint8Array.of(255, 0),
  );
  const fields = { attempt: 1, tag: 't', orderingKey: 'k', properties: { a: '1=2', b: '' }, base64: '/wA=' };
  expect(await taken).toEqual([{ receipt: expect.any(String), msgId: json.msgId, ...fields }]);
});

scenario('takes whose clients have left use no rate, and others go on', async ({ videos, http, take, sleep }) => {
  await videos.limit({ messages: 1, perMs: 60_000 });
  const left = new AbortController();
  const gone = ['a', 'a', 'b'].map((name) => http.call(`POST videos/take?worker=${name}`, '', left));
  await sleep(1_000);
  const namesake = take('worker=a', 10);
  await sleep(1_000);
  left.abort();
  for (const answer of gone) expect((await answer).json).toEqual({ jobs: [] });

  await videos.add('x');
  expect(await namesake).toMatchObject([{ attempt: 1 }]);
});

scenario(
  'a job on its way to a client that leaves is returned',
  async ({ videos, http, take, report, sleep, setRoundTrip, useProgress }) => {
    await useProgress();
    setRoundTrip('a', 200);
    for (const afterMs of [50, 150, 300]) {
      await videos.add('x');
      const left = new AbortController();
      void sleep(afterMs).then(() => left.abort());
      expect((await http.call('POST videos/take', '', left)).json).toEqual({ jobs: [] });
      const [job] = await take();
      expect(job?.attempt).toBe(1);
      await report(job, 'finish');
    }
  },
);

scenario('a stopping broker ends its takes although their leader is silent', async ({ http, sleep, kill, nowMs }) => {
  const stop = new AbortController();
  const answer = http.call('POST videos/take', '', stop);
  await sleep(1_000);
  kill('a', 'power');
  stop.abort();
  const stoppedMs = nowMs();
  expect((await answer).json).toEqual({ jobs: [] });
  expect(nowMs() - stoppedMs).toBeLessThan(1_100);
});

scenario(
  'a job whose answer has waited for a leader is reserved anew',
  async ({ videos, take, sleep, kill, start, setRoundTrip, useProgress }) => {
    await useProgress();
    await videos.add('x');
    setRoundTrip('a', 200);
    const taken = take('invisibleMs=15s');
    await sleep(280);
    kill('a');
    await sleep(10_000);
    start('a');
    expect(await taken).toHaveLength(1);
    expect(await take('', 13)).toEqual([]);
  },
);

scenario('pauses, limits and fairness apply, and a fair worker can hold many jobs', async ({ videos, take }) => {
  await videos.limit({ concurrency: 150, fair: true });
  await videos.addMany([
    ...times(200, () => ({ body: 'flood', orderingKey: 'flood' })),
    { body: 'small', orderingKey: 'small' },
  ]);
  await videos.pause();
  expect(await take('', 1)).toEqual([]);
  await videos.resume();
  expect((await take('max=2', 1)).map(({ body }) => body)).toContain('small');
  while ((await take('max=10', 1)).length > 0);
  expect(await videos.counts()).toMatchObject({ inProgress: 150 });
});

scenario(
  'higher priorities come first',
  async ({ videos, take }) => {
    for (const priority of [0, 2, 1]) await videos.add(`${priority}`, { priority });
    for (const body of ['2', '1', '0']) expect(await take()).toMatchObject([{ body }]);
  },
  { priorities: 3 },
);

scenario(
  'keys keep their order beside a Node worker, in three broker groups',
  async ({ videos, admin, http, sleep }) => {
    await videos.register();
    await admin.setGroupSettings('videos', { order: 'key' });
    await videos.addMany(times(120, (at) => ({ body: `${at}`, orderingKey: `key-${at % 6}` })));
    const runs: { by: string; at: number }[] = [];
    const run = (by: string, body: string) =>
      sleep(1 + ((Number(body) * 37) % 90)).then(() => runs.push({ by, at: Number(body) }));
    await videos.work((job) => run('node', job.text()), { concurrency: 1 });
    for (const name of ['x', 'y'])
      new HttpWorker(http, 'videos', 'max=2', async ({ body, attempt }) =>
        attempt === 1 && body.endsWith('7') ? ['fail'] : ['finish', await run(name, body)],
      );

    await videos.idle();
    expect(new Set(runs.map(({ by }) => by)).size).toBe(3);
    for (let key = 0; key < 6; key++)
      expect(runs.map(({ at }) => at).filter((at) => at % 6 === key)).toEqual(times(20, (n) => 6 * n + key));
  },
  SPREAD,
);

scenario(
  'a broker group that is away costs one take its time, and not each',
  async ({ videos, take, kill, nowMs }) => {
    const added = await videos.addMany(times(60, (at) => ({ body: 'x', orderingKey: `key-${at}` })));
    await take();
    kill('b');
    const beganMs = nowMs();
    for (const _ of added.filter(({ brokerName }) => brokerName !== 'b').slice(1))
      expect(await take('', 20)).toHaveLength(1);
    expect(nowMs() - beganMs).toBeLessThan(5_000);
  },
  SPREAD,
);

scenario(
  'an empty take names a broker group that is away, and fails only if all are',
  async ({ http, take, kill }) => {
    await take();
    kill('b');
    for (const seconds of [0, 20]) {
      const answer = await http.send('POST videos/take', '', waiting(seconds));
      expect(await read(answer)).toMatchObject({ status: 200, json: { jobs: [] } });
      expect(answer.headers['ledgermq-warning']).toMatch(/broker group b\b/);
    }

    kill('a');
    kill('c');
    expect(await http.call('POST videos/take')).toMatchObject({ status: 503 });
  },
  SPREAD,
);

scenario(
  'a waiting take finds a job in any of three broker groups within about a second',
  async ({ videos, take, report, sleep, nowMs }) => {
    for (let at = 0; at < 20; at++) {
      const taken = take('', 20);
      await sleep(1_000 + 170 * at);
      await videos.add('x');
      const addedMs = nowMs();
      const [job] = await taken;
      expect(nowMs() - addedMs).toBeLessThan(1_200);
      await report(job, 'finish');
    }
  },
  SPREAD,
);

scenario('a text comes without its byte order mark, which parsers of JSON refuse', async ({ http, take }) => {
  await http.call('POST videos/jobs', '\uFEFF{"name":"müller"}', { headers: { 'content-type': 'application/json' } });
  expect(await take()).toMatchObject([{ body: '{"name":"müller"}' }]);
});

scenario(
  'a take looks past waiting jobs, and `earlier` says where further results are',
  async ({ app, admin, videos, take }) => {
    await admin.createTopic('parts', SPREAD);
    const parts = app.jobs('parts', { keepResult: true });
    const after = await parts.addMany(times(75, (at) => ({ body: `${at}` })));
    await videos.addMany([
      ...times(3, () => ({ body: 'whole', after, afterFailures: 'run' as const })),
      { body: 'plain' },
    ]);
    expect(await take()).toMatchObject([{ body: 'plain' }]);

    await parts.work((job) => (job.text() === '74' ? job.deadLetter('broken') : job.text().padEnd(60_000)));
    for (let count = 0; count < 3; count++) {
      const jobs = await take('max=3', 20);
      expect(jobs.map(({ attempt }) => attempt)).toEqual([1]);
      expect(jobs[0]?.earlier?.slice(0, 70).map(({ result }) => Number(result))).toEqual(times(70, (at) => at));
      expect(jobs[0]?.earlier?.slice(70)).toEqual([
        ...after
          .slice(70, 74)
          .map(({ msgId }) => ({ msgId, state: 'finished', resultIn: { topic: 'parts', group: 'parts' } })),
        { msgId: after[74]?.msgId, state: 'deadLetter', reason: 'broken' },
      ]);
    }
  },
);

scenario('idle workers keep out neither senders nor the workers of a busy queue', async ({ admin, client, sleep }) => {
  await admin.createTopic('idle');
  const http = new SocketlessHttp(client(), 8);
  for (let at = 0; at < 6; at++) void http.call('POST idle/take', '', { address: `192.0.2.${at}:1` });
  expect(await http.call('POST idle/take')).toMatchObject({ status: 429 });

  const result = http.call('POST videos/jobs', 'x', waiting(5));
  await sleep(1_000);
  const [job] = (await http.call('POST videos/take')).json.jobs;
  await http.call(`POST videos/attempts/${job.receipt}/finish`, 7);
  expect((await result).json).toMatchObject({ result: 7 });
});

scenario('unread answers are bounded, and cost further jobs no attempt', async ({ videos, http, take }) => {
  // JSON needs six bytes for each of these.
  for (let count = 0; count < 7; count++) await videos.add(new Uint8Array(2_000_000));
  const unread = await http.send('POST videos/take');
  for (let count = 0; count < 5; count++) expect((await http.send('POST videos/take')).status).toBe(200);
  expect((await http.send('POST videos/take')).status).toBe(503);
  await read(unread);
  expect((await take('', 5))[0]?.attempt).toBe(1);
});
