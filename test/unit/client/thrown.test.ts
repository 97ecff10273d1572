import { expect, test } from 'vitest';
import { reasonOf } from '../../../src/client/consuming/send-back.ts';

const failed = (cause: unknown): Error => new TypeError('fetch failed', { cause });
const circular = new Error('a');
circular.cause = new Error('b', { cause: circular });
const unreadable = {
  get message(): string {
    throw new Error('no');
  },
};

test.each([
  [
    'a chain',
    failed(new Error('b', { cause: 'timeout' })),
    'TypeError: fetch failed; caused by Error: b; caused by timeout',
  ],
  [
    'several addresses',
    failed(new AggregateError([new Error('ECONNREFUSED')])),
    'TypeError: fetch failed; caused by Error: ECONNREFUSED',
  ],
  ['a repeated message', new Error('query: no table', { cause: new Error('no table') }), 'Error: query: no table'],
  ['a circle', circular, 'Error: a; caused by Error: b'],
  ['data, which stays hidden', failed({ password: 'secret' }), 'TypeError: fetch failed'],
  ['a getter that throws', failed(unreadable), 'TypeError: fetch failed'],
])('the reason of a failure names its causes: %s', (_, thrown, reason) => {
  expect(reasonOf(thrown)).toBe(reason);
});
