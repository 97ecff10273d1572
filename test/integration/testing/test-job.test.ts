import { expect, test, vi } from 'vitest';
import { z } from 'zod';
import { defineTopic, type JobHandler, NonRetryableError, type PoppedMessage } from '../../../src/index.ts';
import { type TestJob, testJob } from '../../../src/testing.ts';

const error = new Error('no mailbox');
const reason = expect.stringContaining('no mailbox');
const fail = (): Promise<never> => Promise.reject(error);
const WORKER = { maxAttempts: 3, retryBackoffBaseMs: 700, retryJitter: false };

test.each<[string, JobHandler, TestJob, object]>([
  ['returns', () => new Set(), {}, { state: 'finished' }],
  ['returns a value that is not wanted', () => 7n, { keepResult: 'state' }, { state: 'finished', result: undefined }],
  [
    'returns a result',
    () => [new Date(0)],
    { keepResult: true },
    { state: 'finished', result: ['1970-01-01T00:00:00.000Z'] },
  ],
  ['throws', fail, { attempt: 2 }, { state: 'retrying', delayMs: 1_400, error, reason }],
  ['calls fail()', (job) => fail().catch(job.fail), {}, { state: 'retrying', delayMs: 700, error, reason }],
  ['throws in its last attempt', fail, { attempt: 3 }, { state: 'deadLetter', error, reason }],
  [
    'acknowledges and then throws',
    (job) => job.ack(7).then(fail),
    { keepResult: true },
    { state: 'finished', result: 7, error },
  ],
  ['gives back without waiting', (job) => void job.giveBack(5_000), {}, { state: 'postponed', delayMs: 5_000 }],
  ['gives up', (job) => job.deadLetter('no mailbox'), {}, { state: 'deadLetter', reason }],
  ['backs off', (job) => job.backOff(900), {}, { state: 'postponed', delayMs: 900, backOff: 'group' }],
  [
    'backs its key off',
    (job) => job.backOff(900, { only: 'key' }),
    {},
    { state: 'postponed', delayMs: 900, backOff: 'key' },
  ],
  ['asks for more time', (job) => job.changeInvisibleTime(600_000), {}, { state: 'finished' }],
  ['reports progress', (job) => Promise.all([1, 2, 3].map(job.setProgress)), {}, { state: 'finished', progress: 3 }],
  ['writes a line', (job) => job.log('page %d', 7), {}, { state: 'finished', lines: ['page 7'] }],
])('a handler that %s', async (_title, handler, job, ended) => {
  expect(await testJob(handler, job, WORKER)).toStrictEqual(ended);
});

test.each<[string, JobHandler, string]>([
  ['a NonRetryableError', () => Promise.reject(new NonRetryableError('no')), 'deadLetter'],
  ['a result that is no JSON', () => new Set(), 'deadLetter'],
  ["RocketMQ's word for a failure", () => 'RECONSUME_LATER', 'retrying'],
  ['a result for ack() that is no JSON', (job) => job.ack(new Set()), 'deadLetter'],
  ['a rejected promise in a list', () => [fail()], 'retrying'],
  ['a returned generator', () => (function* () {})(), 'retrying'],
  ['the end of its time', () => new Promise(() => {}), 'retrying'],
])('%s means what it means to a worker', async (_title, handler, state) => {
  const onError = vi.fn();

  const ended = await testJob(handler, { keepResult: true }, { consumeTimeoutMs: 10, onError });

  expect(ended.state).toBe(state);
  expect(onError.mock.calls).toMatchObject([[ended.error, { isLastAttempt: state === 'deadLetter' }]]);
});

test('the handler gets the job and its past', async () => {
  const fields = { topic: 'mails', tag: 'receipt', orderingKey: 'acme', keys: ['o-1'], properties: { region: 'eu' } };
  const past = { attempt: 2, lastProgress: 4, earlier: [{ msgId: 'A', state: 'finished', result: 5 }] } as const;
  const handler: JobHandler = async (
    { topic, tag, orderingKey, keys, properties, data, lastProgress, earlier },
    { attempt },
  ) => [
    { topic, tag, orderingKey, keys, properties },
    { attempt, lastProgress: await lastProgress(), earlier: await earlier() },
    data,
  ];

  const { result } = await testJob(handler, { ...fields, ...past, body: { to: 'ann' }, keepResult: true });

  expect(result).toEqual([fields, past, { to: 'ann' }]);
});

test('the tag chooses the handler and its options', async () => {
  const handlers = {
    welcome: (job: PoppedMessage<{ to: string }>) => job.data.to,
    receipt: { handler: (_job: PoppedMessage<{ order: number }>) => fail(), maxAttempts: 1 },
  };

  expect(await testJob(handlers, { tag: 'welcome' })).toEqual({ state: 'finished' });
  expect(await testJob(handlers, { tag: 'receipt' })).toMatchObject({ state: 'deadLetter' });
  expect(await testJob(handlers, { tag: 'other' })).toMatchObject({
    state: 'postponed',
    error: { code: 'UNKNOWN_TAG' },
  });
});

test('a typed topic checks and converts the body, and checks the result', async () => {
  const topic = defineTopic('sums', z.string().transform(Number), { reply: z.number().max(10) });
  const run = (body: unknown) =>
    testJob((job: PoppedMessage<number>) => job.data + 1, { topic, body, keepResult: true });

  expect(await run('1')).toEqual({ state: 'finished', result: 2 });
  expect(await run('10')).toMatchObject({ state: 'deadLetter' });
  await expect(run(1)).rejects.toMatchObject({ code: 'INVALID_BODY' });
});

test('wrong arguments are refused with a remedy', async () => {
  await expect(testJob(fail, { data: {} } as never)).rejects.toThrow(
    'data: jobs of testJob() have no such field; use body',
  );
  await expect(testJob(fail, { attempt: 0 })).rejects.toThrow('attempt must be a whole number');
  await expect(testJob({ batchHandler: fail })).rejects.toThrow('test a batchHandler with startTestBroker()');
});
