import { expect, test } from 'vitest';
import {
  isLookup,
  LOOKUPS,
  type LookupRequest,
  LookupWindow,
  WAITS,
} from '../../../../src/client/connections/lookup-window.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';

const NO_BYTES = new Uint8Array(0);

/** A window before a broker that serves its requests in order, each in `serviceMs`, and parks the waits for open jobs. */
function windowBefore(serviceMs: number, bounds = LOOKUPS) {
  const clock = new ManualClock();
  const broker = { received: [] as LookupRequest[], unanswered: 0, mostUnanswered: 0, parked: [] as (() => void)[] };
  let freeAtMs = 0;
  const window = new LookupWindow(clock, 'ws://a:1', bounds, (request, answer) => {
    const { waitMs = 0, isOpen = false } = request.body as { waitMs?: number; isOpen?: boolean };
    const respond = (ends: unknown[]): void => answer(null, { ends }, NO_BYTES);
    broker.received.push(request);
    broker.mostUnanswered = Math.max(broker.mostUnanswered, ++broker.unanswered);
    freeAtMs = Math.max(freeAtMs, clock.monotonicMs()) + serviceMs;
    clock.setTimer(freeAtMs - clock.monotonicMs(), () => {
      broker.unanswered--;
      if (isOpen && waitMs > 0) broker.parked.push(() => respond(['ended']));
      else respond(isOpen ? [] : ['ended']);
    });
  });

  /** @returns the code of the error, or the ends of the answer */
  const ask = (op: LookupRequest['op'], body: object, ms: number, extension = () => 0): Promise<string> =>
    new Promise((resolve) =>
      window.add({ op, body, key: null }, { ms, extension }, (error, answer) =>
        resolve(error?.code ?? (answer as { ends: string[] }).ends.join()),
      ),
    );
  const lookUp = (ms = 3_000) => ask(Op.jobState, {}, ms);
  const wait = (isOpen: boolean) => ask(Op.jobOutcomes, { waitMs: 2_000, isOpen }, 5_000, () => 5_000);
  return { clock, window, broker, lookUp, wait };
}

const countOf = (outcomes: readonly string[], wanted: string): number =>
  outcomes.filter((each) => each === wanted).length;

test('a burst that fits its time is answered in order, with 64 queued and one being served', async () => {
  const { clock, broker, lookUp } = windowBefore(1);
  const order: number[] = [];
  for (let at = 0; at < 1_000; at++) void lookUp().then((outcome) => outcome === 'ended' && order.push(at));
  await clock.run(2_000);
  expect(order).toEqual(Array.from({ length: 1_000 }, (_, at) => at));
  expect(broker.mostUnanswered).toBeOneOf([65, 66]);
  expect(clock.armedCount).toBe(0);
});

test('under a lasting peak the broker works only for callers that still wait, and a new call is quick at its end', async () => {
  const { clock, broker, lookUp } = windowBefore(50);
  const outcomes: string[] = [];
  for (let tick = 0; tick < 3_000; tick++) {
    void lookUp().then((outcome) => outcomes.push(outcome));
    await clock.run(10);
  }
  const afterwards = lookUp().then((outcome) => outcomes.push(`new ${outcome}`));
  await clock.run(1_500);
  expect(outcomes).toContain('new ended');
  await afterwards;
  await clock.run(3_000);

  expect(countOf(outcomes, 'ended')).toBeGreaterThan(590);
  expect(countOf(outcomes, 'DEADLINE_EXCEEDED')).toBeLessThan(5);
  // A refused lookup was never sent.
  expect(broker.received.length + countOf(outcomes, 'BUSY')).toBe(3_001);
});

test('a lookup whose caller has given up keeps its place until the broker answers', async () => {
  const { clock, broker, lookUp } = windowBefore(60_000);
  const first = Array.from({ length: 16 }, () => lookUp());
  await clock.run(4_000);
  const later = lookUp();
  await clock.run(4_000);
  expect([new Set(await Promise.all(first)), await later]).toEqual([new Set(['DEADLINE_EXCEEDED']), 'BUSY']);
  expect(broker.received).toHaveLength(16);
});

test('thousands of waits are parked, few at a time', async () => {
  const { clock, broker, wait } = windowBefore(1, WAITS);
  const waits = Array.from({ length: 2_000 }, () => wait(true));
  await clock.run(20_000);
  expect(broker.parked).toHaveLength(2_000);
  expect(broker.mostUnanswered).toBeLessThanOrEqual(WAITS.most + 2);
  expect(broker.received.length).toBeLessThan(2_100);
  for (const end of broker.parked) end();
  expect(countOf(await Promise.all(waits), 'ended')).toBe(2_000);
});

test('waits for jobs that have ended cost one request each', async () => {
  const { clock, broker, wait } = windowBefore(1, WAITS);
  const waits = Array.from({ length: 500 }, () => wait(false));
  await clock.run(1_000);
  expect(countOf(await Promise.all(waits), 'ended')).toBe(500);
  expect(broker.received).toHaveLength(500);
});

test('waits that the broker answers at once let their window grow, too', async () => {
  const { clock, broker, wait } = windowBefore(1, WAITS);
  for (let at = 0; at < 5_000; at++) void wait(false);
  await clock.run(4_000);
  expect(broker.mostUnanswered).toBeGreaterThan(200);
});

test('a worker that asks for the earlier jobs of a flow does not wait behind the lookups of its program', () => {
  expect([isLookup(Op.jobOutcomes, { waitMs: 0 }), isLookup(Op.jobOutcomes, { waitMs: 1 })]).toEqual([false, true]);
});

test('held lookups fail with their connection, and leave no timer', async () => {
  const { clock, window, broker, lookUp } = windowBefore(10);
  const all = Array.from({ length: 100 }, () => lookUp());
  window.refuseHeld(new LedgerError('CONNECTION_LOST'));
  await clock.run(200);
  expect(countOf(await Promise.all(all), 'CONNECTION_LOST')).toBe(84);
  expect([broker.received.length, window.heldCount, clock.armedCount]).toEqual([16, 0, 0]);
});
