/** A tombstone must outlast every result of its job. */
import { expect, test } from 'vitest';
import { RESULTS_TOPIC } from '../../../../../src/protocol/names.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { idOf, JOBS, LARGE, Results } from './results.ts';

const SMALL = JSON.stringify('x'.repeat(1_000));

async function erase(jobs: Results, low: number): Promise<void> {
  await jobs.ask(Op.jobQueueMark, JOBS);
  const request = jobs.broker.request(jobs.session, Op.jobRemoveFinished, { ...JOBS, id: idOf(low) });
  // The answer waits until the tombstones are packed.
  for (let looks = 0; looks < 20 && !jobs.session.answers.has(request); looks++) {
    jobs.broker.clock.advance(5);
    await jobs.settle();
  }
  expect(jobs.session.answers.get(request)).toEqual({ isRemoved: true });
}

test.each([
  { kind: 'large', first: LARGE, second: SMALL, days: 0 },
  { kind: 'large and packed', first: LARGE, second: SMALL, days: 4 },
  { kind: 'small', first: SMALL, second: LARGE, days: 0 },
  { kind: 'small and packed', first: SMALL, second: LARGE, days: 4 },
])('the result of an earlier run stays erased when the other quota is used up ($kind)', async (runs) => {
  const jobs = new Results();
  jobs.keep(75, 10_000);
  await jobs.finish(0, runs.first);
  if (runs.days > 0) await jobs.pass(runs.days);
  await jobs.finish(0, runs.second);
  await erase(jobs, 0);

  for (let low = 1; low <= 8; low++) {
    await jobs.finish(low, runs.second);
    await jobs.pass(4);
  }
  expect(await jobs.results(1)).toEqual(['absent']);
  expect(await jobs.results(0)).not.toEqual([runs.first]);
});

test('a result stays erased if packing is off during the erasure, and on again before the next trim', async () => {
  const jobs = new Results();
  await jobs.finish(0, '"secret"');
  await jobs.pass(4);

  jobs.keep(75, 1);
  await erase(jobs, 0);
  jobs.run({ type: 'retentionRemove', name: RESULTS_TOPIC });
  await jobs.pass(4);
  expect(await jobs.results(0)).not.toEqual(['"secret"']);
  jobs.expectSameElsewhere();
});

test('an erasure packs nothing while packing is off and no result is packed', async () => {
  const jobs = new Results();
  jobs.keep(75, 1);
  await jobs.finish(0, '"secret"');
  await erase(jobs, 0);
  await jobs.pass(4);
  expect([await jobs.results(0), jobs.packed, jobs.state.keptResults.lost]).toEqual([['absent'], 0, null]);
});
