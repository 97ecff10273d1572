import { expect, test } from 'vitest';
import { hasParts } from '../../../src/base/text-parts.ts';
import { errorKinds, partsOfKind } from '../../../src/dashboard/search/error-kinds.ts';

const times = (count: number, error: (i: number) => string): string[] =>
  Array.from({ length: count }, (_, i) => error(i));

test('errors that differ in an id are one kind, and hosts that differ in a digit are two', () => {
  const errors = [
    ...times(
      700,
      (i) => `Error: POST http://10.0.0.7:443/orders/${i}?try=${i + 1_000} failed\n    at send (hooks.js:${i})`,
    ),
    ...times(200, (i) => `Error: POST http://10.0.0.8:443/orders/${i}?try=${i + 1_000} failed`),
    ...times(100, (i) => `Error: no such user ann${i} smith${i}`),
  ];
  const kinds = errorKinds(errors);
  expect([...new Set(kinds)]).toEqual([
    'Error: POST http://10.0.0.7:443/orders/…?try=… failed',
    'Error: POST http://10.0.0.8:443/orders/…?try=… failed',
    'Error: no such user …',
  ]);
  for (const kind of new Set(kinds))
    expect(errors.map((error) => hasParts(error, partsOfKind(kind)))).toEqual(kinds.map((each) => each === kind));
});

test('a few different errors stay as they are', () => {
  expect(errorKinds(['timeout at a', 'timeout at b\n    at stack'])).toEqual(['timeout at a', 'timeout at b']);
});

test('the parts of a typed text match in any case, but only in their order', () => {
  expect(
    ['REFUSED … acme', 'acme…refused', ' '].map((typed) => hasParts('refused by Acme', partsOfKind(typed))),
  ).toEqual([true, false, true]);
});
