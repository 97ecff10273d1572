import { expect, test } from 'vitest';
import type { DeadLetter } from '../../../../src/client/admin/dead-letter.ts';
import { inFlowOrder } from '../../../../src/client/admin/flow-order.ts';
import { encodeAfter } from '../../../../src/client/results/after-list.ts';
import type { AddedJob } from '../../../../src/index.ts';

const idOf = (name: string): string => name.padStart(32, '0');

/** @param letters in the order in which they died. `A1BC` is job A of queue 1, after the jobs B and C */
function roundsOf(letters: string): string {
  const all = letters.split(' ').map(([name = '', queueId, ...parts], offset) => {
    const origin = { topic: 'T', brokerName: 'a', queueId: Number(queueId) };
    const after = parts.map((part) => ({ ...({ ...origin, msgId: idOf(part) } as AddedJob), resultGroup: 'G' }));
    const message = { property: () => encodeAfter('G', after, false) };
    return { msgId: idOf(name), origin, offset, deadTimeMs: offset, message } as unknown as DeadLetter;
  });
  return Array.from(inFlowOrder(all, 'G'), (round) => round.map(({ msgId }) => msgId.at(-1)).join('')).join(' ');
}

test.each([
  ['a job follows its part of another queue in the next round', 'A0 B0A C1B D1', 'AB CD'],
  ['only the part that has failed again overtakes', 'A0D B0 C0 D0', 'D ABC'],
  ['such parts keep their order, and share a round', 'A0DC B0 C0 D0', 'CD AB'],
  ['such a part follows its own parts', 'A0D B0 C0 D0C', 'C D AB'],
  ['a part that has failed once does not overtake', 'A0E B0 C1B D1 E0', 'E AB CD'],
  ['a circle loses no letter', 'A0B B0A C0', 'ABC'],
])('%s', (_title, letters, rounds) => {
  expect(roundsOf(letters)).toBe(rounds);
});
