import { describe, expect, test } from 'vitest';
import type { ClientCore } from '../../../../src/client/client-core.ts';
import type { LedgerClient } from '../../../../src/client/ledger-client.ts';
import type { ConsumerOptions } from '../../../../src/client/options.ts';
import { TransactionChecker } from '../../../../src/client/transactions/transaction-checker.ts';
import type { Assignment } from '../../../../src/protocol/operations/groups.ts';
import { makeBatch } from '../../../tools/support/fake-broker.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

const owned: Assignment = {
  group: 'cg',
  member: '',
  epoch: 1,
  queues: [{ topic: 't', queueId: 0, committedOffset: 0, epoch: 1 }],
  revoking: [],
};
const never = (): Promise<void> => new Promise(() => {});
const fails = (): void => {
  throw new Error('no');
};

/** A consumer of one message, in whose callback the client closes. */
const CALLBACKS: Readonly<Record<string, (close: () => Promise<void>) => Partial<ConsumerOptions>>> = {
  'a plain handler': (close) => ({ handler: () => void close() }),
  'an async handler': (close) => ({ handler: async () => void close() }),
  'an async handler that waits for it': (close) => ({ handler: async () => close() }),
  'a batch handler that waits for it': (close) => ({ batchHandler: async () => close() }),
  'a filter': (close) => ({
    subscriptions: [{ topic: 't', filter: () => close() !== undefined }],
    handler: () => {},
  }),
  onError: (close) => ({ handler: fails, onError: () => void close() }),
  onSlowHandler: (close) => ({
    handler: never,
    slowHandlerMs: 10,
    releaseTimeoutMs: 100,
    onSlowHandler: () => void close(),
  }),
};

describe('close() that is called inside a callback', () => {
  test.each(Object.keys(CALLBACKS))('%s: ends everything, soon', async (name) => {
    const group = new ScriptedGroup();
    group.assignment = owned;
    group.takesSendBacks = true;
    const client: LedgerClient = group.client();
    void client.producer().send({ topic: 't', body: 'm' });
    await group.clock.run(50);
    let calls = 0;
    let closing: Promise<void> | null = null;
    const close = (): Promise<void> => {
      calls++;
      closing = client.close();
      return closing;
    };
    const options = CALLBACKS[name]?.(close);
    void client
      .consumer({
        group: 'cg',
        ...(options?.subscriptions === undefined && { topics: ['t'] }),
        onError: () => {},
        ...options,
      })
      .start();
    await group.clock.run(1_000);
    expect(calls).toBe(1);
    await client.close();
    expect(group.clock.armedCount).toBe(0);
    // A message that the handler has completed is committed, so it is not delivered again.
    if (name.includes('handler') && name !== 'onSlowHandler') expect(group.committed.get(0)).toBe(1);
  });
});

describe('checks of transactions that hang', () => {
  function checker(check: (body: string) => Promise<'commit'>) {
    const clock = new ManualClock();
    const ended: number[] = [];
    const errors: unknown[] = [];
    const core = {
      within: (work: Promise<unknown>, timeoutMs: number): Promise<void> =>
        new Promise((resolve) => {
          const timer = clock.setTimer(timeoutMs, resolve);
          void work.then(() => {
            clock.clearTimer(timer);
            resolve();
          });
        }),
      askLeader: async (
        _brokerName: string,
        _op: number,
        { transaction, outcome }: { transaction: number; outcome?: string },
      ) => {
        if (outcome !== undefined) ended.push(transaction);
        return {
          body: { topic: 'T', queueId: 0, storedMs: 1, offset: 0 },
          raw: makeBatch({ idLow: transaction, half: 'pg' }),
        };
      },
      io: { clock },
    } as unknown as ClientCore;
    const made = new TransactionChecker(core, {
      group: 'pg',
      check: (message) => check(String(message.body[0])),
      concurrency: 2,
      timeoutMs: 10_000,
      endTimeoutMs: 30_000,
      onError: (error) => errors.push(error),
    });
    const push = (transaction: number): void =>
      made.pushed('g', {
        transaction,
        messageId: transaction.toString(16).toUpperCase().padStart(32, '0'),
        producerGroup: 'pg',
        check: 1,
      });
    return { clock, ended, errors, made, push };
  }

  test('they give their places to others after checkTimeoutMs, are reported, and count when they end after all', async () => {
    const answers = new Map<string, () => void>();
    const { clock, ended, errors, made, push } = checker(async (body) => {
      if (Number(body) <= 3) await new Promise<void>((resolve) => answers.set(body, resolve));
      return 'commit';
    });
    for (const transaction of [1, 2, 3, 4, 5]) push(transaction);
    await clock.run(9_000);
    expect(ended).toEqual([]);
    await clock.run(2_000);
    expect([ended, errors.length]).toEqual([[4, 5], 2]);
    answers.get('1')?.();
    await clock.run(100);
    expect(ended).toEqual([4, 5, 1]);
    void made.close();
    await clock.run(6_000);
    expect(clock.armedCount).toBe(0);
  });
});
