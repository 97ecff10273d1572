import { queryObjects } from 'node:v8';
import { expect, test } from 'vitest';
import type { ClientCore } from '../../../src/client/client-core.ts';
import { messageFilter } from '../../../src/client/consuming/message-filter.ts';
import { PopConsumer } from '../../../src/client/pop/pop-consumer.ts';
import { PopSource } from '../../../src/client/pop/pop-source.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { Op, type Requests } from '../../../src/protocol/operations.ts';
import { encodeBatch } from '../../../src/protocol/record-batch-encoder.ts';
import { makeBatch } from '../../tools/support/fake-broker.ts';
import { ManualClock } from '../../tools/support/manual-clock.ts';
import { popGroups } from '../../tools/support/pop-groups.ts';
import { ScriptedGroup } from '../../tools/support/scripted-broker.ts';

test('a message that cannot be decoded keeps nobody from those that were popped with it', async () => {
  const sound = { body: Uint8Array.of(1), bornTimeMs: 1, tag: 'a' };
  const broken = { body: Uint8Array.of(2), bornTimeMs: 1, properties: Uint8Array.of(4, 0, 0, 1) };
  const header = { producerId: 0, producerEpoch: 0, firstSequence: 0, idHigh: new Uint8Array(8), idLow: 0 };
  const { bytes } = encodeBatch([sound, broken, { ...sound, tag: 'b' }], header);
  const acked: object[] = [];
  const askLeader = async (_brokerName: string, op: number, request: { ranges: object[] }) => {
    if (op === Op.popAckRanges) {
      acked.push(...request.ranges);
      return { body: { expired: [] } };
    }
    const batches = [{ baseOffset: 0, logTimeMs: 1, position: 0, sizeBytes: bytes.length, reference: null }];
    return {
      body: { queueId: 0, checkpoint: 7, baseOffset: 0, count: 3, acked: [], attempts: 0, batches },
      raw: bytes,
    };
  };
  const request = {
    group: 'g',
    topic: 't',
    queueId: -1,
    maxBytes: 1_000,
    invisibleMs: 1_000,
    waitMs: 0,
    tagHashes: [],
  };
  const source = new PopSource(
    { askLeader, io: { clock: new ManualClock() } } as unknown as ClientCore,
    'a',
    { ...request, from: 'first', ordered: false, maxAttempts: 16 },
    messageFilter('a', undefined),
    () => expect.unreachable(),
  );
  const popped = await source.pop(32);
  await source.receipts.acks.settled();
  expect(popped?.map(({ message }) => [message.offset, message.decodable])).toEqual([
    [0, true],
    [1, false],
  ]);
  expect(acked).toEqual([{ queueId: 0, checkpoint: 7, offset: 2, count: 1, isSkipped: true }]);
});

test('a message of a small answer does not keep the pool of Node alive, into which it was read', async () => {
  const batch = makeBatch({ count: 1, bodyBytes: 500 });
  const raw = new Uint8Array(Buffer.poolSize).subarray(0, batch.length);
  raw.set(batch);
  const batches = [{ baseOffset: 0, logTimeMs: 1, position: 0, sizeBytes: raw.length, reference: null }];
  const body = { queueId: 0, checkpoint: 7, baseOffset: 0, count: 1, acked: [], attempts: 0, batches };
  const core = { askLeader: async () => ({ body, raw }), io: { clock: new ManualClock() } } as unknown as ClientCore;
  const bounds = { maxBytes: 1_000, invisibleMs: 1_000, waitMs: 0, maxAttempts: 16 };
  const request = { group: 'g', topic: 't', queueId: -1, from: 'first', ordered: false, tagHashes: [] } as const;
  const source = new PopSource(core, 'a', { ...request, ...bounds }, null, () => expect.unreachable());

  const popped = await source.pop(1);
  expect(popped?.map(({ message }) => message.bodyView.buffer.byteLength)).toEqual([batch.length]);
});

// After a timeout the next pop must ask for less. Otherwise pops hide messages that never arrive, until all are dead
// letters.
test('a pop whose answer a slow line did not bring in time is followed by smaller ones', async () => {
  const clock = new ManualClock();
  const raw = makeBatch({ count: 1, bodyBytes: 100_000 });
  const asked: number[] = [];
  const askLeader = async (_brokerName: string, _op: number, { maxBytes }: { maxBytes: number }, timeoutMs: number) => {
    asked.push(maxBytes);
    const tookMs = maxBytes / 500;
    await new Promise<void>((resolve) => clock.setTimer(Math.min(tookMs, timeoutMs), resolve));
    if (tookMs > timeoutMs) throw new LedgerError('DEADLINE_EXCEEDED');
    const batches = [{ baseOffset: 0, logTimeMs: 1, position: 0, sizeBytes: raw.length, reference: null }];
    return { body: { queueId: 0, checkpoint: 7, baseOffset: 0, count: 1, acked: [], attempts: 0, batches }, raw };
  };
  const core = { askLeader, io: { clock } } as unknown as ClientCore;
  const request = {
    group: 'g',
    topic: 't',
    queueId: -1,
    maxBytes: 4_000_001,
    invisibleMs: 1_000,
    waitMs: 0,
    tagHashes: [],
  };
  const source = new PopSource(core, 'a', { ...request, from: 'first', ordered: false, maxAttempts: 16 }, null, () =>
    expect.unreachable(),
  );
  const outcomes: string[] = [];
  for (let pop = 0; pop < 6; pop++) {
    source.pop(32).then(
      () => outcomes.push('in time'),
      ({ code }: LedgerError) => outcomes.push(code),
    );
    await clock.run(10_000);
  }
  expect(asked).toEqual([4_000_001, 2_000_000, 1_000_000, 1_000_000, 1_000_000, 1_000_000]);
  expect(outcomes).toEqual(['DEADLINE_EXCEEDED', 'DEADLINE_EXCEEDED', 'in time', 'in time', 'in time', 'in time']);
});

test('no more handlers at once than concurrency, from however many broker groups', async () => {
  const { clock, core } = popGroups(['a', 'b', 'c']);
  let running = 0;
  let most = 0;
  let handled = 0;
  const handler = async (): Promise<void> => {
    most = Math.max(most, ++running);
    await new Promise<void>((resolve) => clock.setTimer(10, resolve));
    running--;
    handled++;
  };
  const consumer = new PopConsumer(core, { group: 'g', topic: 't', concurrency: 4, handler });
  await consumer.start();
  await clock.run(200);
  expect(most).toBe(4);
  expect(handled).toBeGreaterThan(40);
  const closed = consumer.close();
  await clock.run(50);
  await closed;
  expect(running).toBe(0);
});

test('a handler that never ends keeps close() for releaseTimeoutMs, and its message is then given back', async () => {
  const { asked, clock, core, requests } = popGroups(['a', 'b']);
  const consumer = new PopConsumer(core, {
    group: 'g',
    topic: 't',
    concurrency: 1,
    invisibleMs: 10_000,
    handler: () => new Promise(() => {}),
    releaseTimeoutMs: 5_000,
  });
  await consumer.start();
  await clock.run(1_000);
  let closed = false;
  void consumer.close().then(() => {
    closed = true;
  });
  await clock.run(100);
  // The message of the second broker group finds no free handler.
  expect(asked.splice(0)).toContain(Op.popChange);
  await clock.run(4_800);
  expect(closed).toBe(false);
  await clock.run(200);
  expect(closed).toBe(true);
  expect(requests.at(-1)).toMatchObject({ jobs: [{ as: 'returned', invisibleMs: 0 }] });
  asked.length = 0;
  await clock.run(60_000);
  expect(asked).toEqual([]);
});

// The consumer group is new to a broker group that is added. It must not begin at the end that its first pop finds
// there.
test('what a broker group has that the topic came to meanwhile was sent to the group, too', async () => {
  const brokerNames = ['a'];
  const { clock, core, listeners } = popGroups(brokerNames, () => false);
  const begins: string[] = [];
  const { askLeader } = core;
  core.askLeader = ((brokerName: string, op: number, request: { from: string }, timeoutMs: number) => {
    if (op === Op.pop) begins.push(`${brokerName} ${request.from}`);
    return askLeader.call(core, brokerName, op as typeof Op.pop, request as never, timeoutMs);
  }) as typeof askLeader;
  const consumer = new PopConsumer(core, { group: 'g', topic: 't', consumeFromWhere: 'last', handler: () => {} });
  await consumer.start();
  await clock.run(1_000);
  brokerNames.push('b');
  for (const listener of listeners) listener();
  await clock.run(1_000);
  expect(begins).toEqual(['a last', 'b first']);
});

// Messages sent between the topic's re-creation and the next pop must not be skipped.
test.each(['is answered', 'hears of the deletion'])(
  'a topic that is made again after a pop that %s is popped from its first message on',
  async (how) => {
    const { clock, core } = popGroups(['a'], () => {
      if (how !== 'is answered') throw new LedgerError('TOPIC_NOT_FOUND', 't');
      return false;
    });
    const begins: string[] = [];
    const { askLeader } = core;
    core.askLeader = ((brokerName: string, op: typeof Op.pop, request: Requests[typeof Op.pop], timeoutMs: number) => {
      begins.push(request.from);
      return askLeader.call(core, brokerName, op, request, timeoutMs);
    }) as typeof askLeader;
    const options = { group: 'g', topic: 't', consumeFromWhere: 'last', waitMs: 1_000, handler: () => {} } as const;
    await new PopConsumer(core, options).start();
    await clock.run(3_000);
    expect(begins.slice(0, 3)).toEqual(['last', 'first', 'first']);
  },
);

// Otherwise the message waits for the busy handler, and stays invisible for as long as that one hangs.
test('a message that comes after close() is given back, whatever a handler does', async () => {
  const hasSome = (brokerName: string, nowMs: number): boolean => brokerName === 'a' || nowMs > 10_000;
  const { asked, clock, core } = popGroups(['a', 'b'], hasSome, { endsPops: false });
  const consumer = new PopConsumer(core, {
    group: 'g',
    topic: 't',
    concurrency: 1,
    handler: () => new Promise(() => {}),
    releaseTimeoutMs: 5_000,
  });
  await consumer.start();
  await clock.run(1_000);
  const closed = consumer.close();
  await clock.run(7_000);
  await closed;
  asked.length = 0;
  await clock.run(120_000);
  expect(asked).toEqual([Op.popChange]);
});

// Otherwise the broker rejects each pop or each retry, and an application without onError does not notice.
test.each([
  { waitMs: 0.5 },
  { maxBytes: 0 },
  { retryBackoffBaseMs: -1 },
  { retryBackoffCapMs: 41 * 24 * 3_600_000 },
  { releaseTimeoutMs: 2 ** 31 },
])('options that no broker or clock would take are refused at once: %o', (options) => {
  const { core } = popGroups(['a']);
  expect(() => new PopConsumer(core, { group: 'g', topic: 't', ...options })).toThrow('BAD_REQUEST');
});

test('a pop consumer that is closed while it starts listens to nothing any more, and does not say that it began', async () => {
  const { listeners, core } = popGroups(['a']);
  const consumer = new PopConsumer(core, { group: 'g', topic: 't', handler: () => {} });
  const started = consumer.start();
  await consumer.close();
  await expect(started).rejects.toMatchObject({ code: 'CLOSED' });
  await expect(consumer.start()).rejects.toMatchObject({ code: 'CLOSED' });
  expect(listeners.size).toBe(0);
});

test.each(['a', 'b', 'c'])('pop() waits at all broker groups: what comes to %s is there soon', async (brokerName) => {
  const { clock, core } = popGroups(['a', 'b', 'c'], (name, nowMs) => name === brokerName && nowMs >= 5_000);
  const popped = new PopConsumer(core, { group: 'g', topic: 't' }).pop(1, 15_000);
  const answeredMs = popped.then(() => clock.monotonicMs());
  await clock.run(20_000);
  expect((await popped).map(({ message }) => message.brokerName)).toEqual([brokerName]);
  expect(await answeredMs).toBeLessThan(6_100);
});

test.each([
  ['when its time is over', true, 3_000, 8],
  ['no earlier where no broker holds it, and is no storm', false, 3_000, 30],
])('pop() without a message ends %s', async (_when, holds, tookMs, mostAsked) => {
  const { clock, core, asked } = popGroups(['a', 'b'], () => false, { holdsPops: holds });
  const beganMs = clock.monotonicMs();
  const popped = new PopConsumer(core, { group: 'g', topic: 't' }).pop(1, 3_000);
  const endedMs = popped.then(() => clock.monotonicMs());
  await clock.run(10_000);
  expect(await popped).toEqual([]);
  expect((await endedMs) - beganMs).toBeGreaterThanOrEqual(tookMs);
  expect((await endedMs) - beganMs).toBeLessThan(tookMs + 50);
  expect(asked.length).toBeLessThanOrEqual(mostAsked);
});

// A response without a matching message must not end the wait.
test.each([['a'], ['a', 'b']])(
  'pop() passes over what its filter does not want, and waits on (%s, %s)',
  async (...brokerNames) => {
    const tags = ['x', 'x', 'x', 'wanted'];
    const { clock, core } = popGroups(brokerNames, (brokerName, nowMs) => brokerName === 'a' && nowMs >= 1_000, {
      tags,
    });
    const consumer = new PopConsumer(core, { group: 'g', topic: 't', filter: 'wanted' });
    const beganMs = clock.monotonicMs();
    const popped = consumer.pop(10, 3_000);
    const tookMs = popped.then(() => clock.monotonicMs() - beganMs);
    await clock.run(10_000);
    expect((await popped).length).toBe(10);
    expect(await tookMs).toBeLessThan(1_600);
  },
);

test('sql: goes with each pop, and is tested here as well for brokers that do not know it', async () => {
  const { clock, core, requests } = popGroups(['a'], () => true, { tags: ['x', 'wanted'] });
  const consumer = new PopConsumer(core, { group: 'g', topic: 't', sql: "TAGS = 'wanted'" });
  const popped = consumer.pop(2, 1_000);
  await clock.run(2_000);
  expect((await popped).map(({ message }) => message.tag)).toEqual(['wanted', 'wanted']);
  expect(requests[0]?.filter).toBe("TAGS = 'wanted'");
  expect(() => new PopConsumer(core, { group: 'g', topic: 't', sql: 'amount >' })).toThrow('BAD_FILTER');
});

// Otherwise the consumer asks as fast as the connection allows, for as long as there are no messages.
test.each([
  ['asks without waiting', 0, true],
  ['asks a broker that holds no more pops', 15_000, false],
])('a consumer that %s is no storm', async (_how, waitMs, holdsPops) => {
  const { clock, core, asked } = popGroups(['a'], (_name, nowMs) => nowMs >= 60_000, { holdsPops });
  let handledMs = 0;
  const handler = (): void => {
    handledMs ||= clock.monotonicMs();
  };
  await new PopConsumer(core, { group: 'g', topic: 't', waitMs, handler }).start();
  await clock.run(50_000);
  expect(asked.length).toBeLessThan(200);
  await clock.run(12_000);
  expect(handledMs).toBeGreaterThan(0);
  expect(handledMs).toBeLessThan(61_100);
});

test.each([
  ['a handler', { handler: () => expect.unreachable() }],
  ['pop()', {}],
])('what is being served while a consumer with %s closes is given back before close() ends', async (_whom, options) => {
  const { clock, core, asked } = popGroups(['a']);
  const changes = changesOf(core);
  const consumer = new PopConsumer(core, { group: 'g', topic: 't', maxMessages: 3, ...options });
  const popped = 'handler' in options ? consumer.start() : consumer.pop();
  await clock.run(0);
  expect(asked).toEqual([Op.pop]);
  const closed = consumer.close().then(() => [[...new Set(asked)], changes.length]);
  await clock.run(10);
  expect(await closed).toEqual([[Op.pop, Op.popEnd, Op.popChange], 3]);
  expect((await popped) ?? []).toEqual([]);
});

test('pop() asks for nothing more once its consumer is closed', async () => {
  const { clock, core, asked } = popGroups(['a', 'b'], () => false);
  const consumer = new PopConsumer(core, { group: 'g', topic: 't' });
  const popped = consumer.pop(1, 15_000);
  await clock.run(1_500);
  const closed = consumer.close();
  await clock.run(1_500);
  await closed;
  const { length } = asked;
  await clock.run(15_000);
  expect(asked.length).toBe(length);
  expect(await popped).toEqual([]);
});

// Messages that arrive within waitMs after close() must stay available to other consumers and must not lose an attempt.
test.each([
  [true, 20],
  [false, 210],
])(
  'close() ends the pops that a broker holds, and does not wait for one that refuses (it ends them: %s)',
  async (endsPops, withinMs) => {
    const { clock, core } = popGroups(['a', 'b'], () => false, { endsPops });
    const consumer = new PopConsumer(core, { group: 'g', topic: 't', handler: () => {} });
    await consumer.start();
    await clock.run(1_000);
    let closed = false;
    void consumer.close().then(() => {
      closed = true;
    });
    await clock.run(withinMs);
    expect(closed).toBe(true);
  },
);

// Messages delivered to an abandoned pop would be hidden from all consumers and would lose an attempt.
test('a pop that is asked again at another leader is parked there for as long as its consumer still waits, and no longer', async () => {
  const group = new ScriptedGroup();
  const client = group.client();
  const consumer = client.popConsumer({ group: 'g', topic: 't', waitMs: 15_000 });
  let endedMs = 0;
  void consumer.pop().catch(() => {
    endedMs = group.clock.monotonicMs();
  });
  await group.clock.run(10_000);
  group.elect(2);
  group.net.reset(group.endpoints[0] as string);
  await group.clock.run(20_000);
  const pops = group.requests
    .filter(({ op }) => op === Op.pop)
    .map(({ atMs, body }) => ({ atMs, ...(body as Requests[typeof Op.pop]) }));
  // The last one only asks for the messages of a lost answer.
  expect(pops.map(({ waitMs }) => waitMs > 0)).toEqual([true, true, false]);
  expect(pops.map(({ atMs, waitMs }) => atMs + waitMs)[1]).toBeLessThan(endedMs);
  await client.close();
});

// Otherwise the error costs the handler's slot, and its broker group is never popped again.
test('an onError that throws ends neither the handlers nor the pops', async () => {
  let failing = false;
  const { clock, core } = popGroups(['a'], () => {
    if (failing) throw new LedgerError('NO_ROUTE', 'a');
    return true;
  });
  const thrown = new Set<string>();
  const defer = clock.defer.bind(clock);
  clock.defer = (callback) =>
    defer(() => {
      try {
        callback();
      } catch (error) {
        thrown.add((error as Error).message);
      }
    });
  let calls = 0;
  const handler = async (): Promise<void> => {
    calls++;
    await new Promise<void>((resolve) => clock.setTimer(10, resolve));
    throw new Error('handler');
  };
  const onError = (error: unknown): void => {
    throw new Error(`onError of ${(error as Error).message}`);
  };
  await new PopConsumer(core, { group: 'g', topic: 't', concurrency: 1, handler, onError }).start();
  await clock.run(1_000);
  expect(calls).toBeGreaterThan(10);
  failing = true;
  await clock.run(1_000);
  failing = false;
  calls = 0;
  await clock.run(10_000);
  expect(calls).toBeGreaterThan(10);
  expect(thrown).toEqual(new Set(['onError of handler', 'onError of NO_ROUTE: a']));
});

// Otherwise the broker group is asked, and onError called, until the consumer closes.
test('a broker group that the topic has left is popped no more, until it is back', async () => {
  const placed = ['a', 'b'];
  let removed = false;
  const { clock, core, listeners } = popGroups(placed, (brokerName) => {
    if (brokerName === 'b' && removed) throw new LedgerError('NO_ROUTE', 'b');
    return brokerName === 'b';
  });
  const errors: unknown[] = [];
  let calls = 0;
  const handler = async (): Promise<void> => {
    calls++;
    await new Promise<void>((resolve) => clock.setTimer(100, resolve));
  };
  await new PopConsumer(core, { group: 'g', topic: 't', handler, onError: (error) => errors.push(error) }).start();
  const routeChanged = (): void => {
    for (const listener of listeners) listener();
  };
  await clock.run(1_000);
  placed.pop();
  removed = true;
  routeChanged();
  await clock.run(10_000);
  expect(errors.splice(0).length).toBeLessThanOrEqual(1);
  await clock.run(60_000);
  expect(errors).toEqual([]);
  removed = false;
  placed.push('b');
  calls = 0;
  routeChanged();
  await clock.run(1_000);
  expect(calls).toBeGreaterThan(10);
});

// Renewing the message without end would keep it from all other consumers.
test('a handler that never ends keeps its message from others for consumeTimeoutMs', async () => {
  const deliveries = [true];
  const { asked, clock, core } = popGroups(['a'], () => deliveries.pop() === true);
  const errors: LedgerError[] = [];
  let end = (): void => {};
  const handled: number[] = [];
  const consumer = new PopConsumer(core, {
    group: 'g',
    topic: 't',
    concurrency: 1,
    maxMessages: 1,
    invisibleMs: 10_000,
    consumeTimeoutMs: 60_000,
    handler: ({ message }) => {
      handled.push(message.offset);
      return new Promise((resolve) => (end = resolve));
    },
    onError: (error) => errors.push(error as LedgerError),
  });
  await consumer.start();
  await clock.run(59_000);
  expect(asked.filter((op) => op === Op.popRenew).length).toBeGreaterThan(5);
  expect(errors).toEqual([]);
  await clock.run(6_000);
  expect(errors).toMatchObject([{ code: 'DEADLINE_EXCEEDED' }]);
  asked.length = 0;
  await clock.run(600_000);
  expect(asked.filter((op) => op !== Op.pop)).toEqual([]);
  end();
  deliveries.push(true);
  await clock.run(100);
  expect(handled.length).toBe(2);
  expect(() => new PopConsumer(core, { group: 'g', topic: 't', consumeTimeoutMs: -1 })).toThrow('BAD_REQUEST');
});

/** How messages were given back: offset, and whether it was an attempt. */
function changesOf(core: ClientCore): [number, boolean | undefined][] {
  const changes: [number, boolean | undefined][] = [];
  const { askLeader } = core;
  core.askLeader = ((
    brokerName: string,
    op: typeof Op.popChange | typeof Op.popRelease,
    request: Requests[typeof Op.popChange] & Requests[typeof Op.popRelease],
    timeoutMs: number,
  ) => {
    if (op === Op.popChange)
      for (let at = 0; at < (request.count ?? 1); at++) changes.push([request.offset + at, request.begun]);
    if (op === Op.popRelease) for (const { offset, as } of request.jobs) changes.push([offset, as === 'failed']);
    return askLeader.call(core, brokerName, op, request, timeoutMs);
  }) as typeof askLeader;
  return changes;
}

// Messages that wait behind another one must not lose an attempt when that one fails or when their consumer restarts.
test.each([
  ['fails', () => Promise.reject(new Error('no')), [true, false, false]],
  ['takes longer than consumeTimeoutMs', () => new Promise<void>(() => {}), [true, false, false]],
])('in order: what waits behind a message that %s has no attempt', async (_how, handler, begun) => {
  const deliveries = [true];
  const { clock, core } = popGroups(['a'], () => deliveries.pop() === true);
  const changes = changesOf(core);
  const options = { maxMessages: 3, ordered: true, invisibleMs: 60_000, consumeTimeoutMs: 20_000 };
  await new PopConsumer(core, { group: 'g', topic: 't', ...options, handler }).start();
  await clock.run(200_000);
  expect(changes.toSorted(([a], [b]) => a - b)).toEqual(begun.map((each, i) => [i + 3 - begun.length, each]));
});

test('what is popped and not done when its consumer closes has no attempt', async () => {
  const { clock, core } = popGroups(['a', 'b']);
  const changes = changesOf(core);
  const consumer = new PopConsumer(core, {
    group: 'g',
    topic: 't',
    concurrency: 1,
    handler: () => new Promise(() => {}),
    releaseTimeoutMs: 5_000,
  });
  await consumer.start();
  await clock.run(1_000);
  const closed = consumer.close();
  await clock.run(10_000);
  await closed;
  expect(changes).toEqual([
    [0, false],
    [0, false],
  ]);
});

test('in order: behind a message that took longer than consumeTimeoutMs nothing of its delivery is begun', async () => {
  const deliveries = [true];
  const { clock, core } = popGroups(['a'], () => deliveries.pop() === true);
  const handled: number[] = [];
  const handler = async ({ message }: { message: { offset: number } }): Promise<void> => {
    handled.push(message.offset);
    await new Promise<void>((resolve) => clock.setTimer(60_000, resolve));
  };
  const options = { maxMessages: 3, ordered: true, invisibleMs: 10_000, consumeTimeoutMs: 30_000 };
  await new PopConsumer(core, { group: 'g', topic: 't', ...options, handler }).start();
  await clock.run(200_000);
  expect(handled).toEqual([0]);
});

// Otherwise each wait for a free handler leaves some memory behind at every running handler.
test('a handler that never ends costs no memory while the others work', async () => {
  const { clock, core } = popGroups(['a']);
  let calls = 0;
  const handler = (): Promise<void> => new Promise((resolve) => void (calls++ > 0 && clock.setTimer(1, resolve)));
  await new PopConsumer(core, { group: 'g', topic: 't', concurrency: 2, handler, consumeTimeoutMs: 0 }).start();
  await clock.run(1_000);
  const before = queryObjects(Promise, { format: 'count' });
  const callsBefore = calls;
  await clock.run(10_000);
  expect(calls - callsBefore).toBeGreaterThan(1_000);
  expect(queryObjects(Promise, { format: 'count' }) - before).toBeLessThan(100);
});

test('a consumer that is paused handles nothing and gives back what still comes; it goes on after resume(), and close() does not wait for that', async () => {
  const { asked, clock, core } = popGroups(['a']);
  const changes = changesOf(core);
  let handled = 0;
  const consumer = new PopConsumer(core, { group: 'g', topic: 't', concurrency: 2, handler: () => void handled++ });
  await consumer.start();
  // The first pop is on its way.
  await clock.run(1);
  consumer.pause();
  await clock.run(20);
  expect([[...new Set(asked.splice(0))], changes.length]).toEqual([[Op.pop, Op.popChange], 2]);
  await clock.run(1_000);
  expect([handled, asked]).toEqual([0, []]);
  consumer.resume();
  await clock.run(20);
  expect(handled).toBeGreaterThan(0);
  consumer.pause();
  const closed = consumer.close();
  await clock.run(500);
  await closed;
});

// Otherwise the application, which has just found that its database is down, gets the rest of what was fetched.
test('pause() in a handler: the messages that were fetched with this one are given back', async () => {
  const { clock, core } = popGroups(['a']);
  const changes = changesOf(core);
  let handled = 0;
  const handler = (): void => {
    handled++;
    consumer.pause();
  };
  const consumer = new PopConsumer(core, { group: 'g', topic: 't', ordered: true, concurrency: 3, handler });
  await consumer.start();
  await clock.run(1_000);
  expect(handled).toBe(1);
  // The pop returned 20 messages.
  expect(changes).toHaveLength(19);
  consumer.resume();
  await clock.run(1_000);
  expect(handled).toBe(2);
});

test('pause() gives back the messages that wait for a busy handler, and concurrency still holds after resume()', async () => {
  const { asked, clock, core } = popGroups(['a', 'b', 'c'], undefined, { answerMs: 600 });
  let running = 0;
  let most = 0;
  const ends: (() => void)[] = [];
  const handler = async (): Promise<void> => {
    most = Math.max(most, ++running);
    await new Promise<void>((resolve) => ends.push(resolve));
    running--;
  };
  const consumer = new PopConsumer(core, { group: 'g', topic: 't', concurrency: 1, handler });
  await consumer.start();
  await clock.run(1_500);
  // Each broker group has shown a backlog. They answer so slowly that all are asked for the free handler, and two
  // messages wait.
  ends.pop()?.();
  asked.length = 0;
  await clock.run(1_200);
  expect(asked.splice(0).filter((op) => op !== Op.popAck)).toEqual([Op.pop, Op.pop, Op.pop]);
  consumer.pause();
  consumer.resume();
  consumer.pause();
  await clock.run(100);
  expect(asked.splice(0)).toEqual([Op.popChange, Op.popChange]);
  consumer.resume();
  for (let round = 0; round < 10; round++) {
    for (const end of ends.splice(0)) end();
    await clock.run(700);
  }
  expect([running, most]).toEqual([1, 1]);
});

test.each([
  { maxAttempts: 2, asked: [Op.popRelease] },
  { maxAttempts: 1, asked: [Op.popDeadLetter] },
])('only the last failure makes a dead letter with its reason (%o)', async ({ maxAttempts, asked }) => {
  let given = 0;
  const { core, clock } = popGroups(['a'], () => given++ === 0, { mostGiven: 1 });
  const requests: [number, unknown][] = [];
  const askLeader = async (brokerName: string, op: number, request: never) => {
    if (op !== Op.pop && op !== Op.offsetFetch) requests.push([op, request]);
    if (op !== Op.popDeadLetter) return core.askLeader(brokerName, op as never, request);
    return { body: {} };
  };
  const errors: unknown[] = [];
  const failure = new RangeError('down');
  const options = {
    group: 'g',
    topic: 't',
    maxAttempts,
    handler: () => Promise.reject(failure),
    onError: (error: unknown) => errors.push(error),
  };
  await new PopConsumer({ ...core, clientId: 'me', askLeader } as unknown as ClientCore, options).start();
  await clock.run(100);
  expect(requests.map(([op]) => op)).toEqual(asked);
  if (maxAttempts === 1) expect(requests[0]?.[1]).toMatchObject({ reason: 'RangeError: down', member: 'me' });
  expect(errors).toEqual([failure]);
});
