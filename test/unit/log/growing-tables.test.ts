import { expect, test } from 'vitest';
import { FIRST_RING_SLOTS } from '../../../src/base/ring.ts';
import { TailChain } from '../../../src/log/tail-chain.ts';
import { GroupIndex } from '../../../src/raft/group-index.ts';

/** Enough items to make the ring grow twice, with a head that is not at the first slot. */
const COUNT = 3 * FIRST_RING_SLOTS;
const BLOCK = 4096;

test('GroupIndex: groups are found exactly, whatever was trimmed before its ring grew', () => {
  const index = new GroupIndex({ startIndex: 0, startTerm: 0, startPosition: BLOCK });
  const append = (at: number): void =>
    index.append({ firstIndex: at, lastIndex: at, term: 1, position: at * BLOCK, sizeBytes: BLOCK });
  for (let at = 1; at <= 700; at++) append(at);
  index.trimTo(500, 1, 501 * BLOCK);
  for (let at = 701; at <= COUNT; at++) append(at);
  for (let at = 501; at <= COUNT; at++)
    expect(index.groupContaining(at)).toMatchObject({ firstIndex: at, position: at * BLOCK });
  expect(index.exactFirstIndex).toBe(501);
});

test('GroupIndex: marks of groups that have left the ring are kept as they grow', () => {
  const index = new GroupIndex(
    { startIndex: 0, startTerm: 0, startPosition: BLOCK },
    { exactGroups: 16, markStrideBytes: BLOCK },
  );
  for (let at = 1; at <= COUNT; at++)
    index.append({ firstIndex: at, lastIndex: at, term: 1, position: at * BLOCK, sizeBytes: BLOCK });
  for (let at = 1; at <= COUNT; at++)
    expect(index.groupStartAtOrBelow(at)).toEqual({ index: at, position: at * BLOCK });
});

test('TailChain: knows the log before each group from the last one back', () => {
  const chain = new TailChain();
  for (let at = 1; at <= COUNT; at++) chain.push(at, at + 7, at + 9);
  for (let at = COUNT; at >= 1; at -= 100)
    expect(chain.truncateFrom(at)).toEqual({ checksum: at + 7, logTimeMs: at + 9 });
});
