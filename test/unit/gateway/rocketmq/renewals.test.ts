import { expect, test } from 'vitest';
import type { PopReceipts } from '../../../../src/client/pop/pop-receipts.ts';
import { PoppedDelivery } from '../../../../src/client/pop/popped-delivery.ts';
import type { RocketMqClient } from '../../../../src/gateway/rocketmq/grpc/client-call.ts';
import { RENEWED_MS, Renewals } from '../../../../src/gateway/rocketmq/grpc/renewals.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';

const HEARTBEAT_MS = 10_000;
/** Broker groups that keep receipts valid, that have an earlier feature level, and that have an earlier release. */

/** A push consumer with one message. */
function start() {
  const clock = new ManualClock();
  const gone = new AbortController();
  const client = {
    clientId: 'c',
    settings: null,
    heardMs: clock.monotonicMs(),
    gone: gone.signal,
    command: () => true,
  };
  const changes: [atMs: number, invisibleMs: number][] = [];
  const refusals: LedgerError[] = [];
  const beganMs = clock.monotonicMs();
  const receipts = {
    change: async (receipt: { checkpoint: number }, invisibleMs: number) => {
      changes.push([clock.monotonicMs() - beganMs, invisibleMs]);
      const refused = refusals.shift();
      if (refused !== undefined) throw refused;
      return { ...receipt, checkpoint: receipt.checkpoint + 1 };
    },
  } as unknown as PopReceipts;
  const renewals = new Renewals(clock);
  const delivery = new PoppedDelivery(0, { queueId: 0, checkpoint: 1, offset: 0 }, receipts);
  renewals.hold(new Map([['m', delivery]]), client as RocketMqClient, async ({ invisibleMs, isHeard }) => {
    if (isHeard) await receipts.change(delivery.receipt, invisibleMs, true);
    return isHeard;
  });
  const pass = async (ms: number, isAlive: boolean): Promise<void> => {
    for (let passed = 0; passed < ms; passed += HEARTBEAT_MS / 10) {
      await clock.run(HEARTBEAT_MS / 10);
      if (isAlive && passed % HEARTBEAT_MS === 0) client.heardMs = clock.monotonicMs();
    }
  };
  return { renewals, pass, changes, refusals, leave: () => gone.abort() };
}

test('a message stays invisible while its consumer lives, until it is released', async () => {
  const { renewals, pass, changes } = start();
  await pass(200_000, true);
  const times = [0, ...changes.map(([atMs]) => atMs)];
  expect(changes.map(([, invisibleMs]) => invisibleMs)).toEqual(changes.map(() => RENEWED_MS));
  expect(changes.length).toBeGreaterThanOrEqual(4);
  expect(Math.max(...times.slice(1).map((atMs, i) => atMs - (times[i] as number)))).toBeLessThan(RENEWED_MS);
  expect(renewals.get('m')?.receipt.checkpoint).toBe(1);
  renewals.release('m');
  changes.length = 0;
  await pass(200_000, true);
  expect(changes).toEqual([]);
});

test('a consumer that hangs as a whole keeps its messages for their time only', async () => {
  const { renewals, pass, changes } = start();
  await pass(200_000, false);
  expect(changes).toEqual([]);
  expect(renewals.get('m')).toBeUndefined();
});

test('the messages of a consumer that has left are visible soon', async () => {
  const { pass, changes, leave } = start();
  leave();
  await pass(60_000, false);
  expect(changes).toEqual([[expect.any(Number), 0]]);
  expect(changes[0]?.[0]).toBeLessThanOrEqual(10_000);
});

test('an election does not end the renewals, but another delivery does', async () => {
  const { renewals, pass, changes, refusals } = start();
  refusals.push(new LedgerError('DEADLINE_EXCEEDED'));
  await pass(55_000, true);
  expect(changes.length).toBe(2);
  refusals.push(new LedgerError('RECEIPT_EXPIRED'));
  await pass(100_000, true);
  expect(changes.length).toBe(3);
  expect(renewals.get('m')).toBeUndefined();
});

test('messages that were settled through other gateways free capacity long before their renewal is due', async () => {
  const clock = new ManualClock();
  const renewals = new Renewals(clock);
  const client = { heardMs: 0, gone: new AbortController().signal } as RocketMqClient;
  const delivery = new PoppedDelivery(0, { queueId: 0, checkpoint: 1, offset: 0 }, {} as PopReceipts);
  const settled = new Map(Array.from({ length: 200_000 }, (_, at) => [`${at}`, delivery]));
  renewals.hold(settled, client, () => Promise.reject(new LedgerError('RECEIPT_EXPIRED')));
  await clock.run(5_000);
  renewals.hold(new Map([['next', delivery]]), client, async () => true);
  expect(renewals.get('next')).toBe(delivery);
});
