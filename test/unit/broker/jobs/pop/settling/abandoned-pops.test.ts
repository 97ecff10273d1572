import { expect, test } from 'vitest';
import { queueKey } from '../../../../../../src/broker/admin/topics/state/topics.ts';
import type { GroupJoinRequest } from '../../../../../../src/protocol/operations/groups.ts';
import type { PopRequest, PopResponse } from '../../../../../../src/protocol/operations/pops.ts';
import { Op, type RequestOp, type Requests } from '../../../../../../src/protocol/operations.ts';
import { FilledLog } from '../../../../../tools/support/broker/filled-log.ts';
import { makeBatch } from '../../../../../tools/support/fake-broker.ts';

const MESSAGES = 9;
const INVISIBLE_MS = 1_000;
const POP: PopRequest = {
  group: 'p',
  topic: 'T',
  queueId: 0,
  maxMessages: 3,
  maxBytes: 1 << 20,
  invisibleMs: INVISIBLE_MS,
  waitMs: 0,
  from: 'first',
  ordered: false,
  maxAttempts: 16,
  tagHashes: [],
};
const JOIN: GroupJoinRequest = {
  group: 'p',
  member: 'm@1',
  topics: ['T'],
  strategy: 'sticky',
  sessionTimeoutMs: 10_000,
};

/** A leader with messages in T's first queue. */
class PoppedLog extends FilledLog {
  constructor() {
    super();
    for (let low = 0; low < MESSAGES; low++) this.broker.sent(this.session, 'T', 0, makeBatch({ idLow: low }));
  }

  pop(): Promise<PopResponse> {
    return this.ask(Op.pop, POP) as Promise<PopResponse>;
  }

  receipts({ checkpoint, baseOffset, count }: PopResponse) {
    return {
      group: 'p',
      topic: 'T',
      receipts: Array.from({ length: count }, (_, i) => ({ queueId: 0, checkpoint, offset: baseOffset + i })),
    };
  }

  committed(): number | undefined {
    return this.broker.machine.groups
      .named('p')
      ?.offsets.get(queueKey(this.broker.machine.topics.named('T')?.id as number, 0));
  }

  /**
   * Sends both requests at once; the log then rejects further entries for a moment.
   * @returns the response to the first
   */
  async together<A extends RequestOp, B extends RequestOp>(
    first: A,
    body: Requests[A],
    second: B,
    other: Requests[B],
  ): Promise<unknown> {
    const { replica } = this.broker;
    const id = this.broker.request(this.session, first, body);
    this.broker.request(this.session, second, other);
    replica.refusal = 'tooManyUncommitted';
    replica.commit();
    replica.refusal = null;
    await this.settle();
    return this.session.answers.get(id);
  }
}

test('what was popped and acknowledged while a member joined does not come again', async () => {
  const log = new PoppedLog();
  const popped = await log.pop();
  await log.pass(5 * INVISIBLE_MS);
  expect(await log.together(Op.popAck, log.receipts(popped), Op.groupJoin, JOIN)).toEqual({ errors: [0, 0, 0] });
  await log.ask(Op.groupJoin, JOIN);
  expect(log.committed()).toBe(3);
  log.expectTheSameElsewhere();
});

test('an operator’s reset holds, though a member joins what was abandoned at the same time', async () => {
  const log = new PoppedLog();
  await log.pop();
  await log.pass(5 * INVISIBLE_MS);
  const reset = { group: 'p', topic: 'T', queueId: 0, offset: MESSAGES };
  expect(await log.together(Op.groupResetOffset, reset, Op.groupJoin, JOIN)).toEqual({ previous: 0 });
  expect(log.committed()).toBe(MESSAGES);
  log.expectTheSameElsewhere();
});

test('an operator’s reset holds, though a pop goes on behind what members consumed at the same time', async () => {
  const log = new PoppedLog();
  await log.ask(Op.popAck, log.receipts(await log.pop()));
  const { queues } = (await log.ask(Op.groupJoin, JOIN)) as { queues: { epoch: number }[] };
  const offsets = [{ topic: 'T', queueId: 0, offset: 5 }];
  log.broker.request(log.session, Op.offsetCommit, {
    group: 'p',
    member: 'm@1',
    epoch: queues[0]?.epoch as number,
    offsets,
  });
  await log.pass(200);
  expect(log.committed()).toBe(5);
  await log.ask(Op.groupLeave, { group: 'p', member: 'm@1' });
  const reset = { group: 'p', topic: 'T', queueId: 0, offset: MESSAGES - 1 };
  expect(await log.together(Op.groupResetOffset, reset, Op.pop, POP)).toEqual({ previous: 5 });
  expect(log.committed()).toBe(MESSAGES - 1);
  expect(await log.pop()).toMatchObject({ baseOffset: MESSAGES - 1, count: 1 });
  log.expectTheSameElsewhere();
});

test('what somebody may still be at is not forgotten', async () => {
  const log = new PoppedLog();
  const popped = await log.pop();
  log.command({
    type: 'popForget',
    group: 'p',
    topicId: log.broker.machine.topics.named('T')?.id as number,
    queueId: 0,
  });
  expect(await log.ask(Op.popAck, log.receipts(popped))).toEqual({ errors: [0, 0, 0] });
  expect(log.committed()).toBe(3);
});
