import { expect, test } from 'vitest';
import type { AppendRequest, Message } from '../../../../src/raft/types.ts';
import { CommitNotices } from '../../../../src/replica/peers/commit-notices.ts';
import { FakeClock } from '../../../tools/support/fake-clock.ts';
import { seededRandom } from '../../../tools/support/log/support.ts';

const append = (commitIndex: number, entries: number, to = 2): AppendRequest => ({
  type: 'appendRequest',
  from: 1,
  to,
  term: 1,
  prevIndex: commitIndex,
  prevTerm: 1,
  firstIndex: commitIndex + 1,
  lastIndex: commitIndex + entries,
  commitIndex,
  groups: [],
});
const notice = (commitIndex: number, to = 2): AppendRequest => append(commitIndex, 0, to);

/** A leader that is in a streak of commits with follower 2. */
function busy() {
  const clock = new FakeClock();
  const sent: Message[] = [];
  const notices = new CommitNotices(clock, (message) => sent.push(message));
  for (let i = 0; i < 20; i++) notices.deliver(notice(i));
  expect(sent.splice(0)).toHaveLength(20);
  return { clock, sent, notices };
}

test('in a streak only the newest notice is sent, a moment later; other followers have their own streak', () => {
  const { clock, sent, notices } = busy();
  notices.deliver(notice(30));
  notices.deliver(notice(31));
  notices.deliver(notice(31, 3));
  expect(sent.splice(0)).toEqual([notice(31, 3)]);
  clock.advance(11);
  expect(sent).toEqual([notice(31)]);
});

test('an append with entries is never held back, and replaces the notice', () => {
  const { clock, sent, notices } = busy();
  notices.deliver(notice(30));
  notices.deliver(append(30, 1));
  expect(sent).toEqual([append(30, 1)]);
  clock.advance(1_000);
  expect(sent).toHaveLength(1);
});

test('a steady stream of commits needs no notices but its last one; after a pause they go at once again', () => {
  const { clock, sent, notices } = busy();
  for (let index = 30; index < 130; index++) {
    notices.deliver(append(index, 1));
    clock.advance(3);
    notices.deliver(notice(index + 1));
    clock.advance(3);
  }
  expect(sent.splice(0)).toEqual(Array.from({ length: 100 }, (_, at) => append(30 + at, 1)));
  clock.advance(7);
  expect(sent.splice(0)).toEqual([notice(130)]);
  clock.advance(40);
  notices.deliver(notice(131));
  expect(sent).toEqual([notice(131)]);
});

test('with 200 commits a second at random times, a notice is sent only when no append follows within 10 ms', () => {
  const { clock, sent, notices } = busy();
  const random = seededRandom(1);
  const expected: Message[] = [];
  for (let index = 30; index < 530; index++) {
    const gapMs = Math.round(-5 * Math.log(1 - random.unit()));
    notices.deliver(append(index, 1));
    notices.deliver(notice(index + 1));
    clock.advance(gapMs);
    expected.push(append(index, 1), ...(gapMs < 10 ? [] : [notice(index + 1)]));
  }
  expect(expected.length).toBeGreaterThan(550);
  expect(sent).toEqual(expected);
});

test('other messages do not overtake a notice', () => {
  const { sent, notices } = busy();
  const handOver: Message = { type: 'timeoutNow', from: 1, to: 2, term: 1 };
  notices.deliver(notice(30));
  notices.deliver(handOver);
  expect(sent).toEqual([notice(30), handOver]);
});

test.each([
  ['a closed link drops the notice', (notices: CommitNotices) => notices.lost(2), []],
  ['a stop sends the notice', (notices: CommitNotices) => notices.stop(), [notice(30)]],
])('%s, and nothing follows', (_title, end, expected) => {
  const { clock, sent, notices } = busy();
  notices.deliver(notice(30));
  end(notices);
  expect(sent).toEqual(expected);
  clock.advance(1_000);
  expect(sent).toEqual(expected);
});
