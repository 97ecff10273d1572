import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { type Command, encodeCommand } from '../../../../../src/broker/state/commands.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { TimerHarness } from '../../../../tools/support/broker/timer-harness.ts';

test('thousands of due timers are proposed over several turns', async () => {
  const timers = new TimerHarness();
  const { replica, clock } = timers.broker;
  for (let i = 0; i < 5_000; i++) timers.send({ delayMs: 1_000 });
  await timers.settle();
  timers.broker.turn.steps = 1;
  replica.passTime(1_000);
  clock.advance(1_000);
  await nextTurn();
  // The others wait until the first entry has advanced the log time of the state.
  replica.settle();
  const entries = replica.positions.length;
  clock.runDeferred();
  await nextTurn();
  expect(replica.positions.length - entries).toBe(1);
  timers.broker.turn.steps = 400;
  await timers.settle();
  expect(timers.delivered()).toBe(5_000);
});

/** Four levels have `each` batches that are due, and the leader has just noticed. */
async function dueInLevels(each: number, isCold = false) {
  const timers = new TimerHarness();
  const { replica, clock } = timers.broker;
  const levels: Command = { type: 'delayLevelsSet', delaysMs: [1_000, 1_000, 1_000, 1_000] };
  timers.command(levels);
  for (let i = 0; i < 4 * each; i++) timers.send({ level: 1 + (i % 4) });
  await timers.settle();
  const reads: (() => void)[] = [];
  if (isCold) {
    const readCold = replica.readCold.bind(replica);
    replica.hotFrom = replica.endPosition();
    replica.readCold = (into, position) =>
      new Promise((resolve) => reads.push(() => resolve(readCold(into, position))));
  }
  const deferred: (() => void)[] = [];
  clock.defer = (resume) => void deferred.push(resume);
  replica.passTime(1_000);
  replica.propose(EntryType.command, 0, 0, 0, encodeCommand(levels));
  const entries = replica.positions.length;
  replica.commit();
  /** @returns the number of entries that were proposed until the end of each turn */
  const turns = async (count: number): Promise<number[]> => {
    const proposed: number[] = [];
    for (let turn = 0; turn < count; turn++) {
      await nextTurn();
      proposed.push(replica.positions.length - entries);
      for (const resume of deferred.splice(0)) resume();
    }
    return proposed;
  };
  return { timers, reads, turns };
}

test('levels with many due batches propose one entry in a turn', async () => {
  const { timers, turns } = await dueInLevels(100);
  expect(await turns(5)).toEqual([0, 1, 2, 3, 4]);
  timers.broker.replica.settle();
  expect(timers.delivered()).toBe(400);
});

test('levels with a few due batches do not wait for each other', async () => {
  expect(await (await dueInLevels(16)).turns(1)).toEqual([4]);
});

test('levels whose reads end together propose one entry in a turn', async () => {
  const { reads, turns } = await dueInLevels(100, true);
  await turns(6);
  for (const end of reads) end();
  expect(await turns(5)).toEqual([0, 1, 2, 3, 4]);
});

test('levels that wait for their turn neither read nor propose after the broker has closed', async () => {
  const { timers, reads, turns } = await dueInLevels(100, true);
  await turns(1);
  await nextTurn();
  timers.broker.broker.close();
  expect([await turns(5), reads.length]).toEqual([[0, 0, 0, 0, 0], 1]);
});
