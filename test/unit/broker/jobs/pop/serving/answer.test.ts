import { expect, test } from 'vitest';
import { type PopResponse, pop } from '../../../../../../src/protocol/operations/pops.ts';
import { PopBroker } from '../../../../../tools/support/pop-broker.ts';

const { encode, decode } = pop.response;
const FOUR_NUMBERS = [0, expect.any(Number), expect.any(Number), expect.any(Number)];

function answerOfTwoQueues(knowsFlat: boolean): Promise<PopResponse> {
  const broker = new PopBroker(2);
  broker.fill(1, 0);
  broker.fill(1, 1);
  return broker.pop(broker.session(), { maxQueues: 2, ...(knowsFlat && { knowsFlat }) });
}

test.each([
  [true, FOUR_NUMBERS],
  [false, [{ baseOffset: 0 }]],
])('batches are flat only for a client that knows that form: %s', async (knowsFlat, batches) => {
  const answer = await answerOfTwoQueues(knowsFlat);
  expect(encode(answer)).toMatchObject({ batches, more: [{ batches }] });
  expect(decode(encode(answer))).toEqual(answer);
});

test('a list with a reference keeps its names', async () => {
  const plain = await answerOfTwoQueues(true);
  const reference = { messageIndex: 1, attempts: 0, originTopic: 'T', originQueueId: 0, originOffset: 5 };
  const answer = { ...plain, batches: plain.batches.map((batch) => ({ ...batch, reference })) };
  expect(encode(answer)).toMatchObject({ batches: [{ reference }], more: [{ batches: FOUR_NUMBERS }] });
  expect(decode(encode(answer))).toEqual(answer);
});

test('a flat list with a missing or wrong number is refused', async () => {
  const answer = await answerOfTwoQueues(true);
  expect(() => decode({ ...answer, batches: [1, 2, 3] })).toThrow('not valid');
  expect(() => decode({ ...answer, batches: [1, 2, 3, -4] })).toThrow('sizeBytes');
});
