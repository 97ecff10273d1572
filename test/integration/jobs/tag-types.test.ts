import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { type CompilerError, compile } from '../../external/package/compile.ts';

const HEAD = `
import { defineJobs, JobFailedError, type BodyOf, type JobBody, type TypedTopic, type AddOptions, type JobId, type JobPage, type JobQueue, type LedgerClient } from ${JSON.stringify(join(import.meta.dirname, '../../../src/index.js'))};
interface Order { order: number }
interface Kinds { welcome: { data: { to: string } }; receipt: { data: Order; result: { url: string } }; cleanup: {} }
declare const client: LedgerClient;
const mails = client.jobs(defineJobs<Kinds>('mails'));
const [welcome, cleanup, receipt] = [() => {}, () => {}, () => ({ url: '' })];`.replaceAll('\n', ' ');

const RIGHT = [
  "(await mails.outcome(await mails.add({ order: 7 }, { tag: 'receipt', keepResult: true }))).result?.url satisfies string | undefined",
  "{ const end = await mails.outcome(await mails.add({ order: 7 }, { tag: 'receipt' })); if (end.state === 'finished') end.result.url.at(0) }",
  "for (const job of await mails.addMany([1, 2].map((order) => ({ tag: 'receipt', body: { order } })))) (await mails.outcome(job)).result?.url",
  "await mails.add({ to: '' }, { tag: 'welcome', after: await mails.addMany([{ tag: 'cleanup', body: {} }, { tag: 'receipt', body: { order: 1 } }]) })",
  'await mails.work({ welcome: ({ data }) => data.to, cleanup, receipt: async ({ data }) => ({ url: data.order.toFixed() }) })',
  'await mails.work({ welcome, cleanup, receipt: { handler: ({ data }) => ({ url: data.order.toFixed() }), maxAttempts: 2 } }, { concurrency: 5 })',
  "await mails.setSchedule('cleanup', { everyMs: 1000, skipIfUnfinished: true })",
  "await mails.setSchedule('welcome', { everyMs: 1000, job: { body: { to: '' } } })",
  "await mails.setSchedule('nightly', { cron: '@daily', job: { tag: 'receipt', body: { order: 1 } } })",
  "client.jobs<Order>('orders') satisfies JobQueue<Order, Order>",
  "await client.jobs<Order>('orders').work({ any: { handler: ({ data }) => data.order, consumeTimeoutMs: 5000 } })",
  '<Data extends JobBody>(name: string, data: Data, options?: AddOptions) => client.jobs<Data>(name).add(data, options)',
  '<Data extends object>(name: string, data: Data[]) => client.jobs<Data>(name).addMany(data.map((body) => ({ body })))',
  '<Data,>(queue: JobQueue<Data>, data: Data) => queue.add(data)',
  '<Topic extends TypedTopic>(topic: Topic, data: BodyOf<Topic>) => client.jobs(topic).add(data)',
  'await mails.create({ priorities: 4 })',
  "await client.jobs(JSON.parse('')).add('x')",
  "(await mails.result(await mails.add({ order: 7 }, { tag: 'receipt', keepResult: true }))).url satisfies string",
  "await mails.setSchedule('cleanup', { everyMs: 1000, job: { keepResult: 'state' } })",
  "{ const job = await mails.add({}, { tag: 'cleanup', keepResult: 'state' }); await mails.get(job); await mails.remove(job) }",
  "(await client.jobs<Order, number>('orders').result({ dedupKey: '7' })).toFixed()",
  "for await (const job of mails.listAll({ state: 'deadLetter' })) await mails.retry(job)",
  "mails.list({ state: 'waiting' }) satisfies Promise<JobPage>",
  "(id: JobId): string => (typeof id === 'string' ? id : id.dedupKey)",
  "(error: unknown) => error instanceof JobFailedError && error.state === 'skipped' && error.reason.length",
];

const WRONG: readonly (readonly [line: string, message: string])[] = [
  ["await mails.add({ order: 7 }, { tag: 'recipt' })", `Did you mean '"receipt"'?`],
  ["await mails.add({ to: '' }, { tag: 'receipt' })", "'to' does not exist in type 'Order'"],
  ['await mails.add({ order: 7 }, { delayMs: 5 })', "Property 'tag' is missing"],
  ["await mails.addMany([{ tag: 'receipt', body: { to: '' } }])", 'Order'],
  ['await mails.work({ welcome, cleanup })', "Property 'receipt' is missing"],
  ['await mails.work({ welcome, cleanup, receipt, recipt: receipt })', "Did you mean to write 'receipt'?"],
  [
    'await mails.work({ welcome: ({ data }) => data.order, cleanup, receipt })',
    "Property 'order' does not exist on type '{ to: string; }'",
  ],
  [
    'await mails.work({ welcome, cleanup, receipt: async () => ({ url: 7 }) })',
    "Type 'number' is not assignable to type 'string'",
  ],
  [
    "(await mails.outcome(await mails.add({ order: 7 }, { tag: 'receipt' }))).result?.link",
    "Property 'link' does not exist",
  ],
  ["await mails.setSchedule('nightly', { cron: '@daily' })", "Property 'job' is missing"],
  ["await mails.setSchedule('welcome', { cron: '@daily' })", "Property 'job' is missing"],
  ["(await client.jobs<Order, number>('orders').result('')).url", "Property 'url' does not exist on type 'number'"],
  ["await mails.add({}, { tag: 'cleanup', keepResult: 'value' })", 'KeepResult'],
  ["await mails.state(mails.add({}, { tag: 'cleanup' }))", 'JobRef'],
  ["await client.jobs('counts').add(5)", 'JobBody'],
  ["defineJobs<{ sms: { data: string } }>('texts')", "Type 'string' is not assignable to type 'object'"],
];

const LINES = [HEAD, ...RIGHT, ...WRONG.map(([line]) => line)];
let errors: CompilerError[];

beforeAll(() => {
  const dir = mkdtempSync(join(tmpdir(), 'tag-types-'));
  writeFileSync(join(dir, 'program.mts'), LINES.join(';\n'));
  errors = compile([join(dir, 'program.mts')]);
  rmSync(dir, { recursive: true });
}, 300_000);

const errorsIn = (code: string): string[] =>
  errors.filter(({ line }) => LINES[line - 1] === code).map(({ text }) => text);

test('right programs compile', () => {
  expect([HEAD, ...RIGHT].flatMap((code) => errorsIn(code).map((text) => `${code}\n${text}`))).toEqual([]);
});

test.each(WRONG)('%s does not compile', (code, message) => {
  expect(errorsIn(code)).toEqual([expect.stringContaining(message)]);
});
