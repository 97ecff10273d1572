import { expect, test } from 'vitest';
import type { BrokerContext } from '../../../src/broker/context.ts';
import { Deadlines } from '../../../src/broker/deadlines.ts';
import { DEFAULT_BROKER_LIMITS } from '../../../src/broker/limits.ts';
import { PopWaiter, PopWaiters } from '../../../src/broker/pop/pop-waiters.ts';
import type { TopicState } from '../../../src/broker/topics.ts';
import type { PopRequest } from '../../../src/protocol/operations/pops.ts';
import { FakeClock } from '../../support/fake-clock.ts';
import { FakeSession } from '../../support/fake-session.ts';

test('many connections that close at once: each looks at its own pops only', () => {
  const clock = new FakeClock();
  const context = { clock, deadlines: new Deadlines(clock), limits: DEFAULT_BROKER_LIMITS } as unknown as BrokerContext;
  const waiters = new PopWaiters(context, () => expect.unreachable('nobody is there to be answered'));
  const sessions = Array.from({ length: 500 }, () => new FakeSession());
  let looks = 0;
  for (const [i, session] of [...sessions, ...sessions].entries()) {
    const waiter = new PopWaiter(session, i, { group: 'g' } as PopRequest, 30_000, clock.monotonicMs());
    Object.defineProperty(waiter, 'session', {
      get: () => {
        looks++;
        return session;
      },
    });
    expect(waiters.hold(waiter, { id: i % 3, queues: [] } as unknown as TopicState, 30_000)).toBe(true);
  }
  looks = 0;
  for (const [closed, session] of sessions.entries()) {
    waiters.dropSession(session);
    expect(waiters.size).toBe(2 * (sessions.length - closed - 1));
  }
  expect(looks).toBeLessThanOrEqual(4 * sessions.length);
  clock.advance(30_000);
});
