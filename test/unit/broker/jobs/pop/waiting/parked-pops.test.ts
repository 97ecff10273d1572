import { expect, test, vi } from 'vitest';
import type { TopicState } from '../../../../../../src/broker/admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../../../../src/broker/context.ts';
import { OpenPop } from '../../../../../../src/broker/jobs/pop/waiting/open-pop.ts';
import { IDLE_WAITS, ParkedPops } from '../../../../../../src/broker/jobs/pop/waiting/parked-pops.ts';
import { DEFAULT_BROKER_LIMITS } from '../../../../../../src/broker/limits.ts';
import { Deadlines } from '../../../../../../src/broker/requests/deadlines.ts';
import type { PopRequest } from '../../../../../../src/protocol/operations/pops.ts';
import { countingScheduler } from '../../../../../tools/support/counting-scheduler.ts';
import { FakeClock } from '../../../../../tools/support/fake-clock.ts';
import { FakeSession } from '../../../../../tools/support/fake-session.ts';
import { PopBroker } from '../../../../../tools/support/pop-broker.ts';

test('a connection that closes ends its own parked pops only', async () => {
  const broker = new PopBroker();
  const [dying, living] = [broker.session(), broker.session()];
  for (const group of ['g', 'h']) broker.beginPop(dying, { group, waitMs: 20_000 });
  const id = broker.beginPop(living, { waitMs: 20_000 });
  const alarms = vi.spyOn(Deadlines.prototype, 'remove');
  broker.kill(dying);
  expect(alarms).toHaveBeenCalledTimes(2);
  alarms.mockRestore();
  broker.fill(1);
  expect(await broker.answer(living, id)).toMatchObject({ count: 1, attempts: 0 });
});

/** Pops that find nothing when they are woken, and learn that messages become visible in `visibleInMs`. */
function fruitless(visibleInMs: number) {
  const clock = new FakeClock();
  const context = {
    clock,
    scheduler: countingScheduler(clock, 200),
    deadlines: new Deadlines(clock),
    limits: DEFAULT_BROKER_LIMITS,
  } as unknown as BrokerContext;
  const woken: OpenPop[] = [];
  const waiters = new ParkedPops(context, (waiter) => {
    woken.push(waiter);
    waiters.park(waiter, { id: waiter.topicId } as TopicState, visibleInMs);
  });
  const hold = (id: number, group: string, waitMs: number, kind = 'manual'): OpenPop => {
    const request = { group, queueId: -1, ordered: false, consumer: { kind } } as PopRequest;
    const waiter = new OpenPop(new FakeSession(), 1, request, clock.monotonicMs(), clock.monotonicMs() + waitMs);
    waiters.park(waiter, { id } as TopicState, Number.POSITIVE_INFINITY);
    return waiter;
  };
  return { clock, waiters, woken, hold };
}

test('groups that are woken all the time do not keep a message from the pops of another topic', () => {
  const { clock, waiters, woken, hold } = fruitless(Number.POSITIVE_INFINITY);
  const deferred: (() => void)[] = [];
  clock.defer = (resume) => void deferred.push(resume);
  const busy = Array.from({ length: 1_000 }, (_, i) => hold(1, `g${i}`, 20_000));
  const quiet = hold(2, 'quiet', 20_000);
  for (let turn = 0; turn < 30; turn++) {
    for (const { request } of busy) waiters.wakeGroup(1, request.group);
    if (turn === 3) waiters.grew(2);
    waiters.wakeGrown();
    for (const resume of deferred.splice(0)) resume();
  }
  expect(woken.includes(quiet)).toBe(true);
});

test('a pop is woken when messages become visible, although the equal pop that learned the time has ended', () => {
  const { clock, waiters, woken, hold } = fruitless(5_000);
  hold(1, 'g', 1_000);
  const patient = hold(1, 'g', 20_000);
  waiters.wakeGroup(1, 'g');
  waiters.release(woken[0] as OpenPop);
  clock.advance(5_000);
  expect(woken.includes(patient)).toBe(true);
});

test.each([
  { kind: 'handler', waitMs: 15_000, pops: 300, mostAtOnce: 1 },
  { kind: 'handler', waitMs: 15_000, pops: 3_000, mostAtOnce: 3 },
  { kind: 'handler', waitMs: 100, pops: 300, mostAtOnce: 300 },
  { kind: 'manual', waitMs: 15_000, pops: 300, mostAtOnce: 300 },
])('of $pops waits of $waitMs ms by $kind consumers, $mostAtOnce end at once', ({ kind, waitMs, pops, mostAtOnce }) => {
  const { clock, woken, hold } = fruitless(Number.POSITIVE_INFINITY);
  for (let id = 1; id <= pops; id++) hold(id, 'g', waitMs, kind);
  clock.advance(waitMs - 1);
  expect(woken).toEqual([]);

  const ended = Array.from({ length: IDLE_WAITS.maxDelayMs }, () => {
    clock.advance(1);
    return woken.splice(0).length;
  });
  expect(Math.max(...ended)).toBe(mostAtOnce);
  expect(ended.reduce((sum, count) => sum + count)).toBe(pops);
});

test('waits of idle workers that a stall has made late are not delayed further', () => {
  const { clock, woken, hold } = fruitless(Number.POSITIVE_INFINITY);
  for (let id = 1; id <= 300; id++) hold(id, 'g', 15_000, 'handler');
  vi.spyOn(clock, 'monotonicMs').mockReturnValue(clock.monotonicMs() + 15_000 + IDLE_WAITS.maxDelayMs);
  clock.advance(15_000);
  expect(woken).toHaveLength(300);
});
