import { type IncomingMessage, request } from 'node:http';
import { mock } from 'node:test';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { startTestBroker } from '../../../src/testing.ts';

const DAY_MS = 86_400_000;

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
      async (_job, { attempt }) => {
        await (attempt === 1 ? Promise.reject(new Error('no')) : null);
        skipADay();
        return { attempt, fakeMs: Date.now() };
      },
      { retryBackoffBaseMs: 10, consumeTimeoutMs: 60_000 },
    );

    const outcome = await mails.outcome(await mails.add('ann', { delayMs: 10 }));
    expect(outcome).toMatchObject({ result: { attempt: 2, fakeMs: DAY_MS } });
  });

  test('the real ones are found even if the fakes came before the import', async () => {
    fake();
    const loaded: typeof import('../../../src/io/node/real-time.ts') = await import(
      `../../../src/io/node/real-time.ts?${kind}`
    );
    const { realTimers } = loaded;
    const cleared = vi.fn();

    realTimers.clearTimer(realTimers.setTimer(1, cleared));
    await new Promise<void>((resolve) => realTimers.setTimer(1, resolve));
    await new Promise<void>((resolve) => realTimers.defer(resolve));

    expect(cleared).not.toHaveBeenCalled();
  });
});

test.each([2020, 2140])('broker and client follow a fake date in %i', async (year) => {
  const now = Date.UTC(year, 0);
  vi.useFakeTimers({ toFake: ['Date'], now });
  await using broker = await startTestBroker();
  await using client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
  const mails = client.jobs('mails', { keepResult: true });
  await mails.work((job) => job.bornTimeMs);

  const added = await mails.add('ann', { deliverAt: now - DAY_MS, expiresAt: now + DAY_MS });

  expect(await mails.outcome(added)).toMatchObject({ state: 'finished', result: now });
});

test('the broker takes a job over HTTP under fake timers', async () => {
  vi.useFakeTimers();
  await using broker = await startTestBroker();
  const url = `${broker.endpoint.replace('ws', 'http')}/v1/queues/mails/jobs`;

  // Not fetch(), which has timers of its own.
  const answer = await new Promise<IncomingMessage>((resolve) =>
    request(url, { method: 'POST', agent: false }, resolve).end('{}'),
  );

  expect(answer.resume().statusCode).toBe(201);
});

test('broker and client set no fake timer, so a test can count or run all of its own', async () => {
  vi.useFakeTimers();
  await using broker = await startTestBroker();
  await using client = new LedgerClient({ endpoints: broker.endpoint });

  await client.jobs('mails').work(() => {});

  expect(vi.getTimerCount()).toBe(0);
});
