import { expect, test } from 'vitest';
import type { Assignment } from '../../../../../src/protocol/operations/groups.ts';
import { Op, type ResponseBody } from '../../../../../src/protocol/operations.ts';
import { DAY, FilledLog } from '../../../../tools/support/broker/filled-log.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';

/** The group g keeps its dead letters for 20 days. */
class LetterLog extends FilledLog {
  #letters = 0;

  constructor() {
    super();
    this.command({ type: 'setSetting', name: 'deadLetterMs', value: 20 * DAY });
    this.command({ type: 'setSetting', name: 'deadLetterIsSet', value: 1 });
  }

  /** Makes dead letters of one batch. @returns their offsets */
  async bury(reason?: string, count = 1): Promise<number[]> {
    const offsets = Array.from({ length: count }, () => this.#letters++);
    this.broker.sent(this.session, 'T', 0, makeBatch({ idLow: this.#letters - count, count }));
    const member = { group: 'g', member: 'a@1' };
    const join = { ...member, topics: ['T'], strategy: 'sticky', sessionTimeoutMs: 10_000, retries: true };
    const { queues } = (await this.ask(Op.groupJoin, join)) as Assignment;
    const epoch = queues.find(({ topic, queueId }) => topic === 'T' && queueId === 0)?.epoch;
    const messages = offsets.map((offset) => ({ offset, delayLevel: -1, delayMs: 0, attempts: 1 }));
    const request = { ...member, topic: 'T', queueId: 0, epoch, maxReconsumeTimes: 16, messages, reason };
    expect(await this.ask(Op.sendBack, request)).toEqual({ errors: offsets.map(() => 0) });
    return offsets;
  }

  marks(): Promise<unknown> {
    return this.ask(Op.deadLetterMarks, { group: 'g', from: 0, to: Math.max(9, this.#letters) });
  }

  async reasons(): Promise<string[]> {
    const { reasons = [] } = (await this.marks()) as ResponseBody<'deadLetterMarks'>;
    return reasons.map(({ offset, member, reason }) => `${offset} ${member} ${reason}`);
  }

  get inTable(): number[] {
    return this.broker.machine.deadLetterReasons.of('g', 0, 9).map(({ offset }) => offset);
  }
}

test('a reason lasts as long as its letter, through several relocations', async () => {
  const log = new LetterLog();
  await log.bury('first');
  for (const reason of ['down', undefined, 'größer', 'down']) await log.bury(reason);
  const all = ['0 a@1 first', '1 a@1 down', '3 a@1 größer', '4 a@1 down'];
  expect([await log.reasons(), log.inTable]).toEqual([all, []]);
  await log.fill(15);
  expect(log.broker.machine.topics.named('%DLQ%g')?.queues[0]).toMatchObject({ minOffset: 0, logMinOffset: 5 });
  expect(await log.reasons()).toEqual(all);
  log.expectTheSameElsewhere();
  await log.fill(12);
  expect([await log.reasons(), log.inTable]).toEqual([[], []]);
});

test('the letters around thousands of removed ones keep their reasons and marks', async () => {
  const log = new LetterLog();
  await log.bury('first');
  for (let batch = 0; batch < 84; batch++) {
    log.command({ type: 'deadLetterRemove', group: 'g', offsets: await log.bury('removed', 50) });
  }
  const last = await log.bury('last');

  await log.fill(5);
  log.command({ type: 'deadLetterMark', group: 'g', offsets: last });
  expect(await log.reasons()).toEqual(['0 a@1 first', '4201 a@1 last']);
  expect(await log.marks()).toMatchObject({ marks: [{ offset: 4_201, replays: 1 }] });
  log.expectTheSameElsewhere();
});

test('the answer says which of the letters are deleted', async () => {
  const log = new LetterLog();
  expect(await log.marks()).toEqual({ marks: [], deletedBefore: 9 });
  await log.bury('down');
  expect(await log.marks()).not.toHaveProperty('deletedBefore');
  await log.fill(27);
  expect(await log.marks()).toEqual({ marks: [], deletedBefore: 1 });
});

test('a damaged reason is not served', async () => {
  const log = new LetterLog();
  await log.bury('the card was declined');
  const bytes = log.broker.replica.log;
  bytes[Buffer.from(bytes).lastIndexOf('declined')] = 0;
  expect(await log.marks()).toBe('REPAIRING');
});
