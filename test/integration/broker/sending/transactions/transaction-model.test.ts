import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { Ended } from '../../../../../src/broker/sending/transactions/state/ended-transactions.ts';
import type { TransactionOutcome } from '../../../../../src/protocol/operations/transactions.ts';
import { type Half, TransactionBroker } from '../../../../tools/support/transaction-broker.ts';

type Step =
  | { readonly do: 'half'; readonly queueId: number; readonly group: number; readonly immunity: number }
  | { readonly do: 'again'; readonly at: number }
  | { readonly do: 'end'; readonly at: number; readonly outcome: TransactionOutcome; readonly times: number }
  | { readonly do: 'list'; readonly group: number; readonly ends: readonly (readonly [at: number, commit: boolean])[] }
  | { readonly do: 'pass'; readonly ms: number }
  | { readonly do: 'lead' }
  | { readonly do: 'lose' };

const at = fc.nat(30);
const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.record({
      do: fc.constant('half' as const),
      queueId: fc.nat(1),
      group: fc.nat(1),
      immunity: fc.nat(20),
    }),
  },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('again' as const), at }) },
  {
    weight: 6,
    arbitrary: fc.record({
      do: fc.constant('end' as const),
      at,
      outcome: fc.constantFrom<TransactionOutcome>('commit', 'rollback', 'unknown'),
      times: fc.integer({ min: 1, max: 3 }),
    }),
  },
  { weight: 3, arbitrary: fc.record({ do: fc.constant('pass' as const), ms: fc.nat(20_000) }) },
  { weight: 1, arbitrary: fc.constantFrom<Step>({ do: 'lead' }, { do: 'lose' }) },
);

const list: fc.Arbitrary<Step> = fc.record({
  do: fc.constant('list' as const),
  group: fc.nat(1),
  ends: fc.array(fc.tuple(at, fc.boolean()), { minLength: 1, maxLength: 8 }),
});

const SETTINGS = { transactionTimeoutMs: 2_000, transactionCheckIntervalMs: 3_000, transactionCheckMax: 3 };

interface Sent {
  readonly half: Half;
  readonly queueId: number;
  readonly body: number;
  readonly sequence: { readonly producerId: number; readonly idLow: number };
  /** The first outcome that the broker took; 'gone': rolled back after the last check. */
  first: 'commit' | 'rollback' | null;
  offset: number;
}

/** Random transactions, with the broker's responses to them. */
class Model {
  readonly broker: TransactionBroker;
  readonly sent: Sent[] = [];
  readonly order: [number, number][][] = [[], []];

  constructor() {
    this.broker = new TransactionBroker({}, SETTINGS);
  }

  run(steps: readonly Step[]): void {
    for (const each of steps) this.#step(each);
  }

  #step(next: Step): void {
    const { broker, sent } = this;
    // Otherwise no check but the first would count.
    broker.answerUnknown();
    if (next.do === 'half') this.#begin(next);
    else if (next.do === 'pass') broker.pass(next.ms);
    else if (next.do === 'lead') broker.lead();
    else if (next.do === 'lose') this.#lose();
    else if (next.do === 'list') this.#endAll(next);
    else if (sent.length > 0) {
      const one = sent[next.at % sent.length] as Sent;
      if (next.do === 'again')
        expect(broker.half({ ...one.sequence, half: one.half.producerGroup }, 'T', one.queueId)).toEqual(one.half);
      else for (let i = 0; i < next.times; i++) this.#end(one, next.outcome);
    }
    this.#noteDiscarded();
  }

  #begin({ queueId, group, immunity }: Extract<Step, { do: 'half' }>): void {
    const idLow = this.sent.length + 1;
    const sequence = { producerId: 100 + idLow, idLow };
    const half = this.broker.half({ ...sequence, half: `g${group}`, immunity: String(immunity) }, 'T', queueId);
    this.sent.push({ half, queueId, body: idLow, sequence, first: null, offset: -1 });
  }

  /** A commit whose response is lost, because the leader changes. */
  #lose(): void {
    const pending = this.sent.find(({ first }) => first === null);
    if (pending === undefined) return;
    this.#end(pending, 'commit');
    this.broker.lead();
    this.#end(pending, 'commit');
  }

  /** A list may name a transaction several times, and transactions of the other producer group. */
  #endAll({ group, ends }: Extract<Step, { do: 'list' }>): void {
    if (this.sent.length === 0) return;
    const chosen = ends.map(([place, commit]) => ({ one: this.sent[place % this.sent.length] as Sent, commit }));
    const answers = this.broker.endAll(
      chosen.map(({ one, commit }) => ({ ...one.half, commit })),
      `g${group}`,
    );
    chosen.forEach(({ one, commit }, i) => {
      if (one.half.producerGroup === `g${group}`)
        this.#answered(one, commit ? 'commit' : 'rollback', answers[i] as number | string);
      else expect(answers[i]).toBe('TRANSACTION_NOT_FOUND');
    });
  }

  #end(one: Sent, outcome: TransactionOutcome): void {
    this.#answered(one, outcome, this.broker.end(one.half, outcome));
  }

  #answered(one: Sent, outcome: TransactionOutcome, answer: number | string): void {
    if (outcome === 'unknown') {
      expect(answer).toBe(-1);
      return;
    }
    if (one.first === null) {
      one.first = outcome;
      if (outcome === 'commit') {
        one.offset = answer as number;
        expect(one.offset).toBe(this.order[one.queueId]?.length);
        this.order[one.queueId]?.push([one.offset, one.body]);
      }
    }
    expect(answer).toBe(one.first === outcome ? one.offset : 'TRANSACTION_CONFLICT');
  }

  /** Records the transactions that were rolled back after their last check. */
  #noteDiscarded(): void {
    const { ended } = this.broker.harness.machine.transactions;
    for (const one of this.sent) {
      if (one.first !== null) continue;
      const found = ended.get(one.half.transaction);
      if (found === undefined) continue;
      expect(found.how).toBe(Ended.rolledBack);
      one.first = 'rollback';
    }
  }

  check(): void {
    const { broker, sent, order } = this;
    for (const queueId of [0, 1]) expect(broker.visible('T', queueId)).toEqual(order[queueId]);
    const pending = sent.filter(({ first }) => first === null).map(({ half }) => half.transaction);
    const { machine } = broker.harness;
    expect([...machine.transactions.halfMessages.all()].map(({ transaction }) => transaction)).toEqual(pending);
    const { replayed, restored } = broker.copies();
    for (const copy of [replayed, restored]) {
      expect(copy.digest()).toBe(machine.digest());
      expect(Buffer.from(copy.snapshot()).equals(Buffer.from(machine.snapshot()))).toBe(true);
    }
  }
}

describe('transactions, any order of events', () => {
  test('exactly one outcome each: committed is seen once and in order, all else never, on every replica alike', async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 40 }), (steps) => {
        const model = new Model();
        model.run(steps);
        model.check();
      }),
      { numRuns: 60 },
    );
  });

  test('the same with lists of outcomes among the single ones', async () => {
    const steps = fc.oneof({ weight: 3, arbitrary: step }, { weight: 1, arbitrary: list });
    await fc.assert(
      fc.property(fc.array(steps, { minLength: 20, maxLength: 40 }), (all) => {
        const model = new Model();
        model.run(all);
        model.check();
      }),
      { numRuns: 60 },
    );
  });
});
