import { describe, expect, test } from 'vitest';
import { ClientCore } from '../../../src/client/client-core.ts';
import type { Consumer } from '../../../src/client/consuming/consumer.ts';
import { consumerSettings } from '../../../src/client/consuming/consumer-settings.ts';
import { HandlerRunner } from '../../../src/client/consuming/delivery/handler-runner.ts';
import { LoopStep } from '../../../src/client/consuming/delivery/loops.ts';
import { ProcessQueue } from '../../../src/client/consuming/process-queue.ts';
import type { LedgerClient } from '../../../src/client/ledger-client.ts';
import { ReceivedBatch } from '../../../src/client/messages/message.ts';
import type { ConsumerOptions } from '../../../src/client/options.ts';
import type { Producer } from '../../../src/client/producing/producer.ts';
import { TransactionChecker } from '../../../src/client/transactions/transaction-checker.ts';
import type { LedgerError } from '../../../src/protocol/errors.ts';
import type { Assignment } from '../../../src/protocol/operations/groups.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { makeBatch } from '../../tools/support/fake-broker.ts';
import { ManualClock } from '../../tools/support/manual-clock.ts';
import { ScriptedGroup } from '../../tools/support/scripted-broker.ts';

function assignment(epoch: number, committedOffset: number, revoking = false, own = 1): Assignment {
  const queue = { topic: 't', queueId: 0 };
  return {
    group: 'cg',
    member: '',
    epoch,
    queues: [{ ...queue, committedOffset, epoch: own }],
    revoking: revoking ? [queue] : [],
  };
}
const AT = { topic: 't', brokerName: 'g', queueId: 0 };
const numbered = (count: number, from = 0): string[] => Array.from({ length: count }, (_, i) => `m${from + i}`);

interface Setup {
  readonly group: ScriptedGroup;
  readonly client: LedgerClient;
  readonly producer: Producer;
  produce(bodies: readonly string[]): Promise<void>;
  consumer(options: Partial<ConsumerOptions>): Promise<Consumer>;
}
async function setup(first: Assignment | null = null): Promise<Setup> {
  const group = new ScriptedGroup();
  group.assignment = first;
  const io = { clock: group.clock, net: group.net, random: { u32: () => 7, unit: () => 0.5, fill: () => {} } };
  const client = group.client({ io });
  const producer = client.producer({ deliveryTimeoutMs: 5_000 });
  const produce = async (bodies: readonly string[]): Promise<void> => {
    for (const body of bodies) void producer.send({ topic: 't', body, queue: AT });
    await group.clock.run(50);
  };
  const consumer = async (options: Partial<ConsumerOptions>): Promise<Consumer> => {
    const made = client.consumer({ group: 'cg', topics: ['t'], consumeFromWhere: 'first', ...options });
    const started = made.start();
    await group.clock.run(100);
    await started;
    return made;
  };
  return { group, client, producer, produce, consumer };
}

describe('consumer', () => {
  test('a pull that was on its way when buffered messages were given back skips none of them', async () => {
    const { group, produce, consumer } = await setup(assignment(1, 0));
    const seen: string[] = [];
    const done: (() => void)[] = [];
    const handler = (message: { text(): string }): Promise<void> => {
      seen.push(message.text());
      return new Promise((resolve) => done.push(resolve));
    };
    await consumer({ handler, concurrency: 1 });
    await produce(numbered(5));
    group.refuseCommits = 'FENCED';
    done[0]?.();
    await group.clock.run(500);
    group.refuseCommits = null;
    await produce(['m5']);
    for (let i = 1; i < 6; i++) {
      done[i]?.();
      await group.clock.run(2_000);
    }
    expect(seen).toEqual(numbered(6));
    expect(group.committed.get(0)).toBe(6);
  });

  test.each([0, 1, 50, 15_000])(
    'long polls that a broker cannot hold are no storm, nor are pulls that ask for no wait (pullWaitMs %s)',
    async (pullWaitMs) => {
      const { group, produce, consumer } = await setup(assignment(1, 0));
      group.holdsPulls = false;
      const seen: string[] = [];
      await consumer({ pullWaitMs, handler: (message) => void seen.push(message.text()) });
      await group.clock.run(10_000);
      expect(group.requests.filter(({ op }) => op === Op.pull).length).toBeLessThan(50);
      await produce(numbered(3));
      await group.clock.run(1_000);
      expect(seen).toEqual(numbered(3));
    },
  );

  test('a queue given back whose start nobody could say takes no offset with it', async () => {
    const { group, consumer } = await setup(assignment(1, -1));
    group.assignment = assignment(1, -1, true);
    group.refuseRanges = 'NO_PERMISSION';
    await consumer({ handler: () => {}, releaseTimeoutMs: 2_000 });
    await group.clock.run(2_500);
    const releases = group.requests.filter(({ op }) => op === Op.groupRelease).map(({ body }) => body);
    expect(releases).toMatchObject([{ queues: [{ offset: -1 }] }]);
  });

  // A consumer must not wait for an offset above the end: it would skip every new message up to there.
  test.each(['clustering', 'broadcasting'] as const)(
    '%s: after a recovery that lost the end of a queue what is sent anew comes',
    async (messageModel) => {
      const { group, produce, consumer } = await setup(assignment(1, 0));
      const seen: string[] = [];
      await consumer({ messageModel, handler: (message) => void seen.push(message.text()) });
      for (const body of numbered(5)) await produce([body]);
      await group.clock.run(6_000);
      group.assignment = assignment(1, 3);
      group.loseFrom(3);
      await group.clock.run(1_000);
      await produce(['n3']);
      await group.clock.run(3_000);
      await produce(['n4']);
      await group.clock.run(3_000);
      expect(seen).toEqual([...numbered(5), 'n3', 'n4']);
    },
  );

  test('a member begins again at its commit once for each recovery, and not for another new epoch', async () => {
    const { group, produce, consumer } = await setup(assignment(1, 0));
    let runs = 0;
    await consumer({ commitIntervalMs: 60_000, handler: () => void runs++ });
    await produce(['m0']);
    for (const epoch of [100, 100, 101]) {
      group.assign({ ...assignment(epoch, 0, false, epoch), epochFloor: 100 });
      await group.clock.run(1_000);
      expect(runs).toBe(2);
    }
  });

  test('an offset that a member keeps itself, above the end after such a recovery, skips nothing', async () => {
    const { produce, consumer } = await setup(assignment(1, -1));
    await produce(['m0']);
    const seen: string[] = [];
    const offsetStore = { load: async () => [5], save: async () => {} };
    await consumer({
      messageModel: 'broadcasting',
      instanceName: 'one',
      offsetStore,
      handler: (message) => void seen.push(message.text()),
    });
    await produce(['n1']);
    expect(seen).toEqual(['n1']);
  });

  test('a message that failed while its queue was to go is tried again when the queue stays', async () => {
    const { group, produce, consumer } = await setup(assignment(1, 0));
    const attempts: number[] = [];
    let end = (): void => {};
    await consumer({
      handler: ({ offset }, { reconsumeTimes }) => {
        // The running handler keeps the queue at this member.
        if (offset === 1) return new Promise<void>((resolve) => (end = resolve));
        attempts.push(reconsumeTimes);
        if (reconsumeTimes === 0) throw new Error('once');
        return undefined;
      },
      reconsumeBackoffBaseMs: 500,
    });
    await produce(['m0', 'm1']);
    group.assign(assignment(2, 0, true));
    await group.clock.run(2_000);
    expect(attempts).toEqual([0]);
    group.assign(assignment(3, 0));
    await group.clock.run(2_000);
    expect(attempts).toEqual([0, 1]);
    end();
    await group.clock.run(500);
    expect(group.committed.get(0)).toBe(2);
  });

  test('an assignment that crosses a release does not deliver again what is done', async () => {
    const { group, produce, consumer } = await setup(assignment(1, 0));
    const seen: string[] = [];
    await consumer({ handler: (message) => void seen.push(message.text()), commitIntervalMs: 60_000 });
    await produce(numbered(5));
    group.swallowReleases = true;
    group.assign(assignment(2, 0, true));
    await group.clock.run(50);
    group.assign(assignment(3, 0));
    await group.clock.run(1_000);
    expect(seen).toEqual(numbered(5));
    group.assign(assignment(4, 5, false, 4));
    await produce(['m5']);
    await group.clock.run(1_000);
    expect(seen).toEqual(numbered(6));
  });

  test('a queue that is revoked again after it had stayed has its whole time for the handlers again', async () => {
    const { group, produce, consumer } = await setup(assignment(1, 0));
    const done: (() => void)[] = [];
    const handler = () => new Promise<void>((resolve) => done.push(resolve));
    await consumer({ handler, concurrency: 2, releaseTimeoutMs: 5_000 });
    await produce(['m0', 'm1', 'm2', 'm3']);
    const releases = (): number => group.requests.filter(({ op }) => op === Op.groupRelease).length;
    group.assign(assignment(2, 0, true));
    await group.clock.run(500);
    group.assign(assignment(3, 0));
    await group.clock.run(500);
    // One handler is always running, so the queue is never seen idle.
    done[0]?.();
    await group.clock.run(3_500);
    group.assign(assignment(4, 0, true));
    await group.clock.run(2_000);
    expect(releases()).toBe(0);
    await group.clock.run(4_000);
    expect(releases()).toBe(1);
  });

  test('an onError that throws ends neither the retry nor the consumer', async () => {
    const { group, produce, consumer } = await setup(assignment(1, 0));
    const thrown: unknown[] = [];
    const defer = group.clock.defer.bind(group.clock);
    group.clock.defer = (callback) =>
      defer(() => {
        try {
          callback();
        } catch (error) {
          thrown.push(error);
        }
      });
    let calls = 0;
    const onError = (): void => {
      throw new Error('bad listener');
    };
    await consumer({
      onError,
      handler: () => {
        calls += 1;
        if (calls === 1) throw new Error('once');
      },
    });
    await produce(['m0']);
    await group.clock.run(3_000);
    expect(calls).toBe(2);
    expect(group.committed.get(0)).toBe(1);
    // It hears of the handler's error, and that the broker refuses to take the message back.
    expect(thrown).toMatchObject([{ message: 'bad listener' }, { message: 'bad listener' }]);
  });

  test('a short session has heartbeats to match; one that cannot live is refused', () => {
    const given = { group: 'cg', topics: ['t'] };
    expect(consumerSettings(given).heartbeatIntervalMs).toBe(3_000);
    expect(
      consumerSettings({ ...given, sessionTimeoutMs: 120_000, heartbeatIntervalMs: 30_000 }).heartbeatIntervalMs,
    ).toBe(30_000);
    expect(consumerSettings({ ...given, sessionTimeoutMs: 1_500 }).heartbeatIntervalMs).toBe(500);
    expect(() => consumerSettings({ ...given, sessionTimeoutMs: 2_000, heartbeatIntervalMs: 3_000 })).toThrow(
      'BAD_REQUEST',
    );
  });

  test('start() that found no broker can be called again', async () => {
    const group = new ScriptedGroup();
    group.assignment = assignment(1, 0);
    for (const id of [1, 2, 3]) group.kill(id);
    const consumer = group.client().consumer({ group: 'cg', topics: ['t'], handler: () => {} });
    const first = consumer.start().catch((error: LedgerError) => error.code);
    await group.clock.run(30_000);
    expect(await first).toBe('NO_ROUTE');
    for (const endpoint of group.endpoints) group.listen(endpoint);
    const second = consumer.start();
    await group.clock.run(10_000);
    await second;
    expect(consumer.assignment).toHaveLength(1);
  });

  test('two clients with one client id are two members', () => {
    const group = new ScriptedGroup();
    const other = new ScriptedGroup();
    other.client().consumer({ group: 'cg', topics: ['t'] });
    const io = { clock: group.clock, net: group.net, random: { u32: () => 7, unit: () => 0.5, fill: () => {} } };
    const a = group.client().consumer({ group: 'cg', topics: ['t'] });
    const b = group.client({ io }).consumer({ group: 'cg', topics: ['t'] });
    expect(a.member).not.toBe(b.member);
  });

  test('a loop over buffered messages lets sockets and heartbeats come in between', () => {
    const clock = new ManualClock();
    const settings = consumerSettings({ group: 'cg', topics: ['t'] });
    const runner = new HandlerRunner(
      { clock } as never,
      settings,
      { finished: () => {} },
      { sendBack: null, onAttemptsExhausted: null },
    );
    const queue = new ProcessQueue(AT, null, 1, 0);
    queue.add(new ReceivedBatch(makeBatch({ count: 600 }), AT, 0, 1));
    runner.offer(queue);
    let taken = 0;
    while (!(runner.loops.next(new LoopStep(runner.loops)) instanceof Promise)) taken += 1;
    expect(taken).toBe(256);
  });

  // 256 calls of 40 ms in one turn take 10 s. The session expires meanwhile, and the same messages are delivered again
  // forever.
  test('handlers and loops that keep the event loop busy let sockets and heartbeats come in between', () => {
    const turnOf = (work: 'handler' | 'loop'): number => {
      const clock = new ManualClock();
      let nowMs = clock.monotonicMs();
      clock.monotonicMs = () => nowMs;
      const deferred: (() => void)[] = [];
      clock.defer = (callback) => void deferred.push(callback);
      let calls = 0;
      const busy = (): void => {
        calls += 1;
        nowMs += 40;
      };
      const settings = consumerSettings({
        group: 'cg',
        topics: ['t'],
        ...(work === 'handler' ? { handler: busy } : {}),
      });
      const runner = new HandlerRunner(
        { clock } as never,
        settings,
        { finished: () => {} },
        { sendBack: null, onAttemptsExhausted: null },
      );
      const queue = new ProcessQueue(AT, null, 1, 0);
      queue.add(new ReceivedBatch(makeBatch({ count: 600 }), AT, 0, 1));
      runner.offer(queue);
      deferred.shift()?.();
      if (work === 'loop') while (!(runner.loops.next(new LoopStep(runner.loops)) instanceof Promise)) busy();
      // Another turn is scheduled for the remaining messages.
      expect(deferred.length).toBeGreaterThan(0);
      return calls;
    };
    expect(turnOf('handler')).toBe(2);
    expect(turnOf('loop')).toBe(2);
  });
});

describe('producer', () => {
  test('a callback that throws keeps no other answer of its frame from being delivered', async () => {
    const { group, producer, produce } = await setup();
    await produce(['warm']);
    const thrown: unknown[] = [];
    const defer = group.clock.defer.bind(group.clock);
    group.clock.defer = (callback) =>
      defer(() => {
        try {
          callback();
        } catch (error) {
          thrown.push(error);
        }
      });
    const told: string[] = [];
    producer.send({ topic: 't', body: 'a', queue: AT }, () => {
      throw new Error('bad callback');
    });
    producer.send({ topic: 't', body: 'b', queue: AT }, (error) => told.push(error === null ? 'stored' : error.code));
    await group.clock.run(100);
    expect(told).toEqual(['stored']);
    expect(thrown).toMatchObject([{ message: 'bad callback' }]);
  });

  test('close() does not wait for ever for one-way messages that find no leader', async () => {
    const { group, producer, produce } = await setup();
    await produce(['warm']);
    for (const id of [1, 2, 3]) group.kill(id);
    await group.clock.run(100);
    producer.sendOneWay({ topic: 't', body: 'lost' });
    let closed = false;
    void producer.close().then(() => {
      closed = true;
    });
    await group.clock.run(6_000);
    expect(closed).toBe(true);
  });

  test('close() called twice waits twice, of the client too', async () => {
    const { group, client, producer, produce } = await setup();
    await produce(['warm']);
    group.script = () => 'swallow';
    const sent = producer.send({ topic: 't', body: 'x', queue: AT }).catch((error: LedgerError) => error.code);
    void producer.close();
    void client.close();
    const closed: string[] = [];
    void producer.close().then(() => closed.push('producer'));
    void client.close().then(() => closed.push('client'));
    await group.clock.run(1_000);
    expect(closed).toEqual([]);
    await group.clock.run(6_000);
    expect(closed).toEqual(['producer', 'client']);
    expect(await sent).toBe('OUTCOME_UNKNOWN');
  });

  test('a send that waits behind one that is refused as it gets capacity settles before the client is closed', async () => {
    const group = new ScriptedGroup();
    const client = group.client();
    const producer = client.producer({
      maxBufferedMessages: 1,
      messageQueueSelector: (queues, _message, arg) => {
        if (arg === 'bad') throw new Error('no queue');
        return queues[0] as never;
      },
    });
    const settled = new Map<string, string>();
    const send = (which: string): void => {
      const sent = producer.send({ topic: 't', body: 'x' }, which as unknown);
      void sent.then(
        () => settled.set(which, 'sent'),
        (error: LedgerError) => settled.set(which, error.code),
      );
    };
    send('warm');
    await group.clock.run(100);
    for (const which of ['good', 'bad', 'better']) send(which);
    const closed = client.close();
    await group.clock.run(60_000);
    await closed;
    expect(Object.fromEntries(settled)).toEqual({ warm: 'sent', good: 'sent', bad: 'BAD_REQUEST', better: 'sent' });
  });

  test('close() does not wait for ever for a lookup of a transaction that never ends', async () => {
    const clock = new ManualClock();
    const raw = makeBatch();
    const askLeader = async () => ({ body: { topic: 't', queueId: 0, storedMs: 1 }, raw });
    const core = { io: { clock }, askLeader, within: ClientCore.prototype.within } as unknown as ClientCore;
    let asked = 0;
    const check = (): Promise<never> => {
      asked++;
      return new Promise(() => {});
    };
    const checker = new TransactionChecker(core, {
      group: 'g',
      check,
      concurrency: 1,
      timeoutMs: 10_000,
      endTimeoutMs: 3_000,
      onError: () => {},
    });
    checker.pushed('g', { transaction: 1, messageId: '0'.repeat(32), check: 1 } as never);
    await clock.run(10);
    const closed = checker.close();
    await clock.run(5_000);
    await closed;
    expect(asked).toBe(1);
  });

  test('many sends that wait for capacity and are refused when they get it do not overflow the stack', async () => {
    const group = new ScriptedGroup();
    const producer = group.client().producer({
      maxBufferedMessages: 1,
      messageQueueSelector: (queues, _message, arg) => {
        if (arg === 'bad') throw new Error('no queue');
        return queues[0] as never;
      },
    });
    const first = producer.send({ topic: 't', body: 'warm', orderingKey: 'k' });
    const codes: string[] = [];
    const waiting = Array.from({ length: 20_000 }, () =>
      producer.send({ topic: 't', body: 'x' }, 'bad' as unknown).catch((error: LedgerError) => codes.push(error.code)),
    );
    await group.clock.run(100);
    await first;
    await Promise.all(waiting);
    expect(new Set(codes)).toEqual(new Set(['BAD_REQUEST']));
    expect(producer.bufferedBytes).toBe(0);
  });
});
