import { expect, test } from 'vitest';
import { type Freed, PopAcks } from '../../../../src/client/pop/pop-acks.ts';
import { TurnEnd } from '../../../../src/client/pop/turn-end.ts';
import type { Clock } from '../../../../src/io/clock.ts';
import type { PopRangeFields } from '../../../../src/protocol/operations/pops.ts';

/** Acknowledgements of one queue, whose answers and turns the test decides. */
function scriptedAcks(frees: Freed) {
  const deferred: (() => void)[] = [];
  const turnEnd = new TurnEnd({ defer: (callback: () => void) => void deferred.push(callback) } as Clock);
  const sent: string[] = [];
  const answers: (() => void)[] = [];
  const ask = (_op: number, { ranges }: { ranges: readonly PopRangeFields[] }): Promise<unknown> => {
    sent.push(ranges.map(({ offset, count }) => `${count} from ${offset}`).join());
    return new Promise((resolve) => answers.push(() => resolve({ body: { expired: [] } })));
  };
  const acks = new PopAcks(turnEnd, 'g', 't', ask as never);
  acks.hasRanges = true;
  acks.frees = frees;

  return {
    sent,
    turnEnd,
    finish: (offset: number): void => acks.add({ queueId: 0, checkpoint: 1, offset }, () => undefined),
    /** Runs only one callback of the clock. */
    endTurn: (): void => deferred.shift()?.(),
    answer: async (): Promise<void> => {
      answers.shift()?.();
      await new Promise(setImmediate);
    },
  };
}

test('acknowledgements that free nothing leave in one request, and in the callback of the next pop', async () => {
  const { sent, turnEnd, finish, endTurn, answer } = scriptedAcks('nothing');
  for (const offset of [0, 1]) {
    finish(offset);
    endTurn();
  }

  await answer();
  finish(2);
  turnEnd.defer(() => sent.push('pop'));
  endTurn();
  expect(sent).toEqual(['1 from 0', '2 from 1', 'pop']);
});

test('an acknowledgement that an order waits for leaves as soon as a request is answered', async () => {
  const { sent, finish, endTurn, answer } = scriptedAcks('order');
  for (const offset of [0, 1, 2, 3, 4]) {
    finish(offset);
    endTurn();
  }
  expect(sent).toHaveLength(4);

  await answer();
  expect(sent.at(-1)).toBe('1 from 4');
});
