import { once } from 'node:events';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { QUERIES } from '../../../../src/gateway/http-jobs/request-options.ts';
import { LedgerClient, NonRetryableError, type PoppedMessage } from '../../../../src/index.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';
import { API, beginUpload, call, resolved } from './http.ts';

const NO_JOB = '0'.repeat(32);
const TRACEPARENT = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01';
const WAIT = { timeout: 60_000 };

let broker: OneBroker;
let client: LedgerClient;
const http = (line: string, options?: Parameters<typeof call>[2]) => call(broker.port, line, options);

// It allows 20 requests, of which 10 may wait.
beforeAll(async () => {
  broker = await OneBroker.start(() => ({ autoCreateTopics: 'on', maxConnections: 80 }));
  client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
}, 60_000);

afterAll(async () => {
  await client.close();
  await broker[Symbol.asyncDispose]();
});

test('the OpenAPI file has the options of each route', () => {
  const described: Record<string, Set<string>> = {};
  for (const [path, { parameters, ...operations }] of Object.entries<{ parameters: object[] }>(API.paths))
    for (const [method, operation] of Object.entries<{ parameters?: object[] }>(operations)) {
      const query = [...parameters, ...(operation.parameters ?? [])]
        .map(resolved)
        .filter((each) => each.in === 'query');
      const route = /\/jobs(\/\{msgId\})?$/.test(path) ? method.toUpperCase() : (path.split('/').at(-1) as string);
      described[route] = new Set([...(described[route] ?? []), ...query.map(({ name }) => name)]);
    }
  // Lists share their path and method with lookups.
  const { list, ...routes } = { ...QUERIES, GET: { ...QUERIES.GET, ...QUERIES.list } };
  expect(described).toEqual(
    Object.fromEntries(Object.entries(routes).map(([route, readers]) => [route, new Set(Object.keys(readers))])),
  );

  const { body, base64, ...ofBulks } = API.components.schemas.BulkJob.properties;
  expect(new Set(['group', ...Object.keys(ofBulks)])).toEqual(described['POST']);
});

test('a job keeps its bytes, options and trace, and Location leads to it behind a prefix', async () => {
  const body = Uint8Array.from({ length: 300_000 }, (_, at) => at % 251);
  const url = `http://127.0.0.1:${broker.port}/ledgermq/v1/queues/shop%25mails/jobs?tag=gr%C3%BC%C3%9F&orderingKey=a+b&group=senders`;
  const answer = await fetch(url, { method: 'POST', body, headers: { traceparent: TRACEPARENT } });
  const { msgId } = (await answer.json()) as { msgId: string };
  expect(answer.status).toBe(201);

  const { message } = (await client.jobs('shop%mails', { group: 'senders' }).get(msgId)) ?? {};
  expect(message).toMatchObject({ tag: 'grüß', orderingKey: 'a b', properties: { traceparent: TRACEPARENT } });
  expect(Buffer.from(body).equals(message?.body as Uint8Array)).toBe(true);
  const found = await fetch(new URL(answer.headers.get('location') as string, url));
  expect(await found.json()).toEqual({ msgId, state: 'waiting' });
}, 60_000);

test('a waiting job, a new one and one of a bulk go next', async () => {
  const jobs = client.jobs('urgent');
  await jobs.create({ queues: 1 });
  const [, late] = await jobs.addMany([{ body: 'old' }, { body: 'late' }]);
  expect(await http(`POST urgent/jobs/${late?.msgId}/run`)).toMatchObject({ status: 204 });
  expect(await http(`POST urgent/jobs/${NO_JOB}/run`)).toMatchObject({ status: 404 });
  expect(await http('POST urgent/jobs?runNow', { body: '1' })).toMatchObject({ status: 201 });
  expect(await http('POST urgent/jobs?runNow&delayMs=5', { body: '2' })).toMatchObject({ status: 400 });
  const bulk = JSON.stringify({ jobs: [{ body: 'plain' }, { body: 'bulk', runNow: true }] });
  expect(await http('POST urgent/bulk', { body: bulk })).toMatchObject({ status: 200 });

  const ran: string[] = [];
  await using _worker = await jobs.work((job) => void ran.push(job.text()), { concurrency: 1 });
  await jobs.idle();
  expect(ran).toEqual(['late', '1', 'bulk', 'old', 'plain']);

  await client.admin().setGroupSettings('urgent', { order: 'queue' });
  await jobs.pause();
  expect(await http('POST urgent/bulk', { body: bulk })).toMatchObject({ status: 409 });
  expect(await jobs.counts()).toMatchObject({ waiting: 0 });
}, 60_000);

test('jobs are listed by state in pages, and finished ones have their times', async () => {
  const jobs = client.jobs('listed');
  await jobs.add('first', { tag: 'mail', dedupKey: 'ann' });
  await jobs.addMany([{ body: Uint8Array.of(0xff) }, { body: 'dies' }, { body: 'later', delayMs: 3_600_000 }]);
  const listed = async (query: string) => (await http(`GET listed/jobs?${query}`)).json;
  const first = await listed('state=waiting&limit=2');
  const second = await listed(`state=waiting&cursor=${first.next}`);
  expect([first.jobs.length, second.jobs.length, second.next]).toEqual([2, 1, null]);

  const handler = (job: PoppedMessage): void => {
    if (job.bodyBytes === 4) throw new NonRetryableError('no address');
  };
  await using _worker = await jobs.work(handler, { onError: () => {} });
  await jobs.idle();
  const times = { waitedMs: expect.any(Number), durationMs: expect.any(Number) };
  expect((await listed('state=finished&key=ann&sinceMs=-1h')).jobs).toMatchObject([{ bodyStart: 'first', ...times }]);
  expect((await listed('state=finished&untilMs=-1h')).jobs).toEqual([]);
  expect((await listed('state=Dead-Letters&error=address')).jobs).toMatchObject([{ bodyStart: 'dies', attempts: 1 }]);
  expect((await listed('state=delayed')).jobs).toMatchObject([{ dueAtMs: expect.any(Number) }]);
  expect((await http('GET listed/times')).json.tags).toMatchObject([{ jobs: 1 }, { tag: 'mail', jobs: 1 }]);

  const wrong = [
    'state=done',
    'state=waiting&untilMs=now',
    'state=finished&limit=0',
    'state=finished&cursor=x',
    'state=finished&dedupKey=ann',
  ];
  for (const query of wrong) expect(await listed(query), query).toMatchObject({ status: 400 });
}, 60_000);

test('a finished job runs again, once for each Idempotency-Key, and keeps its charset', async () => {
  const headers = { 'content-type': 'text/plain; charset=ISO-8859-1' };
  const { msgId } = (await http('POST again/jobs?keepResult', { body: Buffer.from('Zoë', 'latin1'), headers })).json;
  const rerun = (id: string) => http(`POST again/jobs/${id}/rerun`, { headers: { 'idempotency-key': 'once' } });
  expect(await rerun(msgId)).toMatchObject({ status: 409, json: { code: 'JOB_NOT_FINISHED' } });
  expect(await rerun(NO_JOB)).toMatchObject({ status: 404 });

  const jobs = client.jobs('again');
  await using _worker = await jobs.work((job) => job.text());
  await jobs.idle();
  const copy = await rerun(msgId);
  expect(copy).toMatchObject({ status: 201, headers: { location: `../${copy.json.msgId}` } });
  expect(await rerun(msgId)).toMatchObject({ status: 200, json: { msgId: copy.json.msgId, duplicate: true } });
  expect(await jobs.result(copy.json.msgId)).toBe('Zoë');
}, 60_000);

test('a page of events is as the OpenAPI file describes it', async () => {
  const jobs = client.jobs('followed');
  await jobs.create();
  const { next } = (await http('GET followed/events')).json;
  const page = http(`GET followed/events?cursor=${next}&types=finished`, { headers: { prefer: 'wait=50' } });
  const { msgId } = await jobs.add('x', { tag: 'mail', keepResult: true });
  await using _worker = await jobs.work(() => ({ sent: true }));
  expect((await page).json).toMatchObject({ events: [{ msgId, tag: 'mail', result: { sent: true } }], failed: [] });
}, 60_000);

test('requests with one key store one job', async () => {
  const first = await http('POST keyed/jobs?delayMs=5m', { headers: { 'idempotency-key': '"order 7"' } });
  const again = await http('POST keyed/jobs', { headers: { 'idempotency-key': 'order 7' } });
  expect(first).toMatchObject({ status: 201, json: { duplicate: false } });
  expect(again).toMatchObject({ status: 200, json: { duplicate: true, msgId: first.json.msgId } });
  expect(await client.jobs('keyed').counts()).toMatchObject({ delayed: 1, waiting: 0 });
});

test('a request waits for the result, or says that the job goes on', async () => {
  const early = await http('POST sums/jobs', { body: '[1,2]', headers: { prefer: 'wait=0.01' } });
  expect(early).toMatchObject({ status: 202, json: { state: 'waiting' } });
  const path = `sums/jobs/${early.json.msgId.toLowerCase()}`;
  expect(await http(`GET ${path}`, { headers: { prefer: 'wait=0.01' } })).toMatchObject({ status: 202 });

  await using _worker = await client
    .jobs<number[]>('sums')
    .work(({ data }) => data.reduce((a, b) => a + b), { maxAttempts: 1, onError() {} });
  const headers = { prefer: 'respond-async, wait=60' };
  expect(await http(`GET ${path}`, { headers })).toMatchObject({ status: 200, json: { state: 'finished', result: 3 } });
  expect((await http(`GET ${path}`)).json).toEqual({ msgId: early.json.msgId, state: 'finished', result: 3 });
  expect(await http('POST sums/jobs', { body: '[3,4]', headers })).toMatchObject({
    status: 200,
    json: { state: 'finished', result: 7 },
  });
  const stateOnly = await http('POST sums/jobs?keepResult=state', { body: '[5,6]', headers });
  expect(stateOnly.json).toEqual({ msgId: expect.any(String), duplicate: false, state: 'finished' });
  const failed = await http('POST sums/jobs', { body: '[]', headers });
  expect(failed).toMatchObject({
    status: 200,
    json: { state: 'deadLetter', reason: expect.stringContaining('empty array') },
  });
  expect(await http(`GET sums/jobs/${NO_JOB}`, { headers })).toMatchObject({ status: 404 });
}, 60_000);

test('a job is removed, and a running one only by force', async () => {
  const [waiting, running] = [(await http('POST old/jobs?delayMs=1h')).json, (await http('POST old/jobs')).json];
  expect(await http(`DELETE old/jobs/${waiting.msgId}`)).toMatchObject({ status: 204 });
  const [started, mayEnd] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  await using _worker = await client.jobs('old').work(() => {
    started.resolve();
    return mayEnd.promise;
  });
  await started.promise;
  expect(await http(`DELETE old/jobs/${running.msgId}`)).toMatchObject({ status: 409, json: { code: 'JOB_RUNNING' } });
  expect(await http(`DELETE old/jobs/${running.msgId}?force`)).toMatchObject({ status: 204 });
  mayEnd.resolve();
});

test.each<[string, Record<string, string>, number, RegExp]>([
  ['POST refused/jobs?delayms=5', {}, 400, /did you mean delayMs/],
  ['POST refused/jobs?delayMs=3661d', {}, 400, /at most 316224000000 \(ten years\)/],
  ['POST refused/jobs?group=other', {}, 409, /group/],
  ['POST no%20name/jobs', {}, 400, /name/],
  ['POST shop%orders/jobs', {}, 400, /%25/],
  ['GET refused/jobs', {}, 405, /POST …\/jobs adds/],
  [`GET refused/job/${NO_JOB}`, {}, 404, /the paths are/],
  ['GET refused/jobs/7', {}, 400, /32 hexadecimal digits/],
  [`GET refused/jobs/${NO_JOB}`, {}, 404, /has no job/],
  [`GET missing/jobs/${NO_JOB}`, {}, 404, /missing/],
  [`DELETE refused/jobs/${NO_JOB}`, {}, 404, /has no job/],
  ['POST refused/jobs', { 'content-encoding': 'gzip' }, 415, /Content-Encoding/],
  ['POST refused/jobs', { origin: 'http://localhost' }, 403, /web pages/],
  [`GET refused/jobs/${NO_JOB}`, { 'sec-fetch-site': 'cross-site' }, 403, /web pages/],
  [
    `GET refused/jobs/${NO_JOB}`,
    { host: 'rebound.example.com', 'user-agent': 'Mozilla/5.0' },
    403,
    /web pages.*adminHosts/,
  ],
])('%s with %j gets %i', async (line, headers, status, detail) => {
  await client.jobs('refused').register();
  expect(await http(line, { headers })).toMatchObject({
    status,
    json: { status, detail: expect.stringMatching(detail) },
  });
  expect(await client.jobs('refused').counts()).toMatchObject({ waiting: 0, delayed: 0 });
});

test.each([
  ['PowerShell', { host: 'mq.example.com', 'user-agent': 'Mozilla/5.0 (Windows NT 10.0) PowerShell/7.4.0' }],
  ['Java', { connection: 'Upgrade, HTTP2-Settings', upgrade: 'h2c', 'http2-settings': 'AAEAAEAA' }],
  ['Apache HttpClient', { connection: 'Upgrade', upgrade: 'TLS/1.2' }],
])('%s adds a job', async (_, headers) => {
  expect(await http('POST programs/jobs', { headers })).toMatchObject({ status: 201 });
});

test.each([{}, { 'transfer-encoding': 'chunked' }])(
  'a client that sends too much, with %j, reads why',
  async (headers) => {
    const answer = await http('POST large/jobs', { body: new Uint8Array(12 * 1024 * 1024), headers });
    expect(answer).toMatchObject({ status: 413, json: { code: 'MESSAGE_TOO_LARGE' } });
  },
);

test('a body beyond the limit is refused before it is sent', async () => {
  expect(await beginUpload(broker.port, 'large/jobs', 'content-length: 99999999999').answer).toMatch(/ 413 /);
});

test('broken uploads store nothing, and give their places back', async () => {
  for (let count = 0; count < 30; count++) {
    const { socket } = beginUpload(
      broker.port,
      'broken/jobs',
      count % 2 === 0 ? 'content-length: 100' : 'transfer-encoding: chunked',
    );
    await once(socket.resume().end('5\r\nhello\r\n'), 'close');
  }
  await expect.poll(async () => (await http('POST broken/jobs')).status, WAIT).toBe(201);
  expect(await client.jobs('broken').counts()).toMatchObject({ waiting: 1 });
}, 60_000);

test('slow uploads fill only their share, and other clients go on', async () => {
  const uploads = Array.from({ length: 25 }, () => beginUpload(broker.port, 'slow/jobs', 'content-length: 2'));
  const refused: string[] = [];
  for (const { answer } of uploads) void answer.then((text) => text.includes(' 429 ') && refused.push(text));
  await expect.poll(() => refused.length, WAIT).toBe(7);
  expect(refused[0]).toMatch(/retry-after: 1/);
  await client.jobs('slow').add('by WebSocket');
  for (const { socket } of uploads) socket.write('{}');
  await Promise.all(uploads.map(({ answer }) => answer));
  expect(await client.jobs('slow').counts()).toMatchObject({ waiting: 1 + 18 });
}, 60_000);

test('a flood of waiting requests is refused before it adds jobs, and a stopping broker answers the others', async () => {
  await using own = await OneBroker.start(() => ({ autoCreateTopics: 'on', maxConnections: 80 }));
  await using watcher = new LedgerClient({ endpoints: own.endpoint, logger: false });
  await watcher.jobs('flood').register();
  const statuses: number[] = [];
  const all = Array.from({ length: 15 }, async () => {
    statuses.push((await call(own.port, 'POST flood/jobs', { headers: { prefer: 'wait=600' } })).status);
  });
  await expect.poll(() => statuses, WAIT).toEqual(Array(6).fill(429));
  expect(await call(own.port, 'POST flood/jobs')).toMatchObject({ status: 201 });
  await expect.poll(() => watcher.jobs('flood').counts(), WAIT).toMatchObject({ waiting: 9 + 1 });
  await own.server.drain();
  await Promise.all(all);
  expect(statuses.slice(6)).toEqual(Array(9).fill(202));
}, 120_000);

test('a client that leaves while it waits frees its place, and its job stays', async () => {
  await client.jobs('left').register();
  const uploads = Array.from({ length: 9 }, () =>
    beginUpload(broker.port, 'left/jobs', 'content-length: 2', 'prefer: wait=60'),
  );
  for (const { socket } of uploads) socket.write('{}');
  await expect.poll(() => client.jobs('left').counts(), WAIT).toMatchObject({ waiting: 9 });
  const statusOfWait = async () => (await http(`GET left/jobs/${NO_JOB}`, { headers: { prefer: 'wait=1' } })).status;
  expect(await statusOfWait()).toBe(429);
  for (const { socket } of uploads) socket.destroy();
  await expect.poll(statusOfWait, { timeout: 30_000, interval: 200 }).toBe(404);
  expect(await client.jobs('left').counts()).toMatchObject({ waiting: 9 });
});

test('the routes can be closed, and other paths answer a balancer', async () => {
  await using closed = await OneBroker.start(() => ({ httpJobs: 'off' }));
  expect(await call(closed.port, 'POST mails/jobs')).toMatchObject({
    status: 403,
    json: { detail: expect.stringContaining('httpJobs') },
  });
  expect(await (await fetch(`http://127.0.0.1:${broker.port}/v1/queues`)).text()).toContain('is ready');
  expect(broker.events.filter(([name]) => name === 'http jobs ended')).toEqual([]);
}, 60_000);
