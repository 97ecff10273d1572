import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { BatchFlag } from '../../../../../src/protocol/record-batch.ts';
import { deletedTopic } from '../../../../tools/support/topic-requests.ts';
import { type Half, TransactionBroker } from '../../../../tools/support/transaction-broker.ts';

/** The bodies in queue 0 of T. A body is the number of its half message, from 1. */
const bodies = (broker: TransactionBroker): number[] => broker.visible().map(([, body]) => body);

function joined(broker: TransactionBroker, orderingKey = 'ann'): Half {
  const half = broker.half({ orderingKey });
  broker.join(half);
  return half;
}

function expectEqualCopies(broker: TransactionBroker): void {
  const { machine } = broker.harness;
  for (const copy of Object.values(broker.copies())) {
    expect(copy.transactions.waitlists.heldCount).toBe(machine.transactions.waitlists.heldCount);
    expect(Buffer.from(copy.snapshot()).equals(Buffer.from(machine.snapshot()))).toBe(true);
  }
}

describe('a commit before its turn', () => {
  test.each([
    ['commit', [1, 2, 3]],
    ['rollback', [2, 3]],
  ] as const)('is final, and enters the queue after the %s of the first', (outcome, expected) => {
    const broker = new TransactionBroker();
    const [first, second, third] = [joined(broker), joined(broker), joined(broker)];
    expect([broker.end(third, 'commit'), broker.end(second, 'commit')]).toEqual([-1, -1]);
    expect([broker.end(second, 'rollback'), bodies(broker)]).toEqual(['TRANSACTION_CONFLICT', []]);
    expectEqualCopies(broker);

    broker.end(first, outcome);
    expect(bodies(broker)).toEqual(expected);
    expect(broker.end(third, 'commit')).toBe(expected.length - 1);
    expectEqualCopies(broker);
  });

  test('holds up no other key, no delayed message, and no transaction that has not joined', () => {
    const broker = new TransactionBroker();
    joined(broker);
    const delayed = broker.half({ orderingKey: 'ann', deferral: { flag: BatchFlag.delayMs, delay: 1_000 } });
    const keyless = broker.half();
    expect([broker.join(delayed), broker.join(keyless)]).toEqual([{}, {}]);

    for (const half of [delayed, keyless, joined(broker, 'bob'), broker.half({ orderingKey: 'ann' })])
      broker.end(half, 'commit');
    expect([bodies(broker), broker.harness.machine.transactions.halfMessages.size]).toEqual([[3, 4, 5], 1]);
  });

  test('is not checked, and is listed with the transaction that holds it up', () => {
    const broker = new TransactionBroker();
    const [first, second] = [joined(broker), joined(broker)];
    const member = broker.harness.session();
    broker.heartbeat(member);
    broker.end(second, 'commit');
    broker.pass(6_000);

    expect(member.pushes).toMatchObject([first]);
    const { transaction, messageId } = first;
    expect(broker.harness.ask(member, Op.transactionList, { producerGroup: '', after: -1, limit: 9 })).toMatchObject({
      halves: [{ holdsUp: 1 }, { checks: 0, heldBy: { transaction, messageId } }],
    });
  });

  test('is placed by the next leader, and after a proposal that has failed', () => {
    const broker = new TransactionBroker();
    const { replica } = broker.harness;
    const [first, second] = [joined(broker), joined(broker)];
    broker.end(second, 'commit');
    broker.harness.request(broker.session, Op.transactionEnd, { ...first, outcome: 'commit', source: 'producer' });
    replica.refusal = 'diskFull';
    replica.settle();
    const term = replica.role().term + 1;
    replica.follow(term);
    replica.refusal = null;
    replica.lead(term + 1);
    replica.refusal = 'diskFull';
    replica.settle();
    expect(bodies(broker)).toEqual([1]);

    replica.refusal = null;
    broker.pass(100);
    expect(bodies(broker)).toEqual([1, 2]);
  });

  test('answers a repetition that waits when it has an offset, after the wait, or when the leader changes', () => {
    const broker = new TransactionBroker();
    const [first, second] = [joined(broker), joined(broker)];
    broker.end(second, 'commit');
    const answerAfter = (event: () => unknown): unknown => {
      const request = { ...second, outcome: 'commit', source: 'producer', waitMs: 2_000 } as const;
      const id = broker.harness.request(broker.session, Op.transactionEnd, request);
      broker.pass(1_000);
      expect(broker.session.answers.has(id)).toBe(false);
      event();
      broker.pass(1);
      return broker.session.answers.get(id);
    };

    expect(answerAfter(() => broker.pass(1_000))).toEqual({ offset: -1 });
    expect(answerAfter(() => broker.lead())).toEqual({ offset: -1 });
    expect(answerAfter(() => broker.end(first, 'commit'))).toEqual({ offset: 1 });
  });

  test('goes with its topic', () => {
    const broker = new TransactionBroker();
    const [, second] = [joined(broker), joined(broker)];
    broker.end(second, 'commit');
    broker.harness.ask(broker.session, Op.topicPut, deletedTopic(broker.harness, 'T'));

    expect([broker.end(second, 'commit'), broker.harness.machine.transactions.waitlists.heldCount]).toEqual([
      'TOPIC_NOT_FOUND',
      0,
    ]);
    expectEqualCopies(broker);
  });
});

test('a stuck key is refused at its limit, while the other keys of its producer group go on', () => {
  const broker = new TransactionBroker();
  const first = joined(broker);
  for (let held = 0; held < StateLimits.maxHeldOfKey; held++) broker.end(joined(broker), 'commit');

  const further = broker.half({ orderingKey: 'ann' });
  expect(broker.join(further)).toBe('TOO_MANY');
  expect(broker.end(joined(broker, 'bob'), 'commit')).toBe(0);

  broker.end(first, 'commit');
  expect(broker.join(further)).toEqual({ ahead: [] });
  expect(broker.end(further, 'commit')).toBe(StateLimits.maxHeldOfKey + 2);
});

describe('transactions that change one row, in any interleaving', () => {
  type Step = 'join' | 'note' | 'lock' | 'commit' | 'report';
  const LATE: readonly Step[] = ['lock', 'join', 'note', 'commit', 'report'];
  const EARLY: readonly Step[] = ['join', 'note', 'lock', 'commit', 'report'];

  /** @param choices the transaction that makes the next step, among those that can @returns orders of the bodies */
  function run(plans: readonly { steps: readonly Step[]; commits: boolean }[], choices: readonly number[]) {
    const broker = new TransactionBroker();
    const all = plans.map(({ steps, commits }, at) => {
      const half = broker.half({ orderingKey: 'ann' });
      return { half, commits, body: at + 1, steps: [...steps], ahead: [] as readonly string[] };
    });
    const database: typeof all = [];
    const reported: number[] = [];
    let isLocked = false;

    for (let turn = 0; all.some(({ steps }) => steps.length > 0); turn++) {
      const able = all.filter(({ steps: [step] }) => step !== undefined && !(step === 'lock' && isLocked));
      const one = able[(choices[turn] ?? 0) % able.length] as (typeof all)[number];
      const step = one.steps.shift();

      if (step === 'lock' || step === 'commit') isLocked = step === 'lock';
      if (step === 'join') one.ahead = (broker.join(one.half) as { ahead: string[] }).ahead;
      if (step === 'note') one.ahead = one.ahead.filter((id) => !database.some(({ half }) => half.messageId === id));
      if (step === 'commit' && one.commits) database.push(one);
      if (step === 'report' && one.commits) {
        broker.overtake(one.half, one.ahead);
        reported.push(one.body);
      }
      if (step === 'report') broker.end(one.half, one.commits ? 'commit' : 'rollback');
      if (turn === choices[0]) expectEqualCopies(broker);
    }
    return { database: database.map(({ body }) => body), reported, queue: bodies(broker) };
  }

  const plans = (...steps: (readonly Step[])[]) =>
    fc.array(fc.record({ steps: fc.constantFrom(...steps), commits: fc.constantFrom(true, true, true, false) }), {
      minLength: 2,
      maxLength: 5,
    });
  const choices = fc.array(fc.nat(24), { minLength: 25, maxLength: 25 });

  test("enter the queue in the database's order if they join under the lock", async () => {
    await fc.assert(
      fc.property(plans(LATE), choices, (planned, chosen) => {
        const { database, queue } = run(planned, chosen);
        expect(queue).toEqual(database);
      }),
      { numRuns: 60 },
    );
  });

  test('keep it wherever they join, if their reports have it', async () => {
    await fc.assert(
      fc.property(plans(EARLY, EARLY, LATE), choices, (planned, chosen) => {
        const { database, reported, queue } = run(planned, chosen);
        expect(queue.toSorted((a, b) => a - b)).toEqual(database.toSorted((a, b) => a - b));
        if (reported.join() === database.join()) expect(queue).toEqual(database);
      }),
      { numRuns: 60 },
    );
  });
});
