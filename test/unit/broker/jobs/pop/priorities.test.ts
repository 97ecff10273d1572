import { describe, expect, test } from 'vitest';
import { recordOf, type TopicState } from '../../../../../src/broker/admin/topics/state/topics.ts';
import type { PopRequest } from '../../../../../src/protocol/operations/pops.ts';
import { Op, type RequestBody } from '../../../../../src/protocol/operations.ts';
import { decodeTopic, encodeTopic } from '../../../../../src/routing/record-codec.ts';
import { resolveTopic } from '../../../../../src/routing/topic-routes.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { INVISIBLE_MS, offsetsOf, PopBroker, placesOf } from '../../../../tools/support/pop-broker.ts';
import { changedTopic, deletedTopic } from '../../../../tools/support/topic-requests.ts';

/** T has priorities. */
class PriorityBroker extends PopBroker {
  readonly consumer = this.session();
  readonly created: ReturnType<PriorityBroker['put']>;

  constructor(priorities = 3) {
    super();
    this.ask(this.session(), Op.topicPut, deletedTopic(this, 'T'));
    this.created = this.put(priorities, { priorities });
  }

  get record() {
    return recordOf(this.machine.topics.named('T') as TopicState);
  }

  put(queues: number, fields: Partial<RequestBody<'topicPut'>>): unknown {
    const placement = [{ brokerName: this.machine.brokerName, queues }];
    const record = {
      topic: 'T',
      topicId: 77,
      version: 1,
      perm: 6,
      messageType: 'normal',
      replication: 2,
      deleted: false,
    } as const;
    return this.answerOf(Op.topicPut, { ...record, placement, ...fields });
  }

  answerOf<O extends typeof Op.topicPut>(op: O, body: Parameters<typeof this.request<O>>[2]): unknown {
    const id = this.request(this.consumer, op, body);
    this.replica.settle();
    return this.consumer.answers.get(id);
  }

  /** Pops and acknowledges until nothing comes. @returns the priority of each message */
  async drain(wanted?: Partial<PopRequest>): Promise<number[]> {
    const popped = await this.pop(this.consumer, wanted);
    if (popped.checkpoint === 0) return [];
    this.ack(this.consumer, popped);
    return [...offsetsOf(popped).map(() => popped.queueId), ...(await this.drain(wanted))];
  }
}

describe('pops of a topic with priorities', () => {
  test.each<Partial<PopRequest>>([{}, { ordered: true }, { ordered: true, byKey: { maxMessages: 1 } }])(
    'take the highest first: %o',
    async (kind) => {
      const broker = new PriorityBroker(32);
      for (const priority of [0, 31, 7, 0, 31, 7]) broker.fill(1, priority);
      expect(await broker.drain({ maxMessages: 1, ...kind })).toEqual([31, 31, 7, 7, 0, 0]);
    },
  );

  test('a retry that is due waits for a higher priority, and overtakes a lower one', async () => {
    const broker = new PriorityBroker();
    broker.fill(1, 1);
    await broker.pop(broker.consumer);
    broker.pass(INVISIBLE_MS);
    for (const priority of [0, 2, 2]) broker.fill(1, priority);
    expect(await broker.drain({ maxMessages: 1 })).toEqual([2, 2, 1, 0]);
  });

  test('a message that waits for its retry holds up no lower priority, and wakes a parked pop when it is due', async () => {
    const broker = new PriorityBroker();
    broker.fill(1, 2);
    broker.fill(1, 0);
    await broker.pop(broker.consumer, { invisibleMs: 1_000 });
    expect(await broker.drain()).toEqual([0]);
    const parked = broker.beginPop(broker.consumer, { waitMs: 5_000 });
    broker.pass(1_000);
    expect(await broker.answer(broker.consumer, parked)).toMatchObject({ queueId: 2, attempts: 1 });
  });

  test('a pop waits for the rest of a delivery that another pop takes in part', async () => {
    const broker = new PriorityBroker();
    broker.fill(2, 2);
    broker.fill(1, 0);
    await broker.pop(broker.consumer);
    broker.pass(INVISIBLE_MS);
    const pops = [1, 2].map(() => broker.beginPop(broker.consumer, { maxMessages: 1, waitMs: 5_000 }));
    expect(await broker.answer(broker.consumer, pops[0] as number)).toMatchObject({ queueId: 2 });
    broker.pass(1);
    expect(await broker.answer(broker.consumer, pops[1] as number)).toMatchObject({ queueId: 2 });
  });
});

describe('the record of a topic with priorities', () => {
  test('a change by a client that does not know them keeps them', () => {
    const broker = new PriorityBroker();
    broker.put(3, { version: 2, perm: 4, known: true });
    broker.answerOf(Op.topicPut, changedTopic(broker, 'T', { replication: 3 }));
    expect(broker.record).toMatchObject({ perm: 4, replication: 3, priorities: 3 });
  });

  test('it gets neither more queues nor the type fifo', () => {
    const broker = new PriorityBroker();
    expect(JSON.stringify(broker.put(4, { version: 2 }))).toMatch(/BAD_REQUEST/);
    expect(JSON.stringify(broker.put(3, { version: 2, messageType: 'fifo' }))).toMatch(/BAD_REQUEST/);
    expect(broker.record).toMatchObject({ version: 1, placement: [{ queues: 3 }] });
  });

  test('a snapshot keeps them', () => {
    const broker = new PriorityBroker();
    broker.machine.restore(broker.machine.snapshot());
    expect(broker.record.priorities).toBe(3);
  });

  test('gossip carries them, and the route has them even if a group announces a newer record without', () => {
    const { record } = new PriorityBroker();
    const applied = { brokerName: record.placement[0]?.brokerName ?? '', logIndex: 5, record };
    expect(decodeTopic(encodeTopic(applied))).toEqual(applied);
    const { priorities: _, ...plain } = record;
    const older = { brokerName: 'z', logIndex: 9, record: { ...plain, version: 2 } };
    expect(resolveTopic([older, applied]).route).toMatchObject({ version: 2, priorities: 3 });
  });
});

test('due retries that do not fit into an answer still go before a lower priority', async () => {
  const broker = new PriorityBroker(2);
  const { consumer } = broker;
  for (let idLow = 0; idLow < 4; idLow++) {
    broker.sent(broker.session(), 'T', 1, makeBatch({ count: 1, idLow, bodyBytes: 400_000 }));
    broker.change(consumer, await broker.pop(consumer), idLow, { invisibleMs: 1_000, state: 'failed' });
  }
  broker.fill(2, 0);
  broker.pass(1_000);

  const next = async () => placesOf(await broker.pop(consumer, { maxQueues: 64 }));
  expect([await next(), await next()]).toEqual([
    ['1@0', '1@1'],
    ['1@2', '1@3', '0@0', '0@1'],
  ]);
});
