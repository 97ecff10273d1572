import { expect, test } from 'vitest';
import * as ledgermq from '../../../src/index.ts';

/** The query makes Node load the file a second time, as a reload or a second bundle does. */
const secondCopyOf = (path: string) => import(`${new URL(`../../../src/${path}`, import.meta.url).href}?second`);

const FAILED = [{ status: 'rejected', reason: new Error('no') }];
const ERRORS = [
  ['NonRetryableError', 'client/non-retryable-error.ts', ['declined']],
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
  for (const other of [Object.assign(new Error(), { name }), name, null]) expect(other).not.toBeInstanceOf(Own);
});
