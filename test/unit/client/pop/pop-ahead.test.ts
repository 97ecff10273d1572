import { expect, test } from 'vitest';
import { FetchAhead } from '../../../../src/client/pop/fetch-ahead.ts';
import { PopConsumer } from '../../../../src/client/pop/pop-consumer.ts';
import type { PopConsumerOptions } from '../../../../src/client/pop/pop-settings.ts';
import type { PopRequest } from '../../../../src/protocol/operations/pops.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { popGroups } from '../../../tools/support/pop-groups.ts';

const CONCURRENCY = 4;
const options: PopConsumerOptions = { group: 'g', topic: 't', concurrency: CONCURRENCY };

/** A consumer of a broker that answers after `answerMs`, and the number of its messages that wait for a handler. */
function consumerOf(handlerMs: () => number, given: Partial<PopConsumerOptions> = {}, answerMs = 20) {
  const broker = popGroups(['a'], undefined, { mostGiven: 1_024, answerMs });
  const { clock, core, requests } = broker;
  let popped = 0;
  let begun = 0;
  let ended = 0;
  let returned = 0;
  /** Number of waiting messages when each pop was requested. */
  const waitingAtPops: number[] = [];
  const { askLeader } = core;
  core.askLeader = (async (...args: Parameters<typeof askLeader>) => {
    const [, op] = args;
    if (op === Op.pop) waitingAtPops.push(popped - begun - returned);
    const answer = await askLeader.apply(core, args);
    const { count = 0 } = answer.body as { count?: number };
    if (op === Op.pop) popped += count;
    if (op === Op.popChange) returned += count;
    return answer;
  }) as typeof askLeader;
  const handler = async (): Promise<void> => {
    begun++;
    await new Promise<void>((resolve) => clock.setTimer(handlerMs(), resolve));
    ended++;
  };
  const consumer = new PopConsumer(core, { ...options, handler, ...given });
  return {
    clock,
    consumer,
    requests,
    asked: broker.asked,
    waitingAtPops,
    counts: () => ({ waiting: popped - begun - returned, ended, returned }),
  };
}

test('quick handlers wait neither for pops nor for acknowledgements, and these go in groups', async () => {
  const { clock, consumer, asked, counts } = consumerOf(() => 1);
  await consumer.start();
  await clock.run(1_000);
  const before = counts().ended;
  asked.length = 0;
  await clock.run(1_000);
  // 4 handlers of 1 ms each could do 4,000.
  expect(counts().ended - before).toBeGreaterThan(3_900);
  expect(asked.length).toBeLessThan(100);
});

test('a distant broker, whose answers all look as if they had waited, keeps quick handlers busy with its backlog', async () => {
  const { clock, consumer, counts } = consumerOf(() => 1, {}, 55);
  await consumer.start();
  await clock.run(2_000);
  const before = counts().ended;
  await clock.run(500);
  expect(counts().ended - before).toBeGreaterThan(1_900);
});

test('the pops at an overloaded broker grow, but only to what the handlers finish in 100 ms', async () => {
  const { clock, consumer, counts } = consumerOf(() => 1, {}, 1_000);
  await consumer.start();
  await clock.run(30_000);
  const before = counts().ended;
  await clock.run(10_000);
  // Pops for the 4 free handlers would bring 40.
  expect(counts().ended - before).toBeGreaterThan(2_000);
  expect(counts().ended - before).toBeLessThan(5_000);
  expect(counts().returned).toBe(0);
});

test('a fair group gets fewer jobs ahead than it has handlers, and none beside a slow job or under a limit', () => {
  const ahead = new FetchAhead(60_000);
  for (let i = 0; i < 100; i++) ahead.finished(10, 1_000);
  const messagesIn = (controls: object, oldestMs = 990): number => {
    ahead.controls = { isPaused: false, isLimited: true, ...controls };
    return ahead.messages(1_000, 20, oldestMs);
  };
  const fair = { isOnlyFair: true };
  expect([messagesIn({ isLimited: false }), messagesIn(fair), messagesIn(fair, 900), messagesIn({})]).toEqual([
    100, 15, 0, 0,
  ]);
});

test('slow handlers get nothing ahead, so that idle consumers can have it', async () => {
  const { clock, consumer, counts } = consumerOf(() => 1_000);
  await consumer.start();
  for (let i = 0; i < 20; i++) {
    await clock.run(500);
    expect(counts().waiting).toBe(0);
  }
  expect(counts().ended).toBeGreaterThan(30);
  expect(counts().returned).toBe(0);
});

test('when handlers become slow, the messages that wait for them are returned within a second, without an attempt', async () => {
  let handlerMs = 1;
  const { clock, consumer, requests, asked, counts } = consumerOf(() => handlerMs);
  await consumer.start();
  await clock.run(1_000);
  handlerMs = 600_000;
  asked.length = 0;
  requests.length = 0;
  await clock.run(1_100);
  const { waiting, returned } = counts();
  expect(waiting).toBe(0);
  expect(returned).toBeGreaterThan(100);
  const changes = requests.filter((_request, i) => asked[i] === Op.popChange);
  expect(changes.length).toBeLessThan(10);
  expect(changes.every(({ begun }) => begun === false)).toBe(true);
});

test('pause() and close() return the messages that wait for a handler', async () => {
  const { clock, consumer, counts } = consumerOf(() => 1);
  await consumer.start();
  await clock.run(1_000);
  expect(counts().waiting).toBeGreaterThan(0);
  consumer.pause();
  await clock.run(50);
  expect(counts().waiting).toBe(0);
  consumer.resume();
  await clock.run(1_000);
  expect(counts().waiting).toBeGreaterThan(0);
  const closed = consumer.close();
  await clock.run(100);
  await closed;
  expect(counts().waiting).toBe(0);
});

test('nothing more is fetched ahead while as many bytes wait as one pop may bring', async () => {
  const { clock, consumer, waitingAtPops } = consumerOf(() => 1, { maxBytes: 1 });
  await consumer.start();
  await clock.run(1_000);
  expect(waitingAtPops.length).toBeGreaterThan(10);
  expect(Math.max(...waitingAtPops)).toBe(0);
});

// A broker that gets no answers closes the connection, and messages become visible to others while their handler runs.
test('handlers that block the process let it serve sockets in between', async () => {
  const { clock, core } = popGroups(['a']);
  let calls = 0;
  const callsInTurns: number[] = [];
  const handler = (): void => {
    if (calls++ === 0) clock.defer(() => callsInTurns.push(calls));
    clock.block(10);
  };
  const consumer = new PopConsumer(core, { ...options, concurrency: 20, handler });
  await consumer.start();
  await clock.run(5);
  expect(calls).toBe(20);
  // A turn ends after 50 ms. The callback was added during the first one, after that of the consumer.
  expect(callsInTurns).toEqual([10]);
});

test('a message that arrives alone costs one pop, which waits for the next', async () => {
  let dueMs = 0;
  const { clock, core, asked, requests } = popGroups(['a'], (_brokerName, nowMs) => nowMs >= dueMs, { mostGiven: 1 });
  dueMs = clock.monotonicMs() + 100;
  let handled = 0;
  const handler = (): void => {
    handled++;
    dueMs += 100;
  };
  await new PopConsumer(core, { ...options, handler }).start();
  await clock.run(1_050);
  expect(handled).toBe(10);
  // Two pops share the four handlers, and still wait.
  expect(requests.filter((_request, i) => asked[i] === Op.pop)).toHaveLength(10 + 2);
});

test('a worker whose pops wait long keeps two at the leader, and takes a full answer for no backlog', async () => {
  const { clock, core } = popGroups(['a']);
  const { askLeader } = core;
  const open = new Set<PopRequest>();
  // As at a leader with many workers: each pop is filled, when it is next.
  core.askLeader = (async (...args: Parameters<typeof askLeader>) => {
    const request = args[2] as PopRequest;
    if (args[1] !== Op.pop) return askLeader.apply(core, args);
    open.add(request);
    await new Promise<void>((resolve) => clock.setTimer(400, resolve));
    return askLeader.apply(core, args).finally(() => open.delete(request));
  }) as typeof askLeader;
  await new PopConsumer(core, { ...options, concurrency: 16, handler: () => {} }).start();
  await clock.run(1_100);
  expect([...open].map(({ maxMessages, waitMs }) => [maxMessages, waitMs > 0])).toEqual([
    [8, true],
    [8, true],
  ]);
});

test('an ordered consumer with a slow handler also serves the broker group that has few messages and answers later', async () => {
  const { clock, core } = popGroups(['a', 'b'], undefined, { mostGiven: 1 });
  const { askLeader } = core;
  core.askLeader = (async (...args: Parameters<typeof askLeader>) => {
    if (args[0] === 'b') await new Promise<void>((resolve) => clock.setTimer(20, resolve));
    return askLeader.apply(core, args);
  }) as typeof askLeader;
  const served = new Set<string>();
  const handler = async ({ brokerName }: { brokerName: string }): Promise<void> => {
    served.add(brokerName);
    await new Promise<void>((resolve) => clock.setTimer(200, resolve));
  };
  await new PopConsumer(core, { ...options, concurrency: 1, ordered: true, handler }).start();
  await clock.run(5_000);
  expect([...served]).toEqual(['a', 'b']);
});
