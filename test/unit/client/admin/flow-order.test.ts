import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { DeadLetter } from '../../../../src/client/admin/dead-letter.ts';
import { inFlowOrder } from '../../../../src/client/admin/flow-order.ts';
import { encodeAfter } from '../../../../src/client/results/after-list.ts';
import type { AddedJob } from '../../../../src/index.ts';

const idOf = (name: string): string => name.padStart(32, '0');

/** @param letters in the order in which they died. `A1BC:k` is job A of queue 1, after the jobs B and C, with key k */
function roundsOf(letters: string): string {
  const all = letters.split(' ').map((text, offset) => {
    const [job = '', orderingKey] = text.split(':');
    const [name = '', queueId, ...parts] = job;
    const origin = { topic: 'T', brokerName: 'a', queueId: Number(queueId) };
    const after = parts.map((part) => ({ ...({ ...origin, msgId: idOf(part) } as AddedJob), resultGroup: 'G' }));
    const message = { property: () => encodeAfter('G', after, false), hasSoundProperties: true, orderingKey };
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
  ['a key that has moved keeps its order', 'A0 B1A:k C2:k D3', 'AD B C'],
  ['its late part overtakes the later letters of a key', 'A0C:k B1:k C1', 'C A B'],
  ['a part that can wait for its key does', 'A0E:k C1B B0:k E0', 'E AB C'],
  ['so does one that a later job needs', 'A0E:k C1B B0:k E0:k', 'E AB C'],
  ['late parts with one key share a round', 'A0DC B0 C0:k D0:k', 'CD AB'],
  ['a job that has died twice follows its part', 'A0B:k B0:k A0B:k', 'B AA'],
  ['a circle loses no letter', 'A0B B0A C0', 'ABC'],
])('%s', (_title, letters, rounds) => {
  expect(roundsOf(letters)).toBe(rounds);
});

test('parts precede their jobs, and only a part overtakes an earlier letter of its key', async () => {
  const names = [...'89ABCDEF'];
  const letter = fc.record({
    queueId: fc.nat(2),
    key: fc.constantFrom('k', 'l', 'm'),
    parts: fc.subarray(names, { maxLength: 1 }),
  });
  const letters = fc.array(letter, { minLength: names.length, maxLength: names.length });

  await fc.assert(
    fc.property(letters, fc.shuffledSubarray(names, { minLength: names.length }), (drawn, deaths) => {
      // A job can only name parts that were added before it.
      const all = drawn
        .map((each, at) => ({ ...each, name: names[at] as string }))
        .map((each) => ({ ...each, parts: each.parts.filter((part) => part < each.name) }))
        .sort((a, b) => deaths.indexOf(a.name) - deaths.indexOf(b.name));
      const rounds = roundsOf(all.map((l) => `${l.name}${l.queueId}${l.parts.join('')}:${l.key}`).join(' '));
      const order = rounds.split(' ').flatMap((round) => deaths.filter((name) => round.includes(name)));
      expect(order.toSorted()).toEqual(names);

      for (const { name, parts } of all)
        for (const part of parts) expect(order.indexOf(part)).toBeLessThan(order.indexOf(name));

      const parts = new Set(all.flatMap((each) => each.parts));
      for (const [at, { name, key }] of all.entries()) {
        const passed = all.slice(0, at).filter((l) => l.key === key && order.indexOf(l.name) > order.indexOf(name));
        if (!parts.has(name)) expect(passed).toEqual([]);
      }
    }),
    { numRuns: 1000 },
  );
});
