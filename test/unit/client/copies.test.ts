import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { expect, test } from 'vitest';
import { abandon } from '../../../src/client/attempts/abandonment.ts';
import * as ledgermq from '../../../src/index.ts';
import { testJob } from '../../../src/testing.ts';

/** The query makes Node load the file a second time, as a reload or a second bundle does. */
const secondCopyOf = (path: string) => import(`${new URL(`../../../src/${path}`, import.meta.url).href}?second`);

const FAILED = [{ status: 'rejected', reason: new Error('no') }];
const ERRORS = [
  ['NonRetryableError', 'client/attempts/non-retryable-error.ts', ['declined']],
  ['LedgerError', 'protocol/errors.ts', ['CLOSED']],
  ['JobFailedError', 'client/results/job-failed-error.ts', ['mails', { msgId: '', state: 'skipped', reason: '' }]],
  ['PartlySentError', 'client/producing/bulks/partial-errors.ts', [FAILED]],
  ['PartlyAddedError', 'client/producing/bulks/partial-errors.ts', [FAILED]],
  ['InvalidBodyError', 'client/typed/json-body.ts', ['the body', []]],
] as const;

test('the list has every error that the package exports', () => {
  const exported = Object.keys(ledgermq).filter((name) => name.endsWith('Error'));
  expect(new Set(ERRORS.map(([name]) => name))).toEqual(new Set(exported));
});

test.each(ERRORS)('a %s of a second copy of the package is recognised, and nothing else', async (name, path, given) => {
  const Second = (await secondCopyOf(path))[name];
  const Own = Reflect.get(ledgermq, name) as unknown as new (...given: unknown[]) => Error;
  class Special extends Own {}

  expect(Second).not.toBe(Own);
  expect(new Second(...given)).toBeInstanceOf(Own);
  expect(new Special(...given)).toBeInstanceOf(Second);
  expect(new Special(...given)).toBeInstanceOf(Special);
  expect(new Second(...given)).not.toBeInstanceOf(Special);
  for (const other of [new Error(name), name, null]) expect(other).not.toBeInstanceOf(Own);
  expect(Object.assign(new Error(), { name }) instanceof Own).toBe(name === 'NonRetryableError');
});

test('a NonRetryableError that a thread has thrown makes a dead letter', async () => {
  const path = new URL('../../../src/client/attempts/non-retryable-error.ts', import.meta.url).href;
  const program = `import('${path}').then(({ NonRetryableError }) => { throw new NonRetryableError('declined'); })`;
  const handler = () => once(new Worker(program, { eval: true }), 'message');
  expect(await testJob(handler, { body: 'x' })).toMatchObject({ state: 'deadLetter' });
});

test('a wrapper of a second copy learns that its attempt is abandoned', async () => {
  const second = await secondCopyOf('client/attempts/abandonment.ts');
  const context = { signal: new AbortController().signal } as ledgermq.ConsumeContext;
  const abandonment = second.abandonmentOf(context);
  abandon(context, 'too slow');
  expect(abandonment.reason).toBe('too slow');
});
