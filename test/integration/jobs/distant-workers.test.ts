import { expect, onTestFinished, test, vi } from 'vitest';
import { PopDeliveries } from '../../../src/broker/jobs/pop/serving/deliveries.ts';
import { PopSource } from '../../../src/client/pop/pop-source.ts';
import { simulate } from './cluster.ts';

const JOBS = 200;
const CONCURRENCY = 40;

/**
 * Adds a job every `gapMs`.
 * @returns the share of the later jobs that were taken with their add, and the pops that are open at the end
 */
function work({ roundTripMs = 30, gapMs = 3, handlerMs = 0, concurrency = CONCURRENCY }) {
  const [takes, pops] = [vi.spyOn(PopDeliveries.prototype, 'proposeAhead'), vi.spyOn(PopSource.prototype, 'pop')];
  onTestFinished(() => void vi.restoreAllMocks());
  return simulate(1, ['a'], async ({ client, sleep, setRoundTrip }) => {
    setRoundTrip('a', roundTripMs);
    await client().admin().createTopic('T');
    const jobs = client().jobs('T');
    let started = 0;
    const handler = (): Promise<void> => {
      started++;
      return sleep(handlerMs);
    };
    await jobs.work(handler, { concurrency });
    for (let i = 0; i < 2 * JOBS; i++) {
      if (i === JOBS) takes.mockClear();
      void jobs.add('x');
      await sleep(gapMs);
    }
    const open = pops.mock.calls.filter((_, i) => pops.mock.settledResults[i]?.type !== 'fulfilled');
    const taken = takes.mock.calls.flatMap(([, ofPop]) => ofPop).reduce((sum, { count }) => sum + count, 0);
    return {
      share: taken / JOBS,
      openPops: open.length,
      asked: open.reduce((sum, [count]) => sum + count, 0),
      started,
    };
  });
}

test.each([
  { roundTripMs: 0, gapMs: 3, least: 3, most: 4 },
  { roundTripMs: 30, gapMs: 3, least: 11, most: 16 },
  { roundTripMs: 30, gapMs: 200, least: 2, most: 2 },
])('a worker has as many pops open as it needs to get each job with its add: %j', async ({ least, most, ...load }) => {
  const { share, openPops } = await work(load);
  expect(share).toBeGreaterThan(0.95);
  expect(openPops).toBeGreaterThanOrEqual(least);
  expect(openPops).toBeLessThanOrEqual(most);
});

test('the pops of a distant worker with slow jobs ask only for its free handlers', async () => {
  const concurrency = 2 * JOBS + CONCURRENCY;
  const { openPops, asked, started } = await work({ handlerMs: 600_000, concurrency });
  expect(openPops).toBeGreaterThan(4);
  expect(started + asked).toBeLessThanOrEqual(concurrency);
});
