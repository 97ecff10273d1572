import { mock } from 'node:test';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { startTestBroker } from '../../../src/testing.ts';

const DAY_MS = 86_400_000;
const BEGAN_MS = Date.now();

afterEach(() => {
  vi.useRealTimers();
  mock.timers.reset();
});

// The tests of the package have Jest.
describe.each([
  [
    'node:test',
    () => mock.timers.enable({ apis: ['setTimeout', 'setInterval', 'setImmediate', 'Date'], now: 0 }),
    () => mock.timers.tick(DAY_MS),
  ],
  ['Vitest', () => void vi.useFakeTimers({ now: 0 }), () => void vi.advanceTimersByTime(DAY_MS)],
])('under the fake timers and date of %s', (kind, fake, skipADay) => {
  test('a delayed job runs and is retried, and fake time does not count towards its time limit', async () => {
    fake();
    await using broker = await startTestBroker();
    await using client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
    const mails = client.jobs('mails', { keepResult: true });

    await mails.work(
      async ({ bornTimeMs, storeTimeMs }, { attempt }) => {
        await (attempt === 1 ? Promise.reject(new Error('no')) : null);
        skipADay();
        return { attempt, fakeMs: Date.now(), hasRealDate: Math.min(bornTimeMs, storeTimeMs) >= BEGAN_MS };
      },
      { retryBackoffBaseMs: 10, consumeTimeoutMs: 60_000 },
    );

    const outcome = await mails.outcome(await mails.add('ann', { delayMs: 10 }));
    expect(outcome).toMatchObject({ result: { attempt: 2, fakeMs: DAY_MS, hasRealDate: true } });
  });

  test('the real ones are found even if the fakes came before the import', async () => {
    fake();
    const loaded: typeof import('../../../src/io/node/real-time.ts') = await import(`../../../src/io/node/real-time.ts?${kind}`);
    const { realTimers, RealDate } = loaded;
    const cleared = vi.fn();

    realTimers.clearTimer(realTimers.setTimer(1, cleared));
    await new Promise<void>((resolve) => realTimers.setTimer(1, resolve));
    await new Promise<void>((resolve) => realTimers.defer(resolve));

    expect(cleared).not.toHaveBeenCalled();
    expect(RealDate.now()).toBeGreaterThanOrEqual(BEGAN_MS);
  });
});

test('broker and client set no fake timer, so a test can count or run all of its own', async () => {
  vi.useFakeTimers();
  await using broker = await startTestBroker();
  await using client = new LedgerClient({ endpoints: broker.endpoint });

  await client.jobs('mails').work(() => {});

  expect(vi.getTimerCount()).toBe(0);
});
