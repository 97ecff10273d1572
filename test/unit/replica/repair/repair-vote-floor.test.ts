import { describe, expect, test } from 'vitest';
import { type LogEnd, reaches, VoteFloorQuestion } from '../../../../src/replica/recovery/vote-floor.ts';
import { RepairStatus } from '../../../../src/replica/repair/repair-frames.ts';
import { LeapingClock } from '../../../tools/support/log/support.ts';

/** Response of a peer. A LogEnd is the end of a log that doesn't reach the floor. */
type Answer = RepairStatus | LogEnd | null | undefined;

/**
 * @param answers responses by replica id; undefined = not connected. The replica's own log ends at index 4 of term 1
 */
function world(answers: Record<number, Answer>, others: readonly number[]) {
  const clock = new LeapingClock();
  const events: string[] = [];
  let floor: LogEnd = { index: 7, term: 2 };
  const question = new VoteFloorQuestion({
    clock,
    peers: {
      get reachable() {
        return others.filter((id) => answers[id] !== undefined);
      },
      ask: async (peer, _kind, index, term) => {
        const answer = answers[peer];
        if (answer === null || answer === undefined) return null;
        if (typeof answer === 'number') return { id: 1, status: answer, a: 0, b: 0, bytes: new Uint8Array(0) };
        const status = reaches(answer, { index, term }) ? RepairStatus.ok : RepairStatus.missing;
        return { id: 1, status, a: answer.index, b: answer.term, bytes: new Uint8Array(0) };
      },
    },
    others: () => others,
    onEvent: (name) => events.push(name),
  });
  const done = question.ask({
    floor: () => floor,
    end: () => ({ index: 4, term: 1 }),
    lower: (to) => {
      floor = to;
    },
  });
  const seconds = async (count: number): Promise<void> => {
    for (let i = 0; i < count * 2; i++) await new Promise<void>((resolve) => void clock.setTimer(500, resolve));
  };
  return {
    events,
    done,
    seconds,
    question,
    floor: () => floor.index,
    overwritten: () => {
      floor = { index: 0, term: 0 };
    },
  };
}

describe('vote floor', () => {
  test('a group of one asks nobody: what is damaged on its only disk cannot come back', async () => {
    const { done, floor, events } = world({}, []);
    await done;
    expect(floor()).toBe(0);
    expect(events).toEqual(['vote floor lifted']);
  });

  test('lifted once every other voter was heard and none has the log whole up to it, not before', async () => {
    const answers: Record<number, Answer> = { 2: RepairStatus.missing };
    const { done, floor, events, seconds } = world(answers, [2, 3]);
    await seconds(10);
    expect(floor()).toBe(7);
    expect(events).toEqual(['vote floor waits']);
    answers[3] = RepairStatus.busy;
    await seconds(10);
    expect(floor()).toBe(7);
    answers[3] = RepairStatus.missing;
    await seconds(2);
    await done;
    expect(floor()).toBe(0);
  });

  // If the floor were lifted, this replica could vote for a third one that lacks acknowledged entries of the second.
  test('it goes down to the best log of the others, when that has more than this replica', async () => {
    const answers: Record<number, Answer> = { 2: { index: 6, term: 2 }, 3: { index: 9, term: 1 } };
    const { floor, events, seconds, overwritten, done } = world(answers, [2, 3]);
    await seconds(10);
    expect([floor(), events]).toEqual([6, ['vote floor lowered', 'vote floor waits']]);
    overwritten();
    await seconds(2);
    await done;
  });

  // By its index alone, a longer log of an older term would reach the floor.
  test('a log of an older term does not reach it, however long it is', async () => {
    const { done, floor } = world({ 2: { index: 4, term: 1 }, 3: { index: 3, term: 1 } }, [2, 3]);
    await done;
    expect(floor()).toBe(0);
    expect(reaches({ index: 130, term: 4 }, { index: 113, term: 5 })).toBe(false);
    expect(reaches({ index: 112, term: 6 }, { index: 113, term: 5 })).toBe(true);
    expect(reaches({ index: 113, term: 1 }, { index: 113, term: 0 })).toBe(true);
  });

  test('one that has it keeps it up, until a leader has overwritten it here', async () => {
    const { done, floor, seconds, overwritten, events } = world(
      { 2: RepairStatus.missing, 3: RepairStatus.ok },
      [2, 3],
    );
    await seconds(30);
    expect(floor()).toBe(7);
    overwritten();
    await seconds(2);
    await done;
    expect(events).toEqual(['vote floor waits']);
  });

  test('no answer is no answer, and a stop ends the asking', async () => {
    const { done, floor, seconds, question } = world({ 2: RepairStatus.missing, 3: null }, [2, 3]);
    await seconds(10);
    expect(floor()).toBe(7);
    question.stop();
    await seconds(2);
    await done;
  });
});
