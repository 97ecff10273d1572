import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { atOnce, NO_LIMIT } from '../../../../../../../src/base/task.ts';
import { OffsetRuns } from '../../../../../../../src/broker/jobs/pop/state/offset-runs.ts';
import { CountedRuns } from '../../../../../../../src/broker/jobs/state/counted-runs.ts';
import { countLeft } from '../../../../../../../src/broker/storage/retention/gaps/state/count-left.ts';
import { Gaps } from '../../../../../../../src/broker/storage/retention/gaps/state/gaps.ts';

/** They cross a block of CountedRuns. */
const OFFSETS = Array.from({ length: 32 }, (_, at) => 4_080 + at);
const offset = fc.constantFrom(...OFFSETS);
const some = fc.subarray(OFFSETS.slice(1, -1));

function gapsOf(deleted: readonly number[]): Gaps {
  const bounds = OFFSETS.filter((at) => deleted.includes(at) !== deleted.includes(at - 1));
  return atOnce(Gaps.of(Float64Array.from(bounds), NO_LIMIT));
}

test('an offset is subtracted once, in however many of gaps, removed jobs and send-backs it is', async () => {
  const property = fc.property(
    some,
    fc.option(some),
    fc.option(some),
    offset,
    offset,
    (deleted, removals, sendBacks, from, to) => {
      const removed = removals === null ? undefined : new CountedRuns();
      const sentBack = sendBacks === null ? undefined : new OffsetRuns();
      for (const at of removals ?? []) removed?.add(at, at + 1);
      for (const at of sendBacks ?? []) sentBack?.add(at, at + 1);

      const left = OFFSETS.filter(
        (at) => at >= from && at < to && ![deleted, removals, sendBacks].some((set) => set?.includes(at)),
      );
      expect(countLeft(from, to, { gaps: gapsOf(deleted), removed, sentBack })).toBe(left.length);
    },
  );
  await fc.assert(property, { numRuns: 2_000 });
});

test('gaps answer as the list of their offsets does, also after a trim', async () => {
  const property = fc.property(some, offset, offset, offset, (deleted, start, from, to) => {
    const gaps = gapsOf(deleted).after(Math.min(start, from));
    const within = deleted.filter((at) => at >= from && at < to);
    const stored = OFFSETS.filter((at) => !deleted.includes(at));

    expect(gaps.skip(from)).toBe(stored.find((at) => at >= from));
    expect(gaps.skipBack(from)).toBe(stored.findLast((at) => at <= from));
    expect(gaps.firstFrom(from)).toBe(deleted.find((at) => at >= from) ?? Number.POSITIVE_INFINITY);
    expect(gaps.countBetween(from, to)).toBe(within.length);
    expect(
      [...gaps.between(from, to)].flatMap(([first, end]) => OFFSETS.filter((at) => at >= first && at < end)),
    ).toEqual(within);
    expect(gaps.startAfter(stored[0] as number, 1)).toBe(gaps.bounds[2] ?? Number.POSITIVE_INFINITY);
  });
  await fc.assert(property, { numRuns: 500 });
});
