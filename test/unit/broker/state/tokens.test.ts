import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { FEATURE_LEVELS } from '../../../../src/broker/admin/settings/state/feature-level.ts';
import { BrokerStateMachine } from '../../../../src/broker/state/state-machine.ts';
import { TERM_GAP } from '../../../../src/broker/state/tokens.ts';
import { ERRORS } from '../../../../src/protocol/errors.ts';
import type { PopResponse } from '../../../../src/protocol/operations/pops.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { MISSED_TERMS } from '../../../../src/routing/records.ts';
import { TimerHarness } from '../../../tools/support/broker/timer-harness.ts';
import { makeBatch } from '../../../tools/support/fake-broker.ts';
import { FakeRoutes } from '../../../tools/support/fake-routes.ts';
import { MemoryIds, MemoryQueues } from '../../../tools/support/fake-stores.ts';
import { OldLog } from './old-log.ts';

/** Groups that begin alike: one stands for the log that was lost, another for the copy from which it is recovered. */
class History extends TimerHarness {
  constructor() {
    super({ T: 1 });
    this.write(1);
  }

  write(batches: number): void {
    for (let i = 0; i < batches; i++) this.broker.sent(this.session, 'T', 0, makeBatch({ count: 1 }));
  }

  /** @param terms between the last leader's and the new one's */
  elect(terms: number): void {
    const { replica } = this.broker;
    const term = replica.role().term + terms;
    replica.follow(term);
    replica.passTime(1_000);
    replica.leadReady(term);
    replica.settle();
  }

  recover(): void {
    this.elect(MISSED_TERMS + 1);
  }

  /** @returns the member's fencing token */
  join(member: string): number {
    return this.broker.join(this.session, 'g', member).queues[0]?.epoch as number;
  }

  leave(member: string): void {
    this.broker.ask(this.session, Op.groupLeave, { group: 'g', member });
  }

  async pop(key = { client: 7, number: 1, open: 1 }): Promise<PopResponse> {
    const limits = { maxMessages: 1, maxBytes: 1 << 20, invisibleMs: 60_000, waitMs: 0, maxAttempts: 16 };
    const request = {
      group: 'p',
      topic: 'T',
      queueId: 0,
      from: 'first',
      ordered: false,
      tagHashes: [],
      ...limits,
    } as const;
    const id = this.broker.request(this.session, Op.pop, request, new Uint8Array(0), key);
    await this.settle();
    return this.session.answers.get(id) as PopResponse;
  }

  /** @returns the error number */
  async ack(checkpoint: number): Promise<number | undefined> {
    const id = this.broker.request(this.session, Op.popAck, {
      group: 'p',
      topic: 'T',
      receipts: [{ queueId: 0, checkpoint, offset: 0 }],
    });
    await this.pass(10);
    return (this.session.answers.get(id) as { errors: number[] }).errors[0];
  }
}

describe('after a recovery', () => {
  test('a new owner, and one that the copy knows, have fencing tokens above the lost ones', () => {
    const [lost, copy] = [new History(), new History()];
    const known = copy.join('a');
    lost.write(300);
    const highest = lost.join('b');
    expect(known).toBeLessThan(highest);
    copy.recover();
    const renewed = copy.join('a');
    expect(renewed).toBeGreaterThan(highest);
    copy.leave('a');
    const next = copy.join('c');
    expect(next).toBeGreaterThan(renewed);
    expect(Number.isSafeInteger(next)).toBe(true);
  });

  test('tokens are also above those of an earlier recovery from the same copy', () => {
    const [first, second] = [new History(), new History()];
    first.recover();
    first.write(300);
    second.broker.replica.passTime(1);
    second.recover();
    expect(second.join('a')).toBeGreaterThan(first.join('a'));
  });

  test('a clock that is wrong by centuries leaves tokens exact', () => {
    const group = new History();
    group.broker.replica.passTime(2 ** 45);
    group.recover();
    expect(Number.isSafeInteger(group.join('a'))).toBe(true);
  });

  test('a replica that restores a snapshot from before or after it has the same tokens', () => {
    const group = new History();
    const { machine, replica } = group.broker;
    group.join('a');
    const snapshots = [];
    for (const terms of [MISSED_TERMS + 1, 1, MISSED_TERMS + 1]) {
      snapshots.push(machine.snapshot());
      group.elect(terms);
      group.join(`member-${snapshots.length}`);
    }
    for (const snapshot of snapshots) {
      const other = new BrokerStateMachine({
        brokerName: 'broker-a',
        queues: new MemoryQueues(),
        ids: new MemoryIds(),
      });
      other.restore(snapshot);
      replica.replay(other, other.appliedIndex + 1, machine.appliedIndex);
      expect(Buffer.compare(other.snapshot(), machine.snapshot())).toBe(0);
    }
  });

  test('a lost receipt does not acknowledge the delivery that has taken its place in the log', async () => {
    const [lost, copy] = [new History(), new History()];
    lost.elect(1);
    const stale = await lost.pop();
    copy.recover();
    const given = await copy.pop();
    expect(copy.broker.machine.appliedIndex).toBe(lost.broker.machine.appliedIndex);
    expect(await copy.ack(stale.checkpoint)).toBe(ERRORS.RECEIPT_EXPIRED.number);
    // A repeated pop finds its delivery, and a change gives a receipt that works.
    expect(await copy.pop()).toMatchObject({ checkpoint: given.checkpoint, count: 1 });
    const change = { group: 'p', topic: 'T', queueId: 0, checkpoint: given.checkpoint, offset: 0, invisibleMs: 0 };
    const changed = copy.broker.ask(copy.session, Op.popChange, change) as { checkpoint: number };
    expect(copy.broker.machine.pop.queue('p', 1, 0)?.checkpoints.has(changed.checkpoint)).toBe(true);
    const again = await copy.pop({ client: 7, number: 2, open: 2 });
    expect(again).toMatchObject({ baseOffset: 0, attempts: 1 });
    expect(await copy.ack(again.checkpoint)).toBe(0);
  });

  test('the topics are published again, above the lost records', () => {
    const copy = new History();
    const publish = vi.spyOn(FakeRoutes.prototype, 'publishTopic');
    onTestFinished(() => publish.mockRestore());
    copy.recover();
    const floor = copy.now * 1_024;
    expect(publish.mock.calls).toMatchObject([[{ name: 'T' }, floor, floor]]);
  });

  test('in a log below level 8, tokens stay log indexes until the level is raised', () => {
    const log = new OldLog(FEATURE_LEVELS.v7);
    const { machine, replica } = log;
    log.elect(MISSED_TERMS + 1);
    expect(machine.tokens.of(machine.appliedIndex)).toBe(machine.appliedIndex);

    log.command({ type: 'featureLevelRaise', level: FEATURE_LEVELS.v8 });
    expect(machine.tokens.of(machine.appliedIndex)).toBe(replica.logTimeMs() * 1_024);
  });
});

test('after all volumes are put back, which looks like a restart, new tokens are above the lost ones', async () => {
  const [lost, copy] = [new History(), new History()];
  lost.elect(1);
  lost.write(300);
  const highest = Math.max(lost.join('a'), (await lost.pop()).checkpoint);
  copy.broker.replica.passTime(lost.now - copy.now);
  copy.elect(1);
  expect(copy.join('b')).toBeGreaterThan(highest);
  expect((await copy.pop()).checkpoint).toBeGreaterThan(highest);
});

test('elections leave the tokens of owners alone', () => {
  const group = new History();
  const token = group.join('a');
  for (let i = 0; i < 3; i++) group.elect(TERM_GAP - 1);
  expect(group.join('a')).toBe(token);
});
