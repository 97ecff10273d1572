import { describe, expect, onTestFinished, test } from 'vitest';
import { readU32 } from '../../../../../src/base/bytes.ts';
import { FEATURE_LEVELS, NEWEST_FEATURE_LEVEL } from '../../../../../src/broker/admin/settings/state/feature-level.ts';
import { PopQueue } from '../../../../../src/broker/jobs/pop/state/pop-queue.ts';
import { WaitingRoom } from '../../../../../src/broker/jobs/pop/state/waiting-room.ts';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { encodeCommand } from '../../../../../src/broker/state/commands.ts';
import { ReceivedBatch } from '../../../../../src/client/messages/message.ts';
import {
  POP_CONSUMER_SILENCE_MS,
  type PopDescription,
  type PopRequest,
  type PopResponse,
} from '../../../../../src/protocol/operations/pops.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { Property } from '../../../../../src/protocol/properties.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { BY_KEY, INVISIBLE_MS, offsetsOf, PopBroker } from '../../../../tools/support/pop-broker.ts';
import { deletedTopic } from '../../../../tools/support/topic-requests.ts';

const FAILED = { state: 'failed', invisibleMs: 1_000 } as const;

class KeyBroker extends PopBroker {
  readonly consumer = this.session();

  /** @param keys a letter for each message; `-`: it has no key */
  store(keys: Iterable<string>, queueId = 0, tags?: string[]): void {
    const properties = [...keys].map((key) => (key === '-' ? [] : [[Property.shardingKey, key] as const]));
    this.sent(this.session(), 'T', queueId, makeBatch({ properties, ...(tags && { tags }) }));
  }

  async take(wanted: Partial<PopRequest> = BY_KEY): Promise<PopResponse> {
    const id = this.beginPop(this.consumer, wanted);
    for (let round = 0; round < 50 && !this.consumer.answers.has(id); round++) await this.answer(this.consumer, id);
    return this.consumer.answers.get(id) as PopResponse;
  }

  async offsets(wanted?: Partial<PopRequest>): Promise<number[]> {
    return offsetsOf(await this.take(wanted));
  }

  done(popped: PopResponse, offsets?: number[]): void {
    this.ack(this.consumer, popped, offsets);
  }

  /** Pops and acknowledges until nothing comes. @returns the offsets of each delivery */
  async drain(wanted?: Partial<PopRequest>): Promise<number[][]> {
    const deliveries: number[][] = [];
    for (let popped = await this.take(wanted); popped.checkpoint !== 0; popped = await this.take(wanted)) {
      deliveries.push(offsetsOf(popped));
      this.done(popped);
    }
    return deliveries;
  }

  description(): PopDescription | undefined {
    return this.ask(this.session(), Op.groupDescribe, { group: 'g' }).pop;
  }
}

function brokerWith(keys: Iterable<string>): KeyBroker {
  const broker = new KeyBroker();
  broker.store(keys);
  return broker;
}

test('a delivery has the first message of each key, and all without a key', async () => {
  const broker = brokerWith('aab-ba-c');
  const first = await broker.take();
  expect([offsetsOf(first), first.byKey, await broker.offsets()]).toEqual([[0, 2, 3, 6, 7], true, []]);
  broker.done(first);
  expect(await broker.drain()).toEqual([[1, 4], [5]]);
  expect([broker.machine.groups.named('g')?.offsets.values().next().value, broker.machine.pop.isPopping('g')]).toEqual([
    8,
    false,
  ]);
});

test('an answer has the bytes of its own messages only, also from several batches', async () => {
  const broker = brokerWith(`${'a'.repeat(40)}b`);
  broker.store('a'.repeat(40));
  broker.store(`${'a'.repeat(20)}c${'a'.repeat(20)}`);
  const id = broker.beginPop(broker.consumer, BY_KEY);
  const { batches } = await broker.answer<PopResponse>(broker.consumer, id);
  const raw = broker.consumer.raws.get(id) as Uint8Array;
  let at = 0;
  const keys = batches.map(({ baseOffset, sizeBytes }) => {
    at += sizeBytes;
    const batch = new ReceivedBatch(
      raw.subarray(at - sizeBytes, at),
      { topic: 'T', brokerName: '', queueId: 0 },
      baseOffset,
      0,
    );
    return `${batch.at(baseOffset).orderingKey} ${baseOffset}+${batch.count}`;
  });
  expect(keys).toEqual(['a 0+1', 'b 40+1', 'c 101+1']);
});

test('a failing message holds up only its key, until it is a dead letter', async () => {
  const broker = brokerWith('ababab');
  const wanted = { ...BY_KEY, maxAttempts: 2 };
  const first = await broker.take(wanted);
  broker.change(broker.consumer, first, 0, FAILED);
  broker.done(first, [1]);
  expect(await broker.drain(wanted)).toEqual([[3], [5]]);
  expect(broker.description()).toMatchObject({
    topics: [{ waiting: 2, inProgress: 0, retrying: 1 }],
    blocked: {
      keys: 1,
      messages: 2,
      fullQueues: 0,
      longest: [{ topic: 'T', queueId: 0, offset: 0, attempts: 1, behind: 2 }],
    },
  });
  broker.pass(FAILED.invisibleMs);
  expect([await broker.offsets(wanted), await broker.offsets(wanted)]).toEqual([[0], []]);
  broker.pass(INVISIBLE_MS);
  expect(await broker.drain(wanted)).toEqual([[2], [4]]);
  expect([(await broker.reasons()).length, broker.description()?.blocked]).toEqual([1, undefined]);
});

test('an acknowledgement wakes a parked pop for the next message of its key', async () => {
  const broker = brokerWith('aa');
  const first = await broker.take();
  const other = broker.session();
  const id = broker.beginPop(other, { ...BY_KEY, waitMs: 5_000 });
  expect(await broker.answer(other, id)).toBeUndefined();
  broker.done(first);
  expect(offsetsOf(await broker.answer(other, id))).toEqual([1]);
});

test('pops that are served at the same time get different keys', async () => {
  const broker = brokerWith('abcabc');
  const one = { ...BY_KEY, byKey: { maxMessages: 1 }, waitMs: 5_000 };
  const ids = [1, 2, 3, 4].map(() => broker.beginPop(broker.consumer, one));
  for (const id of ids) await broker.answer(broker.consumer, id);
  const answers = ids.flatMap((id) => (broker.consumer.answers.get(id) as PopResponse | undefined) ?? []);
  expect(answers.map(offsetsOf).sort((a, b) => (a[0] ?? -1) - (b[0] ?? -1))).toEqual([[0], [1], [2]]);
});

test('a snapshot has the waiting messages, and its leader reads the keys again', async () => {
  const broker = brokerWith('aabbc');
  const first = await broker.take();
  broker.done(first, [2]);
  broker.machine.restore(broker.machine.snapshot());
  expect([broker.machine.pop.waitingCount, await broker.drain()]).toEqual([2, [[3]]]);
  broker.pass(INVISIBLE_MS);
  expect(await broker.drain()).toEqual([[0, 4], [1]]);
});

test('after a reset, each key begins again with its first message', async () => {
  const broker = brokerWith('aaab');
  broker.done(await broker.take());
  expect(await broker.offsets()).toEqual([1]);
  broker.ask(broker.consumer, Op.groupResetOffset, { group: 'g', topic: 'T', queueId: 0, offset: 0 });
  expect([broker.machine.pop.waitingCount, await broker.drain()]).toEqual([0, [[0, 3], [1], [2]]]);
});

test('a new leader delivers no message of a key whose first message is still with a consumer', async () => {
  const broker = brokerWith('aabb');
  const first = await broker.take();
  broker.replica.follow(10);
  broker.replica.leadReady(11);
  broker.replica.settle();
  expect(await broker.offsets()).toEqual([]);
  broker.done(first, [2]);
  expect(await broker.drain()).toEqual([[3]]);
});

test.each([
  ['by key', BY_KEY],
  ['without order', {}],
])('a pop %s continues behind waiting messages that retention has deleted', async (_kind, wanted) => {
  const segmentBytes = 64 * 1024;
  const broker = new KeyBroker(2, segmentBytes);
  broker.store('aaa');
  broker.change(broker.consumer, await broker.take(), 0, FAILED);
  for (let i = 0; i < 8; i++) broker.sent(broker.consumer, 'T', 1, makeBatch({ bodyBytes: 14_000 }));
  broker.store('a');
  const body = encodeCommand({ type: 'cut', position: segmentBytes });
  broker.replica.propose(EntryType.command, 0, 0, readU32(body, 0), body);
  broker.pass(FAILED.invisibleMs);
  broker.replica.settle();
  expect(await broker.drain({ ...wanted, queueId: 0 })).toEqual([[3]]);
  expect([broker.machine.pop.waitingCount, broker.machine.pop.isPopping('g')]).toEqual([0, false]);
});

test('a queue beyond those that a search reads directly is served while its messages wait', async () => {
  const broker = new KeyBroker(300);
  broker.store('aa', 250);
  expect(await broker.drain()).toEqual([[0], [1]]);
});

test('messages that the filter rejects keep their place, and are not sent', async () => {
  const broker = new KeyBroker();
  broker.store('aa', 0, ['no', 'x']);
  const wanted = { ...BY_KEY, tagHashes: ['x'.charCodeAt(0)] };
  const first = await broker.take(wanted);
  broker.done(first);
  const second = await broker.take(wanted);
  expect([first, second].map((popped) => [offsetsOf(popped), popped.batches.length])).toEqual([
    [[0], 0],
    [[1], 1],
  ]);
});

describe('limits', () => {
  test('a blocked key holds up its queue when no more messages may wait, and the description says so', async () => {
    const before = { ...StateLimits };
    Object.assign(StateLimits, { maxPopWaiting: 1_000 });
    onTestFinished(() => void Object.assign(StateLimits, before));
    const room = new WaitingRoom({ featureLevel: NEWEST_FEATURE_LEVEL }).messagesFor(undefined);
    const broker = brokerWith('a'.repeat(room / 2));
    broker.store(`${'a'.repeat(room / 2)}bac`);
    const stuck = broker.change(broker.consumer, await broker.take(), 0, FAILED);
    expect(await broker.drain()).toEqual([[room]]);
    expect(broker.description()?.blocked).toMatchObject({ messages: room, fullQueues: 1 });
    broker.done(stuck);
    expect([await broker.offsets(), await broker.offsets()]).toEqual([[1], [room + 2]]);
  });

  test.each([FEATURE_LEVELS.v9, FEATURE_LEVELS.v10])(
    'at feature level %i, queues with a backlog leave room for another one',
    (level) => {
      const room = new WaitingRoom({ featureLevel: level });
      const queues = Array.from({ length: 50 }, (_, queueId) => new PopQueue('g', 1, queueId, 0));
      for (let round = 0; round < 100; round++) {
        for (const queue of queues) {
          queue.look(queue.cursor, queue.cursor + Math.min(1_024, room.messagesFor(queue)));
          room.update(queue);
        }
      }
      expect(queues.map((queue) => room.messagesFor(queue))).toEqual(queues.map(() => 0));
      expect(room.messagesFor(undefined)).toBeGreaterThan(1_024);
    },
  );

  test.each([
    ['topic', (broker: KeyBroker) => broker.ask(broker.consumer, Op.topicPut, deletedTopic(broker, 'T'))],
    ['group', (broker: KeyBroker) => broker.ask(broker.consumer, Op.groupDelete, { group: 'g', deadLetters: false })],
  ])('the deletion of a %s frees the room of its messages', async (_kind, remove) => {
    const broker = brokerWith('aaa');
    broker.done(await broker.take());
    expect(broker.machine.pop.waitingCount).toBe(2);
    remove(broker);
    expect(broker.machine.pop.waitingCount).toBe(0);
  });
});

describe('other kinds of pop', () => {
  /** A consumer pops these keys and closes, at a leader that has led long enough to let a weaker order follow. */
  async function afterPopOf(keys: string, wanted: Partial<PopRequest>): Promise<KeyBroker> {
    const broker = new KeyBroker(1);
    await broker.take(wanted);
    broker.pass(POP_CONSUMER_SILENCE_MS);
    broker.store(keys);
    await broker.take(wanted);
    broker.ask(broker.consumer, Op.popEnd, { group: 'g', topic: 'T' });
    return broker;
  }

  test('a pop that ends the order gets the waiting messages before later ones', async () => {
    const broker = await afterPopOf('aaba', BY_KEY);
    broker.store('a');
    expect(await broker.drain({ isUnordered: true })).toEqual([[1, 3], [4]]);
  });

  test('a pop in the order of the queue gets them when the earlier deliveries are done', async () => {
    const broker = brokerWith('aaba');
    const first = await broker.take();
    expect(await broker.offsets({ ordered: true })).toEqual([]);
    broker.done(first);
    expect(await broker.drain({ ordered: true })).toEqual([[1, 3]]);
  });

  test('messages that were popped in the order of the queue come again key by key', async () => {
    const broker = await afterPopOf('abaac', { ordered: true, maxMessages: 4 });
    broker.pass(INVISIBLE_MS);
    const taken = [await broker.take(), await broker.take(), await broker.take()];
    expect(taken.map(offsetsOf).sort((a, b) => (a[0] ?? -1) - (b[0] ?? -1))).toEqual([[], [0, 1], [4]]);
    for (const popped of taken) broker.done(popped);
    expect(await broker.drain()).toEqual([[2], [3]]);
  });
});

test('a member takes over a group whose messages only wait, and begins at the first of them', async () => {
  const broker = brokerWith('aaab');
  broker.done(await broker.take());
  broker.join(broker.session(), 'g', 'member', ['T']);
  const group = broker.machine.groups.named('g');
  expect([group?.members.size, group?.offsets.values().next().value, broker.machine.pop.waitingCount]).toEqual([
    1, 1, 0,
  ]);
});

describe('controls of the group', () => {
  test.each([
    ['key', {}, [[0, 1], [2]]],
    ['key', { ordered: true }, [[0], [1], [2]]],
    ['queue', BY_KEY, [[0], [1], [2]]],
  ] as const)('order %s applies to the pop %j', async (order, wanted, deliveries) => {
    const broker = brokerWith('aba');
    broker.ask(broker.consumer, Op.groupSettingsSet, { group: 'g', settings: { order } });
    expect(await broker.drain(wanted)).toEqual(deliveries);
  });

  test('waiting messages take no place of the concurrency, and a pause holds them', async () => {
    const broker = brokerWith('aaabcd');
    const limit = { topic: 'T', messages: 0, perMs: 1_000, concurrency: 2, part: 0, parts: 1 };
    broker.ask(broker.consumer, Op.groupLimit, { group: 'g', limit });
    const first = await broker.take();
    expect([offsetsOf(first), await broker.offsets()]).toEqual([[0, 3], []]);
    broker.done(first);
    broker.ask(broker.consumer, Op.groupPause, { group: 'g', forMs: 0 });
    expect(await broker.offsets()).toEqual([]);
    broker.ask(broker.consumer, Op.groupResume, { group: 'g' });
    expect(await broker.drain()).toEqual([
      [1, 4],
      [2, 5],
    ]);
  });
});
