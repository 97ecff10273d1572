import { expect, test } from 'vitest';
import { backlogFindings } from '../../../../../../src/dashboard/diagnosis/backlog-findings.ts';
import { ERRORS } from '../../../../../../src/protocol/errors.ts';
import { messagesIn } from '../../../../../../src/protocol/operations/topics.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { withStateLimits } from '../../../../../sim/state-limits.ts';
import { DAY, SEGMENT, SmallDisks } from './small-disks.ts';

const LETTERS = '%DLQ%g';
const NOT_FOUND = ERRORS.MESSAGE_NOT_FOUND.number;

/** The body of each letter of the group g is its offset. */
class Letters extends SmallDisks {
  async bury(count: number): Promise<this> {
    this.sendJobs(count);
    await this.pop({ maxAttempts: 1 });
    this.broker.replica.passTime(20_000);
    await this.pop({ maxAttempts: 1 });
    return this;
  }

  async retry(...offsets: number[]): Promise<readonly number[]> {
    return (await this.ask(Op.deadLetterMark, { group: 'g', offsets })).errors;
  }

  async leftAfter(days: number): Promise<number[]> {
    this.fill(2);
    await this.check(days);
    return this.read(LETTERS);
  }

  /** As `cluster check` shows them. */
  async findings(): Promise<string[]> {
    const retention = new Map([['a', await this.ask(Op.diagnose, {})]]);
    return backlogFindings({ retention }).map(({ title, object, remedy }) => `${title}: ${object}: ${remedy}`);
  }
}

test('dead letters stay for months, and are named after a week', async () => {
  const disks = await new Letters().bury(2);
  expect([await disks.leftAfter(6), await disks.findings()]).toEqual([[0, 1], []]);
  for (const days of [2, 30, 60]) expect(await disks.leftAfter(days)).toEqual([0, 1]);
  expect(await disks.findings()).toEqual([
    expect.stringMatching(/^Old dead letters: g: .* 98 days: .* 2 dead letters\. .*dlq retry g --all/),
  ]);

  await disks.retry(0, 1);
  expect([await disks.leftAfter(4), await disks.findings(), disks.drops]).toEqual([[], [], []]);
  disks.expectSameElsewhere();
});

test('retried letters go with the usual retention, also between dead ones', async () => {
  const disks = await new Letters().bury(6);
  await disks.retry(0, 2, 3, 5);
  expect(await disks.leftAfter(1)).toEqual([0, 1, 2, 3, 4, 5]);
  expect([await disks.leftAfter(4), disks.drops]).toEqual([[1, 4], []]);
  expect(await disks.ask(Op.deadLetterMarks, { group: 'g', from: 1, to: 5 })).toMatchObject({ marks: [], stored: 2 });

  // Clients count the dead letters like this.
  const { groups } = await disks.ask(Op.groupList, {});
  const { topics } = await disks.ask(Op.topicList, { topics: [LETTERS] });
  expect(messagesIn(topics[0]?.queues ?? []) - (groups[0]?.settledLetters ?? 0)).toBe(2);

  await disks.retry(4);
  expect(await disks.leftAfter(4)).toEqual([1]);
  disks.expectSameElsewhere();
});

test('one old dead letter does not keep the marks of all later ones', () =>
  withStateLimits({ maxReplayMarks: 4 }, async () => {
    const disks = await new Letters().bury(1);
    for (const first of [1, 4, 7]) {
      await disks.bury(3);
      expect(await disks.retry(first, first + 1, first + 2)).toEqual([0, 0, 0]);
      expect(await disks.leftAfter(4)).toEqual([0]);
    }

    const { retries } = disks.state;
    expect([retries.countDead('g'), retries.isDead('g', 2), await disks.retry(2)]).toEqual([1, false, [NOT_FOUND]]);
    disks.expectSameElsewhere();
  }));

test('letters of many hours share their units', async () => {
  const disks = new Letters();
  for (let hour = 0; hour < 8; hour++) {
    await disks.bury(1);
    disks.broker.replica.passTime(DAY / 12);
  }
  expect([(await disks.leftAfter(4)).length, disks.state.retained.size]).toEqual([8, 1]);
});

test('deadLetterHours ends dead letters, and their drops are recorded', async () => {
  const disks = await new Letters().bury(3);
  disks.run({ type: 'setSetting', name: 'deadLetterMs', value: 10 * DAY });
  disks.run({ type: 'setSetting', name: 'deadLetterIsSet', value: 1 });
  await disks.retry(1);
  expect([await disks.leftAfter(6), disks.drops]).toEqual([[0, 2], []]);

  await disks.bury(1);
  expect([await disks.leftAfter(6), disks.drops]).toEqual([[3], ['g %DLQ%g 2 age']]);
  expect(await disks.findings()).toEqual([expect.stringMatching(/deleted 2 dead letters .* deadLetterHours/)]);
  disks.expectSameElsewhere();
});

test('a limit counts expired and young letters once each', async () => {
  const disks = await new Letters().bury(2);
  await disks.leftAfter(6);
  await disks.bury(1);
  disks.run({ type: 'setSetting', name: 'deadLetterMs', value: 2 * DAY });
  disks.run({ type: 'setSetting', name: 'deadLetterIsSet', value: 1 });
  disks.run({ type: 'setSetting', name: 'retentionBytes', value: 2 * SEGMENT });
  disks.fill(3);
  expect([await disks.leftAfter(0), disks.drops]).toEqual([[], ['g %DLQ%g 3 size']]);
});

test('the policy drop records the dead letters that it deletes', async () => {
  const disks = await new Letters().bury(2);
  disks.run({ type: 'backlogPolicySet', topic: '*', policy: 'drop' });
  expect([await disks.leftAfter(4), disks.drops]).toEqual([[], ['g %DLQ%g 2 age']]);
});

test('below feature level 15, all letters stay for 30 days, and their end is no drop', async () => {
  const disks = await new Letters({ holdsLevel: true }).bury(2);
  disks.run({ type: 'featureLevelRaise', level: 14 });
  disks.run({ type: 'backlogPolicySet', topic: '*', policy: 'keep' });
  disks.broker.markRead('clicks');
  await disks.retry(1);
  for (const days of [15, 14]) expect(await disks.leftAfter(days)).toEqual([0, 1]);
  expect([await disks.leftAfter(4), disks.drops]).toEqual([[], []]);
});

test('a retried letter is removed only by a caller that knows of its retry', async () => {
  const disks = await new Letters().bury(2);
  await disks.retry(0, 1);
  const { errors } = await disks.ask(Op.deadLetterRemove, { group: 'g', offsets: [0, 1], retried: [1] });
  expect([errors, [0, 1].map((offset) => disks.state.retries.isRemoved('g', offset))]).toEqual([
    [NOT_FOUND, 0],
    [false, true],
  ]);
});

test('the deletion of a group counts only its dead letters, and a purge counts no gaps', async () => {
  const disks = await new Letters().bury(6);
  await disks.retry(1, 2, 3);
  expect(await disks.leftAfter(4)).toEqual([0, 4, 5]);
  await disks.retry(4);

  expect(await disks.ask(Op.groupDelete, { group: 'g', deadLetters: false })).toEqual({ deadLetters: 2 });
  expect(await disks.leftAfter(60)).toEqual([0, 5]);
  expect(await disks.ask(Op.deadLettersPurge, { group: 'g' })).toEqual({ messages: 2 });
  disks.expectSameElsewhere();
});

test('at the limit of topics, a group with dead letters neither expires nor is deleted without them', async () => {
  const disks = await new Letters().bury(1);
  disks.run({ type: 'setSetting', name: 'groupIdleIsSet', value: 1 });
  const hasExpired = (): boolean => disks.state.groupCommands.hasExpired('g', disks.state.logTimeMs + 60 * DAY);
  expect(hasExpired()).toBe(true);

  await withStateLimits({ maxTopics: 1, maxGroupsSinceV7: 0 }, async () => {
    expect(hasExpired()).toBe(false);
    expect(await disks.ask(Op.groupDelete, { group: 'g', deadLetters: false })).toBe('TOO_MANY');
    expect(await disks.read(LETTERS)).toEqual([0]);
    expect(await disks.ask(Op.groupDelete, { group: 'g', deadLetters: true })).toEqual({ deadLetters: 0 });
  });
});
