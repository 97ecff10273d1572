import { expect, test } from 'vitest';
import { MAX_OUTCOMES, transactionOutcomes } from '../../../src/protocol/operations/transactions.ts';

const { request } = transactionOutcomes;

test('a list of outcomes is the flat array that the protocol describes', () => {
  const body = {
    producerGroup: 'p',
    outcomes: [true, false].map((commit, i) => ({ transaction: 7 + i, messageId: `m${i}`, commit })),
  };
  const wire = { producerGroup: 'p', outcomes: [7, 'm0', true, 8, 'm1', false] };
  expect([request.encode(body), request.decode(wire)]).toEqual([wire, body]);
});

test.each<[string, unknown]>([
  ['half an outcome', [7, 'm']],
  ['a negative transaction', [-1, 'm', true]],
  ['a long message id', [7, 'm'.repeat(33), true]],
  ['a number as outcome', [7, 'm', 1]],
  ['too many outcomes', Array.from({ length: MAX_OUTCOMES + 1 }, () => [7, 'm', true]).flat()],
])('a list with %s is refused', (_, outcomes) => {
  expect(() => request.decode({ producerGroup: 'p', outcomes })).toThrow(
    expect.objectContaining({ code: 'BAD_REQUEST' }),
  );
});
