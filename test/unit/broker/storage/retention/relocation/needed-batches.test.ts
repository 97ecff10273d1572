import { expect, test } from 'vitest';
import { NeededBatches } from '../../../../../../src/broker/storage/retention/relocation/needed-batches.ts';

test('a batch counts once, and is taken once, the oldest first', () => {
  const needed = new NeededBatches();
  for (const name of [30, 10, 20, 10]) needed.add(name, name + 1);
  expect([needed.size, needed.bytes]).toEqual([3, 63]);
  expect([[...needed.take(2)].flat(), needed.size, needed.bytes]).toEqual([[10, 11, 20, 21], 1, 31]);
  needed.add(5, 6);
  expect([[...needed.take(2)].flat(), needed.size, needed.bytes]).toEqual([[5, 6, 30, 31], 0, 0]);
});
