import { expect, test } from 'vitest';
import { addOptionsOf, queryOf, waitMsOf } from '../../../../src/gateway/http-jobs/request-options.ts';

const NOW_MS = Date.UTC(2026, 11, 1);
const TWO_O_CLOCK = Date.UTC(2026, 11, 3, 14);
const asBytes = (text: string): string => Buffer.from(text).toString('latin1');

test.each([
  ['delayMs=1500&ttlMs=1h+30m&', { delayMs: 1_500, ttlMs: 5_400_000 }],
  ['deliverAt=2026-12-03T14:00:00Z', { deliverAt: TWO_O_CLOCK }],
  ['deliverAt=2026-12-03T15:00:00+01:00', { deliverAt: TWO_O_CLOCK }],
  ['deliverAt=2026-12-03+15%3A00%3A00.000%2B0100', { deliverAt: TWO_O_CLOCK }],
  [`deliverAt=${TWO_O_CLOCK / 1_000}`, { deliverAt: TWO_O_CLOCK }],
  ['deliverAt=+15m&expiresAt=now+1h', { deliverAt: NOW_MS + 900_000, expiresAt: NOW_MS + 3_600_000 }],
  ['keepResult', { keepResult: true }],
  ['keepResult=state', { keepResult: 'state' }],
  ['keepResult=False', { keepResult: false }],
  [`tag=${asBytes('grüß')}&dedupKey=YQ==`, { tag: 'grüß', dedupKey: 'YQ==' }],
])('the query %s is read', (query, options) => {
  expect(queryOf(query, 'POST', NOW_MS)).toEqual(options);
});

test.each([
  ['deliverAt=2026-12-03+14:00', /no time zone/],
  ['deliverAt=2026-12-03', /no time zone/],
  ['deliverAt=tomorrow+14:00', /no time zone/],
  ['deliverAt=3.12.2026', /not a time in a known form/],
  ['delayMs=5M', /duration like/],
  ['priority=1.5', /whole number/],
  ['keepResult=yes', /true or false/],
  ['tag=a&tag=b', /given twice/],
  ['dedupKey=', /is empty/],
  ['tag=gr%FC%DF', /use UTF-8/],
  ['wait=5', /Prefer: wait=SECONDS/],
  ['maxAttempts=3', /maxAttempts of the worker/],
  ['attempts=3', /maxAttempts of the worker/],
  ['__proto__=1', /has no option/],
])('the query %s is refused', (query, error) => {
  expect(() => queryOf(query, 'POST', NOW_MS)).toThrow(error);
});

test.each([
  ['wait=20', 20_000],
  ['respond-async, Wait = "5"; x=1', 5_000],
  ['wait=3600', 60_000],
  ['return=minimal', 0],
])('Prefer: %s waits for %i ms', (prefer, waitMs) => {
  expect(waitMsOf({ prefer })).toBe(waitMs);
});

test('a wait that cannot be read is refused', () => {
  for (const prefer of ['wait', 'wait=soon', 'wait=-1']) expect(() => waitMsOf({ prefer })).toThrow(/wait=SECONDS/);
});

test.each(['"für \\"7\\""', 'für "7"'])('Idempotency-Key: %s is read as UTF-8, and refused in Latin-1', (key) => {
  expect(addOptionsOf({}, { 'idempotency-key': asBytes(key) }, false)).toEqual({ dedupKey: 'für "7"' });
  expect(() => addOptionsOf({}, { 'idempotency-key': key }, false)).toThrow('give dedupKey in the query');
});

test('headers that contradict the query are refused', () => {
  expect(() => addOptionsOf({ dedupKey: 'a' }, { 'idempotency-key': 'b' }, false)).toThrow(/differ/);
  expect(() => addOptionsOf({ keepResult: false }, {}, true)).toThrow(/keepResult/);
  expect(addOptionsOf({ keepResult: 'state' }, {}, true)).toEqual({ keepResult: 'state' });
});
