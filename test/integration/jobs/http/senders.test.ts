import { expect } from 'vitest';
import { SPREAD, scenario, waiting } from './scene.ts';

const KEYED = { headers: { 'idempotency-key': 'import' } };

scenario('a bulk keeps bodies and options, and its key stores it once', async ({ http, take }) => {
  const bulk = `{"jobs":[{"body":"text","tag":"t","properties":{"a":"1"},"ttlMs":null},{"body":{"id":9223372036854775807},"dedupKey":7},
    {"base64":"/wA=","keepResult":true},{"body":"","delayMs":"1h","properties":[]}]}`;
  const { jobs } = (await http.call('POST videos/bulk', bulk, KEYED)).json;
  expect((await http.call('POST videos/bulk', bulk, KEYED)).json.jobs).toEqual(
    jobs.map((job: object) => ({ ...job, duplicate: true })),
  );
  expect(await take('max=9')).toMatchObject([
    { msgId: jobs[0].msgId, body: 'text', tag: 't', properties: { a: '1' } },
    { body: '{"id":9223372036854775807}' },
    { base64: '/wA=' },
  ]);
  expect((await http.call('GET videos/jobs?dedupKey=import/3')).json).toMatchObject({
    msgId: jobs[3].msgId,
    state: 'delayed',
  });
  expect((await http.call('GET videos/jobs?dedupKey=7')).json).toMatchObject({ msgId: jobs[1].msgId });
});

scenario(
  'a delayed job of a topic that another group reads is removed only with cancelDelayed',
  async ({ http, app }) => {
    const path = 'videos/jobs?dedupKey=7';
    await http.call(`POST ${path}&delayMs=1h`);
    await app.consumer({ group: 'audit', topic: 'videos', consumeFromWhere: 'first', handler() {} }).start();

    expect((await http.call(`DELETE ${path}`)).json).toMatchObject({
      status: 409,
      detail: expect.stringContaining('?cancelDelayed'),
    });
    expect(await http.call(`DELETE ${path}&cancelDelayed`)).toMatchObject({ status: 204 });
  },
);

scenario('a job replaces the one with its key, but not under an Idempotency-Key', async ({ http, take }) => {
  await http.call('POST videos/jobs?dedupKey=k&delayMs=365d', 'delayed');
  expect(await http.call('POST videos/jobs?dedupKey=k&replace=true', 'single')).toMatchObject({ status: 201 });
  const bulk = { jobs: [{ body: 'last', dedupKey: 'k', replace: true }] };
  expect((await http.call('POST videos/bulk', bulk)).json.jobs).toMatchObject([{ duplicate: false }]);

  expect(await http.call('POST videos/jobs?replace=true', 'no key')).toMatchObject({ status: 400 });
  expect(await http.call('POST videos/jobs?replace=true', 'keyed', KEYED)).toMatchObject({ status: 400 });
  expect(await http.call('POST videos/bulk', bulk, KEYED)).toMatchObject({ status: 400 });
  expect(await take('max=9')).toMatchObject([{ body: 'last' }]);
});

for (const [replace, bodies] of [
  ['true', ['new']],
  ['waiting', ['new', 'old']],
] as const)
  scenario(`replace=${replace} decides whether a running job comes again`, async ({ http, take }) => {
    await http.call('POST videos/jobs?dedupKey=k', 'old');
    const [old] = await take();
    await http.call(`POST videos/jobs?dedupKey=k&replace=${replace}`, 'new');
    expect(await http.call(`POST videos/attempts/${old?.receipt}/return`)).toMatchObject({ status: 204 });

    const taken = [...(await take('max=9')), ...(await take('max=9'))];
    expect(taken.map(({ body }) => body).sort()).toEqual(bodies);
    expect(await http.call(`POST videos/jobs?replace=${replace}`, 'keyed', KEYED)).toMatchObject({ status: 400 });
  });

scenario('a bulk with a key twice in an object stores nothing', async ({ videos, http }) => {
  for (const [bulk, name] of [
    ['{"jobs":[{"body":1}],"jobs":[{"body":2}]}', 'jobs'],
    ['{"jobs":[{"body":1},{"body":2,"delayMs":60000,"delayMs":0}]}', 'jobs[1].delayMs'],
    ['{"jobs":[{"body":{"to":[{"id":1,"\\u0069d":2}]}}]}', 'jobs[0].body.to[0].id'],
  ] as const) {
    const { status, json } = await http.call('POST videos/bulk', bulk);
    expect([status, json.detail]).toEqual([400, expect.stringContaining(` ${name} twice`)]);
  }

  const alike = '{"jobs":[{"body":{"a":{"b":1},"a.b":2,"b":"\\"b\\":"}},{"body":{"a":1}}]}';
  expect(await http.call('POST videos/bulk', alike)).toMatchObject({ status: 200 });
  expect(await videos.counts()).toMatchObject({ waiting: 2, delayed: 0 });
});

scenario('a result or a progress with a key twice is refused, and its attempt goes on', async ({ http, take }) => {
  await http.call('POST videos/jobs?keepResult', '1');
  const receipt = (await take())[0]?.receipt;
  for (const route of ['renew', 'finish']) {
    const { status, json } = await http.call(`POST videos/attempts/${receipt}/${route}`, '{"n":1,"n":2}');
    expect([status, json?.detail]).toEqual([400, expect.stringContaining(' n twice')]);
  }
  expect(await http.call(`POST videos/attempts/${receipt}/finish`, '{"n":1}')).toMatchObject({ status: 204 });
});

scenario('a bulk with one wrong job stores none', async ({ videos, http }) => {
  const wrongOptions = [
    ...[
      { delayMs: '3661d' },
      { deliverAt: '+3661d' },
      { delayMs: 1, delayTimeLevel: 1 },
      { ttlMs: 0 },
      { priority: 1 },
      { tag: ['a'] },
    ],
    ...[
      { dedupUntil: 'finished' },
      { dedupKey: 'k'.repeat(999) },
      { properties: { a: 1 } },
      { properties: { TAGS: 'a' } },
    ],
    ...[{ group: 'g' }, { after: [] }, { base64: 'AA==' }, { body: null }, { body: null, base64: 'no base64!' }],
  ];
  for (const wrong of [null, 'x', ...wrongOptions.map((options) => ({ body: 'x', ...options }))]) {
    const { json } = await http.call('POST videos/bulk', { jobs: [{ body: 'right' }, wrong] });
    expect(json, JSON.stringify(wrong)).toMatchObject({ status: 400, detail: expect.stringContaining('jobs[1]') });
    expect(json.detail).not.toMatch(/\w\(\)|client/);
  }
  for (const bulk of ['', [], { jobs: [], tag: 'a' }, { jobs: Array(1_001).fill({ body: 'x' }) }])
    expect(await http.call('POST videos/bulk', bulk)).toMatchObject({ status: 400 });
  expect((await http.call('POST videos/bulk', { jobs: [{ data: 1 }] })).json.detail).toContain('either body or base64');
  expect((await http.call('POST videos/bulk?keepResult', { jobs: [] })).json.detail).toContain('to each job');
  expect(await videos.counts()).toMatchObject({ waiting: 0, delayed: 0 });
});

scenario(
  'a partly stored bulk gets 504, and its repetition stores the rest',
  async ({ videos, http, kill, start }) => {
    const bulk = { jobs: Array(30).fill({ body: 'x' }) };
    await videos.register();
    kill('b');
    expect((await http.call('POST videos/bulk', bulk, KEYED)).json).toMatchObject({
      status: 504,
      detail: expect.stringMatching(/of the 30/),
    });
    start('b');
    expect(await http.call('POST videos/bulk', bulk, KEYED)).toMatchObject({ status: 200 });
    expect(await videos.counts()).toMatchObject({ waiting: 30 });
  },
  SPREAD,
);

scenario(
  'a key finds and removes its newest job, also when it is free again',
  async ({ http, take, report }) => {
    const path = 'videos/jobs?dedupKey=video+7';
    const add = async (): Promise<string> =>
      (await http.call(`POST ${path}&dedupUntil=finished&keepResult`)).json.msgId;
    const first = await add();
    const [job] = await take();
    expect(await http.call(`GET ${path}`, '', waiting(1))).toMatchObject({
      status: 202,
      json: { msgId: first, state: 'inProgress' },
    });
    expect((await http.call(`DELETE ${path}`)).json).toMatchObject({
      status: 409,
      detail: expect.stringContaining('force=true'),
    });
    await report(job, 'finish', 1);
    expect((await http.call(`GET ${path}`)).json).toEqual({ msgId: first, state: 'finished', result: 1 });

    await add();
    expect(await http.call(`DELETE ${path}`)).toMatchObject({ status: 204 });
    expect(await take()).toEqual([]);
    for (const method of ['GET', 'DELETE']) {
      expect(await http.call(`${method} ${path}0`)).toMatchObject({ status: 404 });
      expect(await http.call(`${method} videos/jobs/${first}?dedupKey=7`)).toMatchObject({ status: 400 });
      expect((await http.call(`${method} videos/jobs/7`)).json.detail).toMatch(/is no msgId.*jobs\?dedupKey=KEY/);
    }
  },
  SPREAD,
);
