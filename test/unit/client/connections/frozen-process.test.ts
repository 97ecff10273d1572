import { describe, expect, test } from 'vitest';
import { ConsumeTimeouts } from '../../../../src/client/attempts/consume-timeouts.ts';
import { CLIENT_DEFAULTS } from '../../../../src/client/options.ts';
import { DeadlineTimer } from '../../../../src/client/waiting/deadline-timer.ts';
import type { LedgerError } from '../../../../src/protocol/errors.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

const FROZEN_MS = 60_000;

async function connected(deliveryTimeoutMs = 5_000) {
  const group = new ScriptedGroup();
  const client = group.client();
  const producer = client.producer({ deliveryTimeoutMs });
  const send = (body: string): Promise<string> =>
    producer.send({ topic: 't', body }).then(
      () => 'stored',
      ({ code }: LedgerError) => code,
    );
  void send('first');
  await group.clock.run(100);
  return { group, clock: group.clock, client, send };
}

describe('a process that was frozen beyond its deadlines', () => {
  test.each([
    [5_000, FROZEN_MS],
    [500, 800],
  ])(
    'a send that never left is certainly not stored, and a new one is (timeout %i ms, frozen for %i)',
    async (timeoutMs, frozenMs) => {
      const { group, clock, send } = await connected(timeoutMs);
      const old = send('old');
      clock.block(frozenMs);
      const fresh = send('fresh');
      await clock.run(1_000);
      expect([await old, await fresh]).toEqual(['RETRIES_EXHAUSTED', 'stored']);
      expect(group.bodies()).toEqual(['first', 'fresh']);
    },
  );

  test.each([
    [null, 'stored'],
    ['swallow', 'OUTCOME_UNKNOWN'],
  ] as const)('a new send does not share the outcome of one that was under way (%s: %s)', async (verdict, outcome) => {
    const { group, clock, send } = await connected();
    group.script = ({ bodies }) => (bodies.includes('old') ? verdict : null);
    const old = send('old');
    await clock.run(0);
    clock.block(FROZEN_MS);
    const fresh = send('fresh');
    await clock.run(1_000);
    expect([await old, await fresh]).toEqual([outcome, 'stored']);
  });

  test('a request gets the answer that waits for it', async () => {
    const { clock, client } = await connected();
    const committed = client.pullConsumer().commit('g', { topic: 't', brokerName: 'g', queueId: 0 }, 1);
    await clock.run(0);
    clock.block(FROZEN_MS);
    await Promise.all([expect(committed).resolves.toBeUndefined(), clock.run(1_000)]);
  });

  test('a connection whose ping was under way is kept', async () => {
    const { group, clock } = await connected();
    const count = (wanted: number): number => group.requests.filter(({ op }) => op === wanted).length;
    const hellos = count(Op.hello);
    while (count(Op.ping) === 0) await clock.run(1);
    // Stops in the moment in which the next ping leaves.
    const { atMs } = group.requests.find(({ op }) => op === Op.ping) as { atMs: number };
    await clock.run(atMs - 1 + CLIENT_DEFAULTS.keepAliveMs - clock.monotonicMs());
    clock.block(FROZEN_MS);
    await clock.run(5_000);
    expect(count(Op.hello)).toBe(hellos);
  });

  test('a handler whose result waits has not timed out', async () => {
    const clock = new ManualClock();
    const late: object[] = [];
    const timeouts = new ConsumeTimeouts(clock, 1_000, (call) => late.push(call));
    const [answered, hung] = [
      { watchedMs: 0, watchEntry: null },
      { watchedMs: 0, watchEntry: null },
    ];
    for (const call of [answered, hung]) timeouts.watch(call);
    clock.block(FROZEN_MS);
    clock.setTimer(1, () => timeouts.forget(answered));
    await clock.run(1_000);
    expect(late).toHaveLength(1);
    expect(late[0]).toBe(hung);
  });

  test('a deadline comes even if the event loop is blocked again and again, but not after it was cleared', async () => {
    const clock = new ManualClock();
    const due: string[] = [];
    new DeadlineTimer(clock, 10, () => due.push('kept'));
    const cleared = new DeadlineTimer(clock, 10, () => due.push('cleared'));
    clock.block(1_000);
    await clock.run(0);
    cleared.clear();
    clock.block(1_000);
    await clock.run(0);
    expect(due).toEqual(['kept']);
    expect(clock.armedCount).toBe(0);
  });
});
