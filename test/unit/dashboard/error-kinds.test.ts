import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { hasParts } from '../../../src/base/text-parts.ts';
import { frequentKinds, isOfKind, typedParts } from '../../../src/dashboard/search/error-kinds.ts';

const times = (count: number, error: (i: number) => string): string[] =>
  Array.from({ length: count }, (_, i) => error(i));

/** The text of each entry, its count, and the number of errors that it selects. */
const entriesOf = (errors: readonly string[]): [string, number, number][] =>
  frequentKinds(errors, 20).map(({ text, count, value }) => [
    text,
    count,
    errors.filter((error) => isOfKind(error, value)).length,
  ]);

test('errors that differ in an id are one kind, and hosts that differ in a digit are two', () => {
  const errors = [
    ...times(
      700,
      (i) => `Error: POST http://10.0.0.7:443/orders/${i}?try=${i + 1_000} failed\n    at send (hooks.js:${i})`,
    ),
    ...times(200, (i) => `Error: POST http://10.0.0.8:443/orders/${i}?try=${i + 1_000} failed`),
    ...times(100, (i) => `Error: no such user ann${i} smith${i}`),
  ];
  expect(entriesOf(errors)).toEqual([
    ['Error: POST http://10.0.0.7:443/orders/…?try=… failed', 700, 700],
    ['Error: POST http://10.0.0.8:443/orders/…?try=… failed', 200, 200],
    ['Error: no such user …', 100, 100],
  ]);
});

test('a few different errors stay as they are, and one does not select a longer one', () => {
  expect(entriesOf(['Request failed', 'Request failed\n    at stack', 'Request failed with status 400'])).toEqual([
    ['Request failed', 2, 2],
    ['Request failed with status 400', 1, 1],
  ]);
});

test('the kind of the rare errors does not select the frequent ones', () => {
  const errors = [...times(21, () => 'Error: timeout'), ...times(5, (i) => `Error: e${i} f${i}`)];
  expect(entriesOf(errors)).toEqual([
    ['Error: timeout', 21, 21],
    ['Error: …', 5, 5],
  ]);
});

test('errors that begin with a line break are told apart by their further lines', () => {
  const prisma = (cause: string, line: number): string =>
    `Error: \nInvalid \`prisma.user.create()\` invocation:\n\n${cause}\n    at save (users.js:${line})`;
  expect(entriesOf([prisma('Unique constraint', 1), prisma('Unique constraint', 2), prisma('Timed out', 1)])).toEqual([
    ['Error: Invalid `prisma.user.create()` invocation: Unique constraint', 2, 2],
    ['Error: Invalid `prisma.user.create()` invocation: Timed out', 1, 1],
  ]);
});

test('the second line of an error tells its kind', () => {
  const failed = (cause: string) => (i: number) =>
    `Error: Command failed: convert ${i}.png\n${cause}\n\tat run (a.js:1)`;
  expect(
    entriesOf([...times(12, failed('no space left')), ...times(6, (i) => failed('corrupt image')(i + 12))]),
  ).toEqual([
    ['Error: Command failed: convert … no space left', 12, 12],
    ['Error: Command failed: convert … corrupt image', 6, 6],
  ]);
});

test('rare statuses and causes stay apart beside a very frequent error', () => {
  const errors = [
    ...times(1_400, (i) => `Error: card ${i + 1_000} declined`),
    ...times(3, () => 'Error: refused: ETIMEDOUT'),
    ...times(2, () => 'Error: refused: ECONNRESET'),
    ...[402, 404, 409].map((status) => `Error: status ${status}`),
  ];
  expect(entriesOf(errors).map(([text]) => text)).toEqual([
    'Error: card … declined',
    'Error: refused: ETIMEDOUT',
    'Error: refused: ECONNRESET',
    'Error: status 402',
    'Error: status 404',
    'Error: status 409',
  ]);
});

test('each entry selects as many errors as it counts', async () => {
  const piece = fc.oneof(
    fc.constantFrom('Error:', 'failed', 'Failed', ' ', ' ', '\n', '/', '…'),
    fc.nat(30).map(String),
  );
  const error = fc.array(piece, { maxLength: 6 }).map((pieces) => pieces.join(''));
  await fc.assert(
    fc.property(fc.array(error, { maxLength: 60, size: 'max' }), (errors) => {
      for (const [text, counted, selected] of entriesOf(errors)) expect(selected, text).toBe(counted);
    }),
    { numRuns: 500 },
  );
});

test('the parts of a typed text match in any case, but only in their order', () => {
  expect(
    ['REFUSED … acme', 'acme…refused', ' '].map((typed) => hasParts('refused by Acme', typedParts(typed))),
  ).toEqual([true, false, true]);
});
