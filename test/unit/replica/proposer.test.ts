import { describe, expect, test } from 'vitest';
import type { ClosedGroup } from '../../../src/log/types.ts';
import { MAX_GATHER_MS, MIN_SENDERS } from '../../../src/replica/gathering.ts';
import { MAX_GROUPS_IN_FLIGHT, MAX_WAIT_MS, Proposer } from '../../../src/replica/proposer.ts';
import { EntryType } from '../../../src/replica/types.ts';
import { countingScheduler } from '../../tools/support/counting-scheduler.ts';
import { bodyOf } from '../../tools/support/log/support.ts';
import { ManualClock } from '../../tools/support/manual-clock.ts';
import { leaderLog } from '../../tools/support/replica/support.ts';

async function rig() {
  const clock = new ManualClock();
  const { log } = await leaderLog(clock);
  const closed: ClosedGroup[] = [];
  const state = { term: 1, allowed: true, busyMs: 0 };
  const proposer = new Proposer({
    clock,
    scheduler: countingScheduler(clock),
    log,
    busyMs: () => state.busyMs,
    leadingTerm: () => state.term,
    canPropose: () => state.allowed,
    logTimeMs: () => 1000,
    closed: (group) => closed.push(group),
  });
  const propose = (seed: number, sizeBytes = 100, mayWait = false) => {
    const { body, checksum } = bodyOf(seed, sizeBytes);
    return proposer.propose(EntryType.batch, 1, 0, checksum, body, mayWait);
  };
  return { clock, log, closed, state, proposer, propose };
}

describe('proposer', () => {
  test('what is proposed in one turn is one group', async () => {
    const { clock, closed, propose } = await rig();
    expect([propose(1), propose(2), propose(3)]).toEqual([1, 2, 3]);
    expect(closed).toEqual([]);
    await clock.run(0);
    expect(closed.map(({ meta }) => [meta.firstIndex, meta.lastIndex])).toEqual([[1, 3]]);
  });

  test('entries that may wait join the next urgent one, or close their group after a time', async () => {
    const { clock, closed, proposer, propose } = await rig();
    const lasts = (): number[] => closed.map(({ meta }) => meta.lastIndex);
    propose(1);
    await clock.run(0);
    propose(2, 100, true);
    proposer.committed(1);
    await clock.run(MAX_WAIT_MS - 1);
    propose(3);
    await clock.run(0);
    propose(4, 100, true);
    await clock.run(MAX_WAIT_MS - 1);
    propose(5, 100, true);
    expect(lasts()).toEqual([1, 3]);
    await clock.run(1);
    expect(lasts()).toEqual([1, 3, 5]);
  });

  test('entries can join a group just before it closes', async () => {
    const { clock, closed, proposer, propose } = await rig();
    propose(1);
    proposer.beforeClose(() => propose(3));
    propose(2);
    await clock.run(0);
    expect(closed.map(({ meta }) => [meta.firstIndex, meta.lastIndex])).toEqual([[1, 3]]);
  });

  test('with enough groups on their way the open one waits for a commit', async () => {
    const { clock, closed, proposer, propose } = await rig();
    for (let i = 1; i <= MAX_GROUPS_IN_FLIGHT; i++) {
      propose(i);
      await clock.run(0);
    }
    propose(10);
    await clock.run(0);
    expect(closed.length).toBe(MAX_GROUPS_IN_FLIGHT);
    proposer.committed(1);
    expect(closed.length).toBe(MAX_GROUPS_IN_FLIGHT + 1);
  });

  test('a group that append() closed because it was full is handed to Raft at once, not at the end of the turn', async () => {
    const { log, closed, propose } = await rig();
    propose(1, 900_000);
    propose(2, 900_000);
    expect(closed.map(({ meta }) => meta.lastIndex)).toEqual([1]);
    // So if leadership ends at this point, the log has no entries that Raft doesn't know.
    expect(log.lastIndex).toBe(1);
  });

  test('after leadership ended the open group is dropped and nothing is appended', async () => {
    const { clock, log, closed, state, proposer, propose } = await rig();
    propose(1);
    state.term = 0;
    proposer.reset();
    expect(propose(2)).toBe('notLeader');
    await clock.run(1);
    expect(closed).toEqual([]);
    expect(log.lastIndex).toBe(0);
    expect(log.openBytes).toBe(0);
  });

  test('bounds of the core refuse before anything is appended', async () => {
    const { log, state, propose } = await rig();
    state.allowed = false;
    expect(propose(1)).toBe('tooManyUncommitted');
    expect(log.openBytes).toBe(0);
  });
});

describe('gathering', () => {
  /** A leader that has committed rounds in which every sender had one entry. */
  async function afterRounds({ senders = 32, workMs = 3, commitMs = 1, mayWait = false } = {}) {
    const parts = await rig();
    const { clock, log, state, proposer, propose } = parts;
    const send = async (count: number, sizeBytes = 100): Promise<void> => {
      for (let i = 0; i < count; i++) propose(i, sizeBytes);
      await clock.run(0);
    };

    for (let round = 0; round < 40; round++) {
      state.busyMs += workMs;
      for (let i = 1; i < senders; i++) propose(i, 100, mayWait);
      await send(1);
      await clock.run(commitMs);
      proposer.committed(log.lastIndex);
    }
    return { ...parts, send };
  }

  test('a busy leader keeps the group open for three quarters of the senders', async () => {
    const { log, send } = await afterRounds();
    await send(23);
    expect(log.openBytes).toBeGreaterThan(0);
    await send(1);
    expect(log.openBytes).toBe(0);
  });

  test.each([
    { workMs: 3, intervalMs: 6 },
    { workMs: 500, intervalMs: MAX_GATHER_MS },
  ])('with $workMs ms of work, a group waits until $intervalMs ms after the last', async ({ workMs, intervalMs }) => {
    const { clock, log, proposer, send } = await afterRounds({ workMs });
    await send(1);
    await clock.run(intervalMs - 2);
    expect(log.openBytes).toBeGreaterThan(0);
    await clock.run(1);
    expect(log.openBytes).toBe(0);

    // The other senders have left, so the one that remains does not wait again.
    proposer.committed(log.lastIndex);
    await send(1);
    expect(log.openBytes).toBe(0);
  });

  test.each([
    ['the replicas are distant, or their disks slow', { commitMs: 5 }],
    ['the leader has little work', { workMs: 0.5 }],
    ['there are few senders', { senders: MIN_SENDERS - 1 }],
    ['the other entries were in no hurry', { mayWait: true }],
  ])('no group waits if %s', async (_, load) => {
    const { log, send } = await afterRounds(load);
    await send(1);
    expect(log.openBytes).toBe(0);
  });

  test('a large batch does not wait, nor does a crowd of many more senders', async () => {
    const { log, send } = await afterRounds({ senders: 200 });
    await send(1, 64 * 1024);
    expect(log.openBytes).toBe(0);
    await send(32);
    expect(log.openBytes).toBe(0);
  });

  test('a wait that only its own larger groups justify comes to an end', async () => {
    // Eight entries arrive in each ms, whatever the answers take. They cost 0.6 ms, and a commit takes 1 ms.
    const { clock, closed, state, proposer, send } = await afterRounds();
    const groupsIn = async (durationMs: number): Promise<number> => {
      const before = closed.length;
      for (let ms = 0; ms < durationMs; ms++) {
        state.busyMs += 0.6;
        const sentIndex = closed.at(-1)?.meta.lastIndex ?? 0;
        await send(8);
        proposer.committed(sentIndex);
        await clock.run(1);
      }
      return closed.length - before;
    };

    expect(await groupsIn(100)).toBeLessThan(60);
    await groupsIn(400);
    expect(await groupsIn(100)).toBe(100);
  });

  test('the end of the leadership ends the wait', async () => {
    const { clock, proposer, send } = await afterRounds();
    await send(1);
    const timers = clock.armedCount;
    proposer.reset();
    expect(clock.armedCount).toBe(timers - 1);
  });
});
