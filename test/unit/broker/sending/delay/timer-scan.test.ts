import { expect, test } from 'vitest';
import type { TopicState } from '../../../../../src/broker/admin/topics/state/topics.ts';
import { WHEEL_TOPIC } from '../../../../../src/protocol/names.ts';
import { TimerHarness } from '../../../../tools/support/broker/timer-harness.ts';

test('a leader that is replaced while it reads timers, and leads again, delivers each message once', async () => {
  const timers = new TimerHarness();
  const { replica, clock, machine } = timers.broker;
  for (let i = 0; i < 40; i++) timers.send({ delayMs: 1_000 + 100 * i }, { idLow: i });
  await timers.settle();
  replica.follow(9);
  const index = (machine.topics.named(WHEEL_TOPIC) as TopicState).queues[0]?.index as unknown as Record<
    'readUnits',
    (...args: unknown[]) => unknown
  >;
  const read = index.readUnits.bind(index);
  let finish: (() => void) | null = null;
  index.readUnits = (...args) =>
    new Promise((resolve) => {
      finish = () => resolve(read(...args));
    });
  replica.leadReady(10);
  for (let i = 0; i < 5 && finish === null; i++) {
    await new Promise(setImmediate);
    clock.runDeferred();
    replica.settle();
  }
  index.readUnits = read;
  replica.follow(11);
  (finish as unknown as () => void)();
  await timers.settle();
  replica.leadReady(12);
  await timers.settle();
  await timers.pass(10_000, 100);
  const places = timers.pulled().map(({ position }) => position);
  expect([places.length, new Set(places).size]).toEqual([40, 40]);
});
