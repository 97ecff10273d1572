import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Deadlines } from '../../../../../src/broker/requests/deadlines.ts';
import { ERRORS } from '../../../../../src/protocol/errors.ts';
import { DISCARDED_HALF_MESSAGES_TOPIC } from '../../../../../src/protocol/names.ts';
import { TRANSACTION_WAIT_MS } from '../../../../../src/protocol/operations/transactions.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { deletedTopic, newTopic } from '../../../../tools/support/topic-requests.ts';
import { GROUP, TransactionBroker } from '../../../../tools/support/transaction-broker.ts';

describe('half messages and their outcomes', () => {
  test('a half message is stored and acknowledged, and nobody sees it before its commit', () => {
    const broker = new TransactionBroker();
    const half = broker.half();
    expect(broker.visible()).toEqual([]);
    expect(broker.harness.machine.topics.queue(1, 0)?.nextOffset).toBe(0);
    expect(broker.end(half, 'commit')).toBe(0);
    expect(broker.visible()).toEqual([[0, 1]]);
    expect(broker.harness.machine.transactions.halfMessages.size).toBe(0);
  });

  test('a rolled back message is never seen', () => {
    const broker = new TransactionBroker();
    expect(broker.end(broker.half(), 'rollback')).toBe(-1);
    broker.half();
    expect(broker.visible()).toEqual([]);
  });

  test('committed messages have the order of their commits, among others', () => {
    const broker = new TransactionBroker();
    const [first, second] = [broker.half({}, 'T', 1), broker.half({}, 'T', 1)];
    expect(broker.harness.sent(broker.session, 'T', 1, makeBatch({ idLow: 77 }))).toEqual([0, 0]);
    expect(broker.end(second, 'commit')).toBe(1);
    expect(broker.end(first, 'commit')).toBe(2);
    expect(broker.visible('T', 1)).toEqual([
      [0, 77],
      [1, 2],
      [2, 1],
    ]);
  });

  test('the first outcome wins: the same one again has the same answer, the other one is a conflict', () => {
    const broker = new TransactionBroker();
    const [committed, rolledBack] = [broker.half(), broker.half()];
    expect([broker.end(committed, 'commit'), broker.end(committed, 'commit')]).toEqual([0, 0]);
    expect(broker.end(committed, 'rollback')).toBe('TRANSACTION_CONFLICT');
    expect([broker.end(rolledBack, 'rollback'), broker.end(rolledBack, 'rollback')]).toEqual([-1, -1]);
    expect(broker.end(rolledBack, 'commit')).toBe('TRANSACTION_CONFLICT');
    expect(broker.end(rolledBack, 'unknown')).toBe(-1);
    expect(broker.visible()).toEqual([[0, 1]]);
  });

  test('two commits under way at once place the message once', () => {
    const broker = new TransactionBroker();
    const half = broker.half();
    const body = { ...half, outcome: 'commit', source: 'producer' } as const;
    const requests = [1, 2, 3].map(() => broker.harness.request(broker.session, Op.transactionEnd, body));
    broker.harness.replica.commit();
    expect(requests.map((id) => broker.session.answers.get(id))).toEqual([{ offset: 0 }, { offset: 0 }, { offset: 0 }]);
    expect(broker.visible()).toEqual([[0, 1]]);
  });

  test('nobody ends a transaction that is not theirs, or none: before its end and after', () => {
    const broker = new TransactionBroker();
    const half = broker.half();
    const strangers = [
      { ...half, producerGroup: 'others' },
      { ...half, messageId: half.messageId.replace('1', '2') },
      { ...half, transaction: half.transaction + 1 },
    ];
    for (const stranger of strangers) expect(broker.end(stranger, 'commit')).toBe('TRANSACTION_NOT_FOUND');
    expect(broker.visible()).toEqual([]);
    expect(broker.end(half, 'commit')).toBe(0);
    for (const stranger of strangers) expect(broker.end(stranger, 'commit')).toBe('TRANSACTION_NOT_FOUND');
  });

  test('a half message that is sent again is one: the same number, the same sequence', () => {
    const broker = new TransactionBroker();
    const first = broker.half({ producerId: 5, idLow: 9 });
    expect(broker.half({ producerId: 5, idLow: 9 })).toEqual(first);
    expect(broker.harness.machine.transactions.halfMessages.size).toBe(1);
    broker.end(first, 'commit');
    expect(broker.half({ producerId: 5, idLow: 9 })).toEqual(first);
    expect(broker.visible()).toEqual([[0, 9]]);
  });

  test('with leader-only acknowledgements, too, a half message has its number when it is acknowledged', () => {
    const broker = new TransactionBroker();
    const { harness, session } = broker;
    harness.ask(session, Op.topicPut, newTopic(harness, 'quick', { replication: 1 }));
    const id = harness.send(session, 'quick', 0, makeBatch({ producerId: 5, half: GROUP }), 1);
    expect(session.answers.has(id)).toBe(false);
    harness.replica.settle();
    const [error, transaction] = session.answers.get(id) as [number, number];
    expect([error, harness.machine.transactions.halfMessages.get(transaction)?.transaction]).toEqual([0, transaction]);
  });

  test('what follows a half message is not acknowledged by the leader alone: there may be no capacity for it', () => {
    const { harness, session } = new TransactionBroker();
    harness.ask(session, Op.topicPut, newTopic(harness, 'quick', { replication: 1 }));
    const { halfMessages } = harness.machine.transactions;
    const others = {
      position: 0,
      sizeBytes: 0,
      topicId: 1,
      queueId: 0,
      tagBloom: 0,
      storedMs: 0,
      checks: 0,
      nextCheckMs: 0,
      messageId: '',
    };
    for (let i = 1; halfMessages.hasCapacityFor(GROUP); i++)
      halfMessages.add({ ...others, transaction: -i, producerGroup: GROUP });
    const time = harness.replica.logTimeMs();
    const half = harness.send(session, 'quick', 0, makeBatch({ producerId: 5, half: GROUP }), 1);
    const next = harness.send(session, 'quick', 0, makeBatch({ producerId: 5, sequence: 1 }), 1);
    expect(session.answers.has(next)).toBe(false);
    harness.replica.settle();
    expect(session.answers.get(half)).toEqual([ERRORS.TOO_MANY.number, -1, time]);
    expect(session.answers.get(next)).toEqual([ERRORS.UNKNOWN_PRODUCER.number, -1, time]);
    const again = harness.send(session, 'quick', 0, makeBatch({ producerId: 5 }), 1);
    expect(session.answers.get(again)).toEqual([0, -1, time]);
  });

  test('what is no half message is refused and takes no sequence: two in a batch, without a group or a sequence', () => {
    const broker = new TransactionBroker();
    const refused = (options: object): unknown => broker.sendHalf({ producerId: 5, ...options }).ack[0];
    expect(refused({ count: 2 })).toBe(ERRORS.BAD_REQUEST.number);
    expect(refused({ half: '' })).toBe(ERRORS.BAD_REQUEST.number);
    expect(refused({ half: 'x'.repeat(121) })).toBe(ERRORS.BAD_REQUEST.number);
    expect(refused({ half: 'no good' })).toBe(ERRORS.BAD_NAME.number);
    expect(refused({ producerId: 0 })).toBe(ERRORS.BAD_REQUEST.number);
    expect(broker.half({ producerId: 5 })).toMatchObject({ producerGroup: GROUP });
  });

  test('each half message has its own producer group, also after one with a similar name', () => {
    const broker = new TransactionBroker();
    const groups = ['ab', 'ab', 'ac', 'a', 'abc', 'bbc', 'ab'];
    for (const half of groups) broker.half({ half });
    expect(
      [...broker.harness.machine.transactions.halfMessages.all()].map(({ producerGroup }) => producerGroup),
    ).toEqual(groups);
    expect(['a ', 'a ', ''].map((half) => broker.sendHalf({ half }).ack[0])).toEqual(
      [ERRORS.BAD_NAME, ERRORS.BAD_NAME, ERRORS.BAD_REQUEST].map(({ number }) => number),
    );
  });

  test('its topic is deleted: a commit fails with that reason, a rollback is done', () => {
    const broker = new TransactionBroker();
    const [one, two] = [broker.half({}, 'U'), broker.half({}, 'U')];
    broker.harness.ask(broker.session, Op.topicPut, deletedTopic(broker.harness, 'U'));
    expect(broker.harness.machine.transactions.halfMessages.size).toBe(0);
    expect(broker.end(one, 'commit')).toBe('TOPIC_NOT_FOUND');
    expect(broker.end(two, 'rollback')).toBe(-1);
  });

  test('an outcome is remembered for a day of log time; then a late answer finds nothing and does nothing', () => {
    const broker = new TransactionBroker();
    const half = broker.half();
    broker.end(half, 'rollback');
    broker.harness.replica.passTime(24 * 3_600_000);
    expect(broker.end(half, 'commit')).toBe('TRANSACTION_CONFLICT');
    broker.harness.replica.passTime(1);
    expect(broker.end(half, 'commit')).toBe('TRANSACTION_NOT_FOUND');
    expect(broker.visible()).toEqual([]);
  });

  test('all outcomes forgotten: a replica that restored that state goes on to the same one as those that did not', () => {
    const broker = new TransactionBroker();
    const { machine, replica } = broker.harness;
    broker.half({ immunity: '259200' }, 'U');
    replica.passTime(3_600_000);
    const ended = broker.half();
    broker.end(ended, 'rollback');
    replica.passTime(25 * 3_600_000);
    expect(broker.end(ended, 'rollback')).toBe('TRANSACTION_NOT_FOUND');
    expect([machine.transactions.ended.size, machine.transactions.halfMessages.size]).toEqual([0, 1]);
    const { restored } = broker.copies();
    const from = replica.appliedIndex() + 1;
    broker.harness.ask(broker.session, Op.topicPut, deletedTopic(broker.harness, 'U'));
    replica.replay(restored, from, replica.appliedIndex());
    expect(machine.transactions.ended.size).toBe(1);
    expect(Buffer.from(restored.snapshot()).equals(Buffer.from(machine.snapshot()))).toBe(true);
  });
});

describe('checks', () => {
  test('asked after 6 s, then each 60 s, 15 times; then rolled back and kept in TRANS_CHECK_MAX_TIME_TOPIC', () => {
    const broker = new TransactionBroker();
    const member = broker.harness.session();
    broker.heartbeat(member);
    const { transaction, messageId } = broker.half();
    broker.pass(5_999);
    expect(member.pushes).toEqual([]);
    broker.pass(1);
    expect(member.pushes).toEqual([{ transaction, messageId, producerGroup: GROUP, check: 1 }]);
    for (let check = 2; check <= 15; check++) {
      broker.answerUnknown();
      broker.pass(59_999);
      broker.heartbeat(member);
      expect(member.pushes).toHaveLength(check - 1);
      broker.pass(1);
      expect(broker.checksOf(member).at(-1)?.check).toBe(check);
    }
    broker.answerUnknown();
    broker.pass(59_999);
    broker.heartbeat(member);
    expect(broker.harness.machine.transactions.halfMessages.size).toBe(1);
    broker.pass(1);
    expect(member.pushes).toHaveLength(15);
    expect(broker.harness.machine.transactions.halfMessages.size).toBe(0);
    expect(broker.visible()).toEqual([]);
    expect(broker.visible(DISCARDED_HALF_MESSAGES_TOPIC)).toEqual([[0, 1]]);
    expect(broker.end({ transaction, messageId, producerGroup: GROUP }, 'commit')).toBe('TRANSACTION_CONFLICT');
    expect(broker.end({ transaction, messageId, producerGroup: GROUP }, 'rollback')).toBe(-1);
  });

  describe('that may still be answered', () => {
    const settings = { transactionTimeoutMs: 1_000, transactionCheckIntervalMs: 1_000, transactionCheckMax: 3 };
    const passChecks = (broker: TransactionBroker, checks: number): void => {
      for (let check = 0; check < checks; check++) broker.pass(1_000);
    };

    const answerChecks = (broker: TransactionBroker, checks: number): void => {
      for (let check = 0; check < checks; check++) {
        broker.answerUnknown();
        broker.pass(1_000);
      }
    };

    test('do not count while a connected member is silent, for however long', () => {
      const broker = new TransactionBroker({}, settings);
      const member = broker.harness.session();
      const half = broker.half();
      broker.heartbeat(member);
      passChecks(broker, 1);
      answerChecks(broker, 2);
      broker.harness.replica.passTime(2 * TRANSACTION_WAIT_MS);
      // A producer that reports "unknown" by itself has answered no check.
      broker.end(half, 'unknown');
      passChecks(broker, 3);
      expect(broker.checksOf(member).map(({ check }) => check)).toEqual([1, 2, 3, 3, 3, 3]);
      expect(broker.end(half, 'commit')).toBe(0);
    });

    test('do not count without a producer, under any leader, and cost no entries', () => {
      const broker = new TransactionBroker({}, settings);
      const half = broker.half();
      passChecks(broker, 1);
      broker.lead();
      const index = broker.harness.replica.appliedIndex();
      passChecks(broker, 10);
      expect(broker.harness.replica.appliedIndex()).toBe(index);
      const member = broker.harness.session();
      broker.heartbeat(member);
      answerChecks(broker, 2);
      expect(broker.checksOf(member).map(({ check }) => check)).toEqual([1, 2, 3]);
      expect(broker.end(half, 'commit')).toBe(0);
    });

    test('are listed with the time of their repetition', () => {
      const broker = new TransactionBroker({}, settings);
      broker.half();
      passChecks(broker, 10);
      broker.pass(400);
      const { halves, logTimeMs } = broker.harness.ask(broker.session, Op.transactionList, {
        producerGroup: '',
        after: -1,
        limit: 1,
      });
      expect(halves).toMatchObject([{ checks: 1, nextCheckMs: logTimeMs + 600 }]);
    });

    test('are repeated for 7 days while one member waits for the outcome', () => {
      const broker = new TransactionBroker({}, settings);
      const member = broker.harness.session();
      const heartbeat = (): unknown =>
        broker.harness.ask(member, Op.producerHeartbeat, { group: GROUP, waitForOutcome: true });
      broker.half();
      heartbeat();
      broker.heartbeat(broker.harness.session());
      answerChecks(broker, 10);
      expect(member.pushes).toHaveLength(5);
      broker.harness.replica.passTime(TRANSACTION_WAIT_MS - 20_000);
      answerChecks(broker, 9);
      expect([...broker.harness.machine.transactions.halfMessages.all()]).toMatchObject([{ checks: 1 }]);
      answerChecks(broker, 3);
      expect(broker.visible(DISCARDED_HALF_MESSAGES_TOPIC)).toEqual([[0, 1]]);
    });
  });

  test('the group’s settings count, and a message’s own first wait more', () => {
    const settings = { transactionTimeoutMs: 1_000, transactionCheckIntervalMs: 500, transactionCheckMax: 2 };
    const broker = new TransactionBroker({}, settings);
    const member = broker.harness.session();
    broker.heartbeat(member);
    const patient = broker.half({ immunity: '5' });
    const other = broker.half();
    const asked = (): [number, number][] =>
      broker.checksOf(member).map(({ transaction, check }) => [transaction, check]);
    broker.pass(1_000);
    expect(asked()).toEqual([[other.transaction, 1]]);
    broker.answerUnknown();
    broker.pass(500);
    broker.answerUnknown();
    broker.pass(500);
    expect(asked()).toEqual([
      [other.transaction, 1],
      [other.transaction, 2],
    ]);
    expect([...broker.harness.machine.transactions.halfMessages.all()].map(({ transaction }) => transaction)).toEqual([
      patient.transaction,
    ]);
    broker.pass(3_000);
    expect(asked().at(-1)).toEqual([patient.transaction, 1]);
  });

  test('members of the group are asked in rotation; who left, closed or fell silent is not', () => {
    const broker = new TransactionBroker({}, { transactionTimeoutMs: 1_000, transactionCheckIntervalMs: 1_000 });
    const [one, two, stranger] = [broker.harness.session(), broker.harness.session(), broker.harness.session()];
    broker.heartbeat(one);
    broker.heartbeat(two);
    broker.heartbeat(stranger, 'others');
    broker.half();
    const counts = (): number[] => [one, two, stranger].map(({ pushes }) => pushes.length);
    broker.pass(1_000);
    broker.pass(1_000);
    expect(counts()).toEqual([1, 1, 0]);
    broker.heartbeat(one, GROUP, true);
    broker.pass(1_000);
    broker.pass(1_000);
    expect(counts()).toEqual([1, 3, 0]);
    // Client two is silent for longer than 30 s. Client one comes back and at once gets the check that no client
    // received.
    broker.pass(31_000);
    const [, ofTwo] = counts();
    broker.pass(1_000);
    expect(counts()).toEqual([1, ofTwo, 0]);
    broker.heartbeat(one);
    expect(counts()).toEqual([2, ofTwo, 0]);
  });

  test('a member that goes away without an answer: the next one is asked at once', () => {
    const broker = new TransactionBroker();
    const [one, two] = [broker.harness.session(), broker.harness.session()];
    broker.heartbeat(one);
    broker.half();
    broker.pass(6_000);
    broker.heartbeat(two);
    expect([one.pushes.length, two.pushes.length]).toEqual([1, 0]);
    one.closed = true;
    broker.harness.broker.closed(one);
    expect([one.pushes.length, two.pushes.length]).toEqual([1, 1]);
    expect(broker.checksOf(two)[0]?.check).toBe(1);
  });

  test('nobody is there: the check counts, and the first member that comes is asked at once', () => {
    const broker = new TransactionBroker();
    const half = broker.half();
    broker.pass(7_000);
    expect(broker.harness.machine.transactions.halfMessages.get(half.transaction)?.checks).toBe(1);
    const member = broker.harness.session();
    broker.heartbeat(member);
    expect(broker.checksOf(member).map(({ check }) => check)).toEqual([1]);
    broker.heartbeat(member);
    expect(member.pushes).toHaveLength(1);
  });

  test('what has ended is not asked for', () => {
    const broker = new TransactionBroker();
    const member = broker.harness.session();
    broker.heartbeat(member);
    const halfMessages = [broker.half(), broker.half()];
    broker.end(halfMessages[0] as never, 'commit');
    broker.end(halfMessages[1] as never, 'rollback');
    broker.pass(100_000);
    expect(member.pushes).toEqual([]);
  });

  test('a short first wait counts after a long one, and the long one still does', () => {
    const broker = new TransactionBroker();
    const member = broker.harness.session();
    broker.heartbeat(member);
    const [late, early] = [broker.half({ immunity: '9' }), broker.half({ immunity: '2' })];
    const asked = (): number[] => broker.checksOf(member).map(({ transaction }) => transaction);
    broker.pass(2_000);
    expect(asked()).toEqual([early.transaction]);
    const next = broker.half({ immunity: '3' });
    broker.pass(3_000);
    expect(asked()).toEqual([early.transaction, next.transaction]);
    broker.pass(4_000);
    expect(asked()).toEqual([early.transaction, next.transaction, late.transaction]);
  });

  test('a short first wait counts after log time has jumped past a long one', () => {
    const broker = new TransactionBroker();
    const member = broker.harness.session();
    broker.end(broker.half({ immunity: '600' }), 'rollback');
    broker.harness.replica.passTime(600_000);
    broker.heartbeat(member);
    const { transaction } = broker.half({ immunity: '2' });
    broker.pass(2_000);
    expect(broker.checksOf(member)).toMatchObject([{ transaction }]);
  });

  test('transactions that end in time share a deadline; all open ones among thousands are asked for', () => {
    const broker = new TransactionBroker();
    const member = broker.harness.session();
    broker.heartbeat(member);
    const set = vi.spyOn(Deadlines.prototype, 'set');
    onTestFinished(() => set.mockRestore());
    // The 4,096th fills the list of those that share a deadline.
    const open = [0, 4_095, 4_096].map((i) => ({ i, transaction: -1 }));
    for (let i = 0; i <= 4_096; i++) {
      const half = broker.half();
      const kept = open.find((each) => each.i === i);
      if (kept === undefined) broker.end(half, 'rollback');
      else kept.transaction = half.transaction;
    }
    expect(set.mock.calls.length).toBeLessThan(10);
    broker.pass(6_000);
    expect(new Set(broker.checksOf(member).map(({ transaction }) => transaction))).toEqual(
      new Set(open.map((each) => each.transaction)),
    );
  });

  test('a new leader goes on where the old one was: the same times, the same counts', () => {
    const broker = new TransactionBroker();
    broker.half();
    broker.pass(6_000);
    broker.lead();
    const member = broker.harness.session();
    broker.heartbeat(member);
    broker.pass(59_999);
    broker.heartbeat(member);
    expect(member.pushes).toEqual([]);
    broker.pass(1);
    broker.answerUnknown();
    broker.pass(59_999);
    broker.heartbeat(member);
    broker.pass(1);
    expect(broker.checksOf(member).map(({ check }) => check)).toEqual([1, 2]);
  });

  test('a check that could not be proposed is made later', () => {
    const broker = new TransactionBroker();
    const member = broker.harness.session();
    broker.heartbeat(member);
    broker.half();
    broker.harness.replica.refusal = 'diskFull';
    broker.pass(6_000);
    expect(member.pushes).toEqual([]);
    broker.harness.replica.refusal = null;
    broker.pass(1_000);
    expect(broker.checksOf(member).map(({ check }) => check)).toEqual([1]);
  });
});

describe('what the others see of it', () => {
  test('a replica that replays the log, and one that restores the state, are the same', () => {
    const broker = new TransactionBroker();
    const halfMessages = [
      broker.half(),
      broker.half({ half: 'others' }),
      broker.half({ immunity: '100' }),
      broker.half(),
    ];
    broker.end(halfMessages[0] as never, 'commit');
    broker.end(halfMessages[3] as never, 'rollback');
    broker.pass(7_000);
    const { replayed, restored } = broker.copies();
    const { machine } = broker.harness;
    for (const copy of [replayed, restored]) {
      expect(copy.digest()).toBe(machine.digest());
      expect(Buffer.from(copy.snapshot()).equals(Buffer.from(machine.snapshot()))).toBe(true);
      expect([...copy.transactions.halfMessages.all()]).toEqual([...machine.transactions.halfMessages.all()]);
      expect(copy.transactions.halfMessages.ofGroup('others')).toBe(1);
      expect(copy.transactions.ended.get((halfMessages[0] as { transaction: number }).transaction)).toMatchObject({
        how: 1,
        offset: 0,
      });
      expect(copy.transactions.ended.newestMs).toBe(machine.transactions.ended.newestMs);
    }
  });

  test('a half message is fetched by its number, with its bytes; not once it has ended', async () => {
    const broker = new TransactionBroker();
    const { transaction, messageId, producerGroup } = broker.half({}, 'U', 1);
    const id = broker.harness.request(broker.session, Op.transactionGet, { transaction, messageId });
    await new Promise(setImmediate);
    const storedMs = broker.harness.replica.logTimeMs();
    const half = {
      transaction,
      messageId,
      producerGroup,
      topic: 'U',
      queueId: 1,
      storedMs,
      nextCheckMs: storedMs + 6_000,
      checks: 0,
    };
    expect(broker.session.answers.get(id)).toEqual(half);
    expect(broker.session.raws.get(id)?.at(-1)).toBe(1);
    expect(
      broker.harness.ask(broker.session, Op.transactionList, { producerGroup: '', after: -1, limit: 10 }),
    ).toMatchObject({
      halves: [half],
      total: 1,
    });
    broker.end({ transaction, messageId, producerGroup }, 'commit');
    expect(broker.harness.ask(broker.session, Op.transactionGet, { transaction, messageId })).toBe(
      'TRANSACTION_NOT_FOUND',
    );
  });

  test('pages of half messages, of one group or of all', () => {
    const broker = new TransactionBroker();
    const halfMessages = [0, 1, 2, 3].map((i) => broker.half({ half: i % 2 === 0 ? 'even' : 'odd' }).transaction);
    const page = (producerGroup: string, after: number, limit: number): number[] =>
      broker.harness
        .ask(broker.session, Op.transactionList, { producerGroup, after, limit })
        .halves.map(({ transaction }) => transaction);
    expect(page('', -1, 3)).toEqual(halfMessages.slice(0, 3));
    expect(page('', halfMessages[2] as number, 3)).toEqual(halfMessages.slice(3));
    expect(page('odd', -1, 9)).toEqual([halfMessages[1], halfMessages[3]]);
    expect(page('none', -1, 9)).toEqual([]);
  });

  test('one ended by hand is in the log of the process', () => {
    const broker = new TransactionBroker();
    const half = broker.half();
    broker.harness.ask(broker.session, Op.transactionEnd, { ...half, outcome: 'commit', source: 'operator' });
    expect(broker.harness.events).toContain('transaction ended by hand');
  });
});

describe('the log’s start', () => {
  const SEGMENT = 64 * 1024;
  const HOUR = 3_600_000;

  test('it passes half messages, which are copied; a committed one is as old as its commit', async () => {
    const broker = new TransactionBroker({}, { retentionMs: 3 * HOUR }, SEGMENT);
    const { replica, machine, clock } = broker.harness;
    const [waits, committed] = [broker.half({ immunity: '999999' }), broker.half()];
    const hours = async (count: number): Promise<void> => {
      for (let hour = 0; hour < count; hour++) {
        for (let i = 0; i < 4; i++) broker.harness.sent(broker.session, 'T', 1, makeBatch({ bodyBytes: 14_000 }));
        replica.passTime(HOUR);
      }
      clock.advance(10_000);
      for (let turn = 0; turn < 60; turn++) {
        await new Promise(setImmediate);
        clock.runDeferred();
        replica.settle();
      }
    };

    await hours(6);
    expect(machine.startPosition()).toBeGreaterThan(committed.transaction);
    expect(broker.end(committed, 'commit')).toBe(0);

    await hours(2);
    expect(broker.end(waits, 'rollback')).toBe(-1);
    await hours(0);
    // The reference of the commit is two hours old, so the log keeps the message that it refers to.
    expect(broker.visible()).toEqual([[0, 2]]);

    await hours(6);
    expect(broker.visible('T', 0)).toEqual([]);
  });
});
