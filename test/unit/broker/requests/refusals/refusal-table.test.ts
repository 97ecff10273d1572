import { expect, test } from 'vitest';
import { type Asked, RefusalTable } from '../../../../../src/broker/requests/refusals/refusal-table.ts';
import { Op, type RequestOp } from '../../../../../src/protocol/operations.ts';
import { FakeClock } from '../../../../tools/support/fake-clock.ts';
import { REQUESTS } from '../../../../tools/support/protocol/samples.ts';

function rowsAfter(request: Asked): unknown[] {
  const table = new RefusalTable(new FakeClock());
  table.refused({ clientId: 'c', address: '', agent: '', identity: null }, request, 'NO_PERMISSION');
  return table.rows();
}

test('the refusal of every operation is counted', () => {
  for (const [op, body] of Object.entries(REQUESTS))
    expect(rowsAfter({ op: Number(op) as RequestOp, body })[0], op).toMatchObject({
      topic: expect.any(String),
      group: expect.any(String),
    });
});

test('the flag `parts` of a search by key is not taken for the parts of a send', () => {
  expect(rowsAfter({ op: Op.messageQuery, body: { ...REQUESTS[Op.messageQuery], parts: true } })).toMatchObject([
    { topic: 't' },
  ]);
});

test('a producer that begins a new sequence in one queue after another is not listed', () => {
  const clock = new FakeClock();
  const table = new RefusalTable(clock);
  const producer = { clientId: 'c', address: '', agent: '', identity: null };
  for (let second = 0; second < 10; second++) {
    for (const code of ['UNKNOWN_PRODUCER', 'OUT_OF_SEQUENCE'] as const)
      table.refused(producer, { op: Op.send, body: REQUESTS[Op.send] }, code);
    clock.advance(1_000);
  }
  expect(table.rows()).toEqual([]);
});
