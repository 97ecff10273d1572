import { expect, test } from 'vitest';
import { OffsetRuns } from '../../../../../src/broker/jobs/pop/state/offset-runs.ts';
import { CountedRuns } from '../../../../../src/broker/jobs/state/counted-runs.ts';
import { Prng } from '../../../../sim/prng.ts';

test('counts by blocks agree with counts by runs', () => {
  const prng = new Prng(1);
  const [counted, plain] = [new CountedRuns(), new OffsetRuns()];
  for (let step = 0; step < 2_000; step++) {
    const from = prng.between(0, 40_000);
    const to = from + prng.pick([1, 1, 1, 1, 7, 7, 7, 5_000]);
    const kind = prng.between(0, 50);
    for (const runs of [counted, plain]) {
      if (kind === 0) runs.deleteBelow(from);
      else if (kind < 15) runs.delete(from);
      else runs.add(from, to);
    }
    const offset = prng.between(0, 50_000);
    expect([counted.size, counted.countBelow(offset)]).toEqual([plain.size, plain.countBelow(offset)]);
  }
});
