import { expect, test } from 'vitest';
import { MAX_WATCHES, type Watch, Watches } from '../../../../../src/broker/jobs/events/feed/watches.ts';
import { Owner } from '../../../../../src/broker/jobs/events/state/journal.ts';
import { Deadlines } from '../../../../../src/broker/requests/deadlines.ts';
import type { Session } from '../../../../../src/broker/requests/session.ts';
import { FakeClock } from '../../../../tools/support/fake-clock.ts';

const OWNER = new Owner('mails', 1);

function setUp() {
  const deadlines = new Deadlines(new FakeClock());
  const watches = new Watches(deadlines);
  const open = (session = {} as Session, fromMs = 0): Watch =>
    watches.open({ session, owners: [OWNER], types: ['finished'], fromMs });
  return { deadlines, watches, open };
}

test('a watch notes its first event, also one that comes before the wait', async () => {
  const { watches, open } = setUp();
  using watch = open(undefined, 100);
  watches.notify(OWNER, 'finished', 99);
  watches.notify(OWNER, 'started', 101);
  watches.notify(new Owner('mails', 2), 'finished', 102);
  expect(watch.firstEventMs).toBeNull();

  for (const timeMs of [103, 104]) watches.notify(OWNER, 'finished', timeMs);
  await watch.wait(2_000);
  expect(watch.firstEventMs).toBe(103);
});

test('a wait ends with its connection or the leadership, and leaves no deadline', async () => {
  const { deadlines, watches, open } = setUp();
  const session = {} as Session;
  const ended: string[] = [];
  const waitIn = async (name: string, opened: Watch): Promise<void> => {
    using watch = opened;
    await watch.wait(2_000);
    ended.push(name);
  };
  const [own, other] = [waitIn('own', open(session)), waitIn('other', open())];

  watches.endOf(session);
  await own;
  expect(ended).toEqual(['own']);
  watches.endAll();
  await other;
  expect(deadlines.size).toBe(0);
});

test('the watches are limited, and one that ends frees its place', () => {
  const { open } = setUp();
  const [first] = Array.from({ length: MAX_WATCHES }, () => open());
  expect(open).toThrow('BUSY');
  first?.[Symbol.dispose]();
  expect(open).not.toThrow();
});
