import { expect, test } from 'vitest';
import { thrownText } from '../../../../src/client/callbacks/thrown.ts';
import { reasonOf } from '../../../../src/client/consuming/send-back.ts';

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

const { proxy: revoked, revoke } = Proxy.revocable({}, {});
revoke();

test.each<[unknown, string]>([
  [new Response('secret', { status: 503, statusText: 'Busy' }), 'Response with status 503, statusText Busy'],
  [new Response(null, { status: 429 }), 'Response with status 429'],
  [{ status: 503, token: 'secret' }, 'an object with status 503'],
  [{ statusCode: 402, code: 'card_declined' }, 'an object with statusCode 402, code card_declined'],
  [{ user: 'ann', password: 'secret' }, 'an object with the fields user, password'],
  [new (class Declined {})(), 'Declined'],
  [Object.create(null), 'an object'],
  [new Error('no mail', { cause: { status: 503 } }), 'Error: no mail; caused by an object with status 503'],
  [new Error('no mail', { cause: { user: 'ann' } }), 'Error: no mail'],
])('a thrown value is described without its data: %#', (thrown, text) => {
  expect(thrownText(thrown)).toBe(text);
});

test('a value that cannot be read is described, too', () => {
  expect(thrownText(revoked)).toBe('an object');
});
