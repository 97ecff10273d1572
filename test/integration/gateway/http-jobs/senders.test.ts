import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { openDashboard } from '../../../../src/cli/commands/open-dashboard.ts';
import { bodyStartOf, contentOf } from '../../../../src/dashboard/search/content.ts';
import { LedgerClient } from '../../../../src/index.ts';
import { cli } from '../../../tools/support/cli/run.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';
import { call } from './http.ts';

let broker: OneBroker;
let client: LedgerClient;
const http = (line: string, options?: Parameters<typeof call>[2]) => call(broker.port, line, options);

beforeAll(async () => {
  broker = await OneBroker.start(() => ({ autoCreateTopics: 'on' }));
  client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
}, 60_000);

afterAll(async () => {
  await client.close();
  await broker[Symbol.asyncDispose]();
});

test('beyond a quota, a job waits briefly until it is stored', async () => {
  await client.admin().setQuota({ namespace: 'slow' }, { bytesPerSecond: 1_000 });
  await http('POST slow%25mails/jobs', { body: crypto.getRandomValues(new Uint8Array(2_000)) });
  expect(await http('POST slow%25mails/jobs')).toMatchObject({ status: 201 });
}, 60_000);

test('jobs that a quota would delay beyond their timeout get 429', async () => {
  await client.admin().setQuota({ namespace: 'late' }, { bytesPerSecond: 100 });
  await http('POST late%25mails/jobs', { body: crypto.getRandomValues(new Uint8Array(25_000)) });
  // After a timeout, the second job would never have been sent, and would know of no quota.
  for (let count = 0; count < 2; count++) {
    const refused = await http('POST late%25mails/jobs');
    expect(refused).toMatchObject({ status: 429, json: { code: 'QUOTA_EXCEEDED' } });
    expect(Number(refused.headers['retry-after'])).toBeGreaterThan(30);
  }
}, 25_000);

test('beyond a quota, a job that would wait for long gets 429 and is not stored, and other queues go on', async () => {
  await client.admin().setQuota({ namespace: 'shop' }, { bytesPerSecond: 1_000 });
  // The next job would wait for 25 s, which its timeout allows.
  expect(await http('POST shop%25mails/jobs', { body: crypto.getRandomValues(new Uint8Array(25_000)) })).toMatchObject({
    status: 201,
  });
  const refused = await http('POST shop%25mails/jobs');
  expect(refused).toMatchObject({ status: 429, json: { code: 'QUOTA_EXCEEDED' } });
  expect(Number(refused.headers['retry-after'])).toBeGreaterThan(1);
  expect(await http('POST unlimited/jobs')).toMatchObject({ status: 201 });
  expect(await client.jobs('shop%mails').counts()).toMatchObject({ waiting: 1 });
}, 60_000);

test('a bulk waits for its quota', async () => {
  await client.admin().setQuota({ namespace: 'news' }, { bytesPerSecond: 1_000 });
  await http('POST news%25mails/jobs', { body: crypto.getRandomValues(new Uint8Array(4_000)) });
  expect(await http('POST news%25mails/bulk', { body: '{"jobs":[{"body":1}]}' })).toMatchObject({
    status: 200,
  });
}, 60_000);

const NAME = '"Müller €"';
const IN_WINDOWS_1252 = Buffer.from('"Müller \x80"', 'latin1');
const typed = (parameters: string) => ({ 'content-type': `application/json${parameters}` });

test.each([
  ['declared Latin-1', '; charset=ISO-8859-1', IN_WINDOWS_1252],
  ['declared UTF-16', ';Charset="UTF-16LE"', Buffer.from('"M\\u00fcller \\u20ac"', 'utf16le')],
  ['UTF-16 with a mark', '', Buffer.from(`\ufeff${NAME}`, 'utf16le')],
  ["Java's UTF-16", '; charset=UTF-16', Buffer.from(`\ufeff${NAME}`, 'utf16le').swap16()],
  ['UTF-8 with a mark', '', Buffer.from(`\ufeff${NAME}`)],
])('%s keeps its bytes, and is read as it was meant', async (_, parameters, body) => {
  const { json, headers } = await http('POST names/jobs', { body, headers: typed(parameters) });
  const { message } = (await client.jobs('names').get(json.msgId)) ?? {};
  expect([message?.data, message?.properties, Buffer.from(message?.body ?? [])]).toEqual(['Müller €', {}, body]);
  expect(headers).not.toHaveProperty('ledgermq-warning');
  expect((await http('POST names/take')).json.jobs[0].body).toMatch(/"M(ü|\\u00fc)ller/);
});

test.each(['jobs', 'bulk'])('text that is declared as ASCII must be ASCII (%s)', async (route) => {
  const post = (name: string) =>
    http(`POST ascii-${route}/${route}`, { body: `{"jobs":[{"body":${name}}]}`, headers: typed('; charset=US-ASCII') });
  expect(await post(NAME)).toMatchObject({ status: 415, json: { detail: expect.stringContaining('not ASCII') } });
  await post('"Miller"');
  expect(await client.jobs(`ascii-${route}`).counts()).toMatchObject({ waiting: 1 });
});

test.each([
  ['application/octet-stream; charset=ISO-8859-1', '89504e47'],
  ['audio/mpeg; charset=UTF-8', 'fffe9064'],
  ['application/x-www-form-urlencoded', '89504e47'],
])('a worker gets the exact bytes of %s that cannot be read as text', async (type, hex) => {
  const body = Buffer.from(hex, 'hex');
  await http('POST files/jobs', { body, headers: { 'content-type': type } });
  expect((await http('POST files/take')).json.jobs).toMatchObject([{ base64: body.toString('base64') }]);
});

test('commands, pages and logs show a job in its charset, and --json keeps its bytes', async () => {
  const { msgId } = (await http('POST shown/jobs', { body: IN_WINDOWS_1252, headers: typed('; charset=latin1') })).json;
  const printed = async (line: string) => (await cli([...line.split(' '), '--endpoint', broker.endpoint])).stdout;
  expect(await printed(`message get ${msgId}`)).toContain(NAME);
  expect(await printed(`message get ${msgId} --json`)).toContain(IN_WINDOWS_1252.toString('base64'));
  expect(await printed('group jobs shown --state waiting')).toContain(NAME);

  const { message } = (await client.jobs('shown').get(msgId)) ?? {};
  expect(message && [contentOf(message).text, bodyStartOf(message)?.text, message.toJSON()['body']]).toEqual([
    NAME,
    NAME,
    NAME,
  ]);

  const [{ receipt }] = (await http('POST shown/take')).json.jobs;
  await http(`POST shown/attempts/${receipt}/fail?retry=false`);
  expect(await printed('dlq list shown')).toContain(NAME);
  const [{ letter }] = JSON.parse(await printed('dlq list shown --json')).letters;
  expect(await printed(`dlq show shown ${letter}`)).toContain(NAME);
}, 60_000);

test('the charset stays with a job that has a result and a key, also in the retry of its dead letter', async () => {
  const jobs = client.jobs('retried');
  const seen: unknown[] = [];
  await using _worker = await jobs.work(
    ({ data }) => {
      if (seen.push(data) === 1) throw new Error('not yet');
    },
    { maxAttempts: 1, onError() {} },
  );
  const headers = { ...typed('; charset=latin1'), prefer: 'wait=60', 'idempotency-key': 'k' };
  expect(await http('POST retried/jobs', { body: IN_WINDOWS_1252, headers })).toMatchObject({
    json: { state: 'deadLetter' },
  });
  await jobs.retryAll();
  await jobs.idle();
  expect(seen).toEqual(['Müller €', 'Müller €']);
}, 60_000);

test.each([
  ['GBK', '女', 'c5ae'],
  ['EUC-KR', '책', 'c3a5'],
  ['windows-1251', 'Её', 'c5b8'],
  ['ISO-8859-1', 'Ã¼', 'c3bc'],
])('%s is obeyed in every body, although its bytes are valid UTF-8, too', async (charset, text, hex) => {
  const headers = typed(`; charset=${charset}`);
  const around = (before: string, after = before) => ({
    headers,
    body: Buffer.concat([Buffer.from(before), Buffer.from(hex, 'hex'), Buffer.from(after)]),
  });
  const queue = `in-${charset}`;
  const take = async () => (await http(`POST ${queue}/take`, { headers: { prefer: 'wait=60' } })).json.jobs[0];

  await http(`POST ${queue}/jobs?keepResult`, around('"'));
  const single = await take();
  await http(`POST ${queue}/attempts/${single.receipt}/finish`, around('"'));
  expect([single.body, await client.jobs(queue).result(single.msgId)]).toEqual([`"${text}"`, text]);

  await http(`POST ${queue}/bulk`, around('{"jobs":[{"body":{"name":"', '"}}]}'));
  const ofBulk = await take();
  await http(`POST ${queue}/attempts/${ofBulk.receipt}/fail?retry=false`, around(''));
  expect(JSON.parse(ofBulk.body)).toEqual({ name: text });
  expect(await client.jobs(queue).state(ofBulk.msgId)).toMatchObject({ reason: expect.stringContaining(text) });
});

test.each([
  ['text/plain', '00'],
  ['text/plain', 'fc'],
  ['text/plain; charset=US-ASCII', 'fc'],
  ['text/plain; charset=unheard-of', '21'],
])('an error in %s that ends with the byte %s fails its job', async (type, hex) => {
  const { msgId } = (await http('POST garbled/jobs', { body: '1' })).json;
  const [{ receipt }] = (await http('POST garbled/take', { headers: { prefer: 'wait=60' } })).json.jobs;
  const body = Buffer.concat([Buffer.from('bad input: '), Buffer.from(hex, 'hex')]);
  const headers = { 'content-type': type };

  expect(await http(`POST garbled/attempts/${receipt}/fail?retry=false`, { body, headers })).toMatchObject({
    status: 204,
  });
  expect(await client.jobs('garbled').state(msgId)).toMatchObject({ reason: expect.stringContaining('bad input: ') });
});

test.each([
  ['application/json', IN_WINDOWS_1252.toString('hex'), 'not UTF-8'],
  ['text/plain', '4dfc', 'not UTF-8'],
  ['application/xml; charset=utf-8', '4dfc', 'not UTF-8'],
  ['text/plain; charset=Shift_JIS', '41ff42', 'not SHIFT_JIS'],
  ['text/plain', '4d006100', 'a zero byte'],
  ['application/json; charset=utf-8', '3100', 'a zero byte'],
  ['application/json; charset=UTF-32', 'fffe000031000000', '"UTF-32" is not known'],
])('%s that is no text in its charset gets 415, and is not stored', async (type, hex, cause) => {
  await client.jobs('unread').register();
  const request = { body: Buffer.from(hex, 'hex'), headers: { 'content-type': type } };
  for (const route of ['jobs', 'bulk'])
    expect(await http(`POST unread/${route}`, request)).toMatchObject({
      status: 415,
      json: { detail: expect.stringContaining(cause) },
    });
  expect(await client.jobs('unread').counts()).toMatchObject({ waiting: 0 });
});

test.each([
  ['application/json', '{"to":'],
  ['application/json', ''],
  ['application/cloudevents+json; charset=utf-8', '{} {}'],
])('%s that is not JSON gets 400, and is not stored: %j', async (type, body) => {
  await client.jobs('broken').register();
  expect(await http('POST broken/jobs', { body, headers: { 'content-type': type } })).toMatchObject({
    status: 400,
    json: { detail: expect.stringContaining('the body is not JSON') },
  });
  expect(await client.jobs('broken').counts()).toMatchObject({ waiting: 0 });
  expect(await http('POST lines/jobs', { body, headers: { 'content-type': 'application/x-ndjson' } })).toMatchObject({
    status: 201,
  });
});

test('the jobs of a bulk are counted before it is parsed', async () => {
  // A parser would fail at the end of these texts.
  for (const start of ['{"jobs":[', '['])
    expect(await http('POST counted/bulk', { body: `${start}${'{},'.repeat(1_000)}{} broken` })).toMatchObject({
      status: 400,
      json: { detail: expect.stringContaining('a bulk can have 1000 jobs') },
    });

  const jobs = Array.from({ length: 1_000 }, () => ({ body: ['"]]},,\\', 2], tag: 'a' }));
  expect((await http('POST counted/bulk', { body: JSON.stringify({ jobs }) })).json.jobs).toHaveLength(1_000);
});

test('commands and the dashboard show results and progress with all their digits', async () => {
  const note = '{"done":1.0,"total":2,"id":1234567890123456789}';
  const { msgId } = (await http('POST digits/jobs?keepResult')).json;
  const [{ receipt }] = (await http('POST digits/take')).json.jobs;
  const output = async (line: string) => (await cli([...line.split(' '), '--endpoint', broker.endpoint])).stdout;
  const pages = await openDashboard({ endpoints: [broker.endpoint] }, 0);
  onTestFinished(() => pages.close());
  const { origin, hash } = new URL(pages.url);
  const headers = { authorization: `Bearer ${hash.replace(/.*=/, '')}` };
  const page = async (path: string) => (await fetch(`${origin}/ui/api/${path}`, { headers })).text();

  await http(`POST digits/attempts/${receipt}/renew`, { body: note });
  expect(await output('group jobs digits --state in-progress')).toContain(note);
  expect(await page('jobs?group=digits&topic=digits&state=inProgress')).toContain('"progress":{"done":1,"total":2}');

  await http(`POST digits/attempts/${receipt}/finish`, { body: note });
  for (const flags of ['', ' --json', ' --topic digits', ' --topic digits --json'])
    expect(await output(`message status ${msgId}${flags}`)).toContain(note);
  expect(await page(`message?id=${msgId}`)).toContain(note);
  expect(await page('jobs?group=digits&topic=digits&state=finished')).toContain('1234567890123456789');
});

test("an idle connection outlasts the 600 s of Google's balancer", async () => {
  const { headers } = await http('POST kept/jobs', { headers: { connection: 'keep-alive' } });
  expect(headers['keep-alive']).toBe('timeout=620');
});
