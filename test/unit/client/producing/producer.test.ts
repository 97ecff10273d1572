import { describe, expect, test } from 'vitest';
import type { MessageQueue } from '../../../../src/client/messages/message-queue.ts';
import type { ProducerOptions } from '../../../../src/client/options.ts';
import type { Producer } from '../../../../src/client/producing/producer.ts';
import type { Message, SendResult } from '../../../../src/client/types.ts';
import type { LedgerError } from '../../../../src/protocol/errors.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

async function connected(
  options: ProducerOptions = {},
  queues = 1,
): Promise<{ group: ScriptedGroup; producer: Producer }> {
  const group = new ScriptedGroup();
  group.queues = queues;
  const producer = group.client().producer(options);
  const warm = producer.send({ topic: 't', body: 'warm', queue: { topic: 't', brokerName: 'g', queueId: 0 } });
  await group.clock.run(100);
  await warm;
  group.sent.length = 0;
  return { group, producer };
}

interface Outcome {
  readonly results: (SendResult | LedgerError)[];
}
function sendAll(producer: Producer, bodies: readonly string[], queueId = 0): Outcome {
  const results: (SendResult | LedgerError)[] = [];
  bodies.forEach((body, i) => {
    producer.send({ topic: 't', body, queue: { topic: 't', brokerName: 'g', queueId } }).then(
      (result) => {
        results[i] = result;
      },
      (error: LedgerError) => {
        results[i] = error;
      },
    );
  });
  return { results };
}
const numbered = (count: number, from = 0): string[] => Array.from({ length: count }, (_, i) => `m${from + i}`);

/** Records the outcomes of sends in the order in which they arrive. */
function telling(producer: Producer): { readonly ends: string[]; readonly send: (body: string) => void } {
  const ends: string[] = [];
  const send = (body: string): void => {
    producer.send({ topic: 't', body }).then(
      () => ends.push(`${body} stored`),
      ({ code }: LedgerError) => ends.push(`${body} ${code}`),
    );
  };
  return { ends, send };
}

describe('a producer for each request', () => {
  test('those that follow each other go on with one another, and leave nothing that grows', async () => {
    const group = new ScriptedGroup();
    const client = group.client();
    let stored = 0;
    const request = async (body: string): Promise<void> => {
      await client.producer().send({ topic: 't', body });
      stored++;
    };
    const serving = (async () => {
      for (const body of numbered(50)) await Promise.all([request(body), request(`${body}b`), request(`${body}c`)]);
    })();
    await group.clock.run(10_000);
    await serving;
    expect(stored).toBe(150);
    expect(new Set(group.sent.map(({ producerId }) => producerId)).size).toBe(3);
  });

  test('with a selector of its own is no new producer for the broker, and its selector decides', async () => {
    const group = new ScriptedGroup();
    group.queues = 2;
    const client = group.client();
    const producers = [0, 1, 0, 1].map((at) => () => client.producer({ messageQueueSelector: (queues) => queues[at] }));
    const queueIds: number[] = [];
    for (const producer of producers) {
      const sent = producer().send({ topic: 't', body: 'x' });
      await group.clock.run(100);
      queueIds.push((await sent).queueId);
    }
    expect(queueIds).toEqual([0, 1, 0, 1]);
    expect(new Set(group.sent.map(({ producerId }) => producerId)).size).toBe(1);
  });

  test('each waits for what it has sent itself, refuses when it is closed, and a message that is refused holds nothing', async () => {
    const group = new ScriptedGroup();
    const client = group.client();
    const [one, other] = [client.producer(), client.producer()];
    await expect(one.send({ topic: 'a topic with spaces', body: '' })).rejects.toThrow('BAD_NAME');
    group.script = () => 'swallow';
    const stuck = one.send({ topic: 't', body: 'stuck' }).catch((error: LedgerError) => error.code);
    await group.clock.run(100);
    group.script = () => null;
    const closed = other.send({ topic: 't', body: 'quick' }).then(() => other.close());
    await group.clock.run(100);
    await closed;
    expect([one.bufferedBytes > 0, other.bufferedBytes]).toEqual([true, 0]);
    await expect(other.send({ topic: 't', body: 'late' })).rejects.toThrow('CLOSED');
    expect(() => other.sendOneWay({ topic: 't', body: 'late' })).toThrow('CLOSED');
    const ended = client.close();
    group.resetConnections();
    await group.clock.run(60_000);
    await ended;
    expect(await stuck).toMatchObject({ msgId: expect.any(String) });
    await expect(one.send({ topic: 't', body: 'late' })).rejects.toThrow('CLOSED');
  });
});

describe('batching', () => {
  test('sends of one turn leave in one batch and resolve with their own id and offset', async () => {
    const { group, producer } = await connected();
    const { results } = sendAll(producer, numbered(10));
    await group.clock.run(10);
    expect(group.sent.map(({ bodies }) => bodies)).toEqual([numbered(10)]);
    const sent = results as SendResult[];
    expect(sent.map(({ offset }) => offset)).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10]);
    expect(new Set(sent.map(({ msgId }) => msgId)).size).toBe(10);
    expect(sent[0]?.msgId).toMatch(/^[0-9A-F]{32}$/);
  });

  test('at most 8 batches are in flight for a queue; what comes meanwhile gathers in the next', async () => {
    const { group, producer } = await connected();
    group.script = () => 'swallow';
    for (let i = 0; i < 20; i++) {
      sendAll(producer, [`m${i}`]);
      await group.clock.run(2);
    }
    expect(group.sent).toHaveLength(8);
    group.script = () => null;
    group.net.reset('ws://a:1');
    await group.clock.run(1_000);
    expect(group.bodies()).toEqual(['warm', ...numbered(20)]);
    expect(group.sent.at(-1)?.bodies).toEqual(numbered(12, 8));
  });

  test('batches of hundreds of queues are divided among frames', async () => {
    const { group, producer } = await connected({}, 600);
    for (let queueId = 0; queueId < 600; queueId++) sendAll(producer, ['m'], queueId);
    await group.clock.run(100);
    expect([...Map.groupBy(group.sent, ({ frame }) => frame).values()].map(({ length }) => length)).toEqual([
      256, 256, 88,
    ]);
  });

  test('batches of many queues share a frame', async () => {
    const { group, producer } = await connected({}, 100);
    for (let i = 0; i < 100; i++) sendAll(producer, ['x'], i);
    await group.clock.run(10);
    expect(group.sent).toHaveLength(100);
    expect(new Set(group.sent.map(({ frame }) => frame)).size).toBe(1);
  });

  test('unkeyed sends stay on a queue until its batch closes, then take the next', async () => {
    const { group, producer } = await connected({}, 4);
    for (let turn = 0; turn < 4; turn++) {
      for (let i = 0; i < 5; i++) void producer.send({ topic: 't', body: `${turn}/${i}` });
      await group.clock.run(5);
    }
    expect(group.sent.map(({ bodies }) => bodies.length)).toEqual([5, 5, 5, 5]);
    expect(new Set(group.sent.map(({ queueId }) => queueId)).size).toBe(4);
  });

  test('sendBatch is one batch, apart from single sends', async () => {
    const { group, producer } = await connected();
    const queue = { topic: 't', brokerName: 'g', queueId: 0 };
    const single = producer.send({ topic: 't', body: 'a', queue });
    const batch = producer.sendBatch(['b', 'c'].map((body) => ({ topic: 't', body, queue })));
    const after = producer.send({ topic: 't', body: 'd', queue });
    await group.clock.run(10);
    expect(group.sent.map(({ bodies }) => bodies)).toEqual([['a'], ['b', 'c'], ['d']]);
    expect((await batch).map(({ offset }) => offset)).toEqual([2, 3]);
    expect((await single).offset).toBe(1);
    expect((await after).offset).toBe(4);
  });

  test('lingerMs gathers several turns', async () => {
    const { group, producer } = await connected({ lingerMs: 20 });
    await group.clock.run(100);
    group.sent.length = 0;
    for (let i = 0; i < 5; i++) {
      sendAll(producer, [`m${i}`]);
      await group.clock.run(3);
    }
    await group.clock.run(50);
    expect(group.sent.map(({ bodies }) => bodies)).toEqual([numbered(5)]);
  });

  test('flush() and close() send what lingers', async () => {
    const { group, producer } = await connected({ lingerMs: 90 });
    const ended: string[] = [];
    for (const end of ['flush', 'close'] as const) {
      sendAll(producer, [end]);
      await group.clock.run(20);
      void producer[end]().then(() => ended.push(end));
      await group.clock.run(20);
    }
    expect(ended).toEqual(['flush', 'close']);
    expect(group.bodies()).toEqual(['warm', 'flush', 'close']);
  });

  test('one-way: stored, nothing answered, no sequence', async () => {
    const { group, producer } = await connected();
    producer.sendOneWay({ topic: 't', body: 'x' });
    await group.clock.run(10);
    expect(group.bodies()).toEqual(['warm', 'x']);
    expect(producer.bufferedBytes).toBe(0);
  });

  test('the callback form reports result and error', async () => {
    const { group, producer } = await connected();
    const told: unknown[] = [];
    producer.send({ topic: 't', body: 'x' }, (error, result) => told.push(error ?? result?.offset));
    producer.send({ topic: '', body: 'x' }, (error, result) => told.push(error?.code ?? result));
    await group.clock.run(10);
    expect(told).toEqual(['BAD_NAME', 1]);
    // The callback also gets errors that the broker reports later.
    group.script = () => 'NO_PERMISSION';
    producer.send({ topic: 't', body: 'x' }, (error, result) => told.push(error?.code ?? result));
    await group.clock.run(10);
    expect(told).toEqual(['BAD_NAME', 1, 'NO_PERMISSION']);
  });

  test('bad names and sizes are refused before the network', async () => {
    const { group, producer } = await connected({ maxMessageBytes: 100 });
    const bad = [
      producer.send({ topic: 'no spaces', body: '' }),
      producer.send({ topic: 't', body: 'x'.repeat(101) }),
      producer.send({ topic: 't', body: '', properties: { TAGS: 'x' } }),
      producer.send({ topic: 't', body: '', tag: 'a|b' }),
      producer.send({ topic: 't', body: '', keys: ['a b'] }),
    ];
    const codes = (await Promise.allSettled(bad)).map((outcome) =>
      outcome.status === 'rejected' ? outcome.reason.code : 'sent',
    );
    expect(codes).toEqual(['BAD_NAME', 'MESSAGE_TOO_LARGE', 'BAD_NAME', 'BAD_NAME', 'BAD_NAME']);
    expect(group.sent).toHaveLength(0);
  });

  test('options out of range are refused when the producer is made', () => {
    const client = new ScriptedGroup().client();
    for (const options of [
      { maxInFlightBatchesPerQueue: 0 },
      { maxInFlightBatchesPerQueue: 9 },
      { maxBatchMessages: 0 },
      { maxBatchMessages: 65_536 },
      // No send would ever begin, or end.
      { maxBufferedMessages: 0 },
      { maxBufferedBytes: 0 },
      // Brokers close the connection at larger frames, and reject larger batches.
      { maxMessageBytes: 32 * 1024 * 1024 },
      { maxBatchBytes: 8 * 1024 * 1024 },
    ])
      expect(() => client.producer(options), JSON.stringify(options)).toThrow(/BAD_REQUEST/);
  });

  test('a selector is asked for each message that names no queue; its arg is what send() and sendBatch() were given', async () => {
    const asked: unknown[] = [];
    const { group, producer } = await connected({
      messageQueueSelector: (queues, { body, properties }, arg) => {
        asked.push([body, arg]);
        return queues[Number(properties?.['shard'])];
      },
    });
    const queueOf = (send: Promise<SendResult>): Promise<unknown> =>
      send.then(
        ({ queueId }) => queueId,
        ({ message }: LedgerError) => message,
      );
    const sent = [
      queueOf(producer.send({ topic: 't', body: 'a', properties: { shard: '0' } })),
      queueOf(producer.send({ topic: 't', body: 'anywhere' })),
      queueOf(producer.send({ topic: 't', body: 'keyed', orderingKey: 'k' })),
      queueOf(
        producer
          .sendBatch([{ topic: 't', body: 'b', properties: { shard: '0' } }], 7)
          .then(([first]) => first as SendResult),
      ),
    ];
    await group.clock.run(100);
    expect(await Promise.all(sent)).toEqual([0, 0, 'BAD_REQUEST: messageQueueSelector returned no queue', 0]);
    expect(asked).toEqual([
      ['a', undefined],
      ['anywhere', undefined],
      ['keyed', undefined],
      ['b', 7],
    ]);
    await expect(producer.sendBatch([{ topic: 't', body: 'b' }], () => {})).rejects.toThrow(
      'BAD_REQUEST: sendBatch() has no callback',
    );
  });

  // The second call needs the message's properties too. An error that the selector throws must not end the process.
  test('a selector is asked with the whole message again when its queue was taken away; what it throws refuses the send', async () => {
    const byShard = {
      messageQueueSelector: (queues: readonly MessageQueue[], { properties }: Message) =>
        queues[Number(properties?.['shard']) % queues.length] as MessageQueue,
    };
    const throwing = {
      messageQueueSelector: (queues: readonly MessageQueue[]) => {
        if (queues.length < 2) throw new Error('I want two');
        return queues[1] as MessageQueue;
      },
    };
    for (const [options, end, key] of [
      [byShard, 'g/0', { orderingKey: 'k' }],
      [byShard, 'g/0', {}],
      [throwing, 'I want two', { orderingKey: 'k' }],
    ] as const) {
      const group = new ScriptedGroup();
      group.queues = 2;
      const { route } = group;
      const producer = group.client().producer(options);
      group.script = ({ queueId }) => (queueId === 1 ? 'QUEUES_CLOSED' : null);
      const sent = producer.send({ topic: 't', body: 'x', properties: { shard: '1' }, ...key }).then(
        ({ brokerName, queueId }) => `${brokerName}/${queueId}`,
        (error: LedgerError) => error.message,
      );
      await group.clock.run(100);
      group.queues = 1;
      group.route = () => {
        const { brokers, topics } = route.call(group);
        return { brokers, topics: topics.map((topic) => ({ ...topic, version: 2 })) };
      };
      await group.clock.run(40_000);
      expect(await sent).toContain(end);
    }
  });

  test('what is too large is reported with its size and the limit', async () => {
    const { producer } = await connected({ maxMessageBytes: 100 });
    const text = (send: Promise<unknown>): Promise<string> => send.then(String, (error: LedgerError) => error.message);
    const large = { topic: 't', body: 'x'.repeat(101) };
    expect(await text(producer.send(large))).toBe(
      "MESSAGE_TOO_LARGE: the message body has 101 bytes; the limit is 100: raise the producer's option maxMessageBytes, or send less",
    );
    const huge = (await connected({})).producer.send({ topic: 't', body: Buffer.alloc(5 << 20) });
    expect(await text(huge)).toMatch(/the limit is 4194304: maxMessageBytes cannot be higher, so split the body/);
    const properties = { p: 'x'.repeat(40_000) };
    expect(await text(producer.send({ topic: 't', body: '', properties }))).toBe(
      'MESSAGE_TOO_LARGE: properties, tag and keys have 40004 bytes together; the limit is 32767',
    );
    const many = Array.from({ length: 65_536 }, () => ({ topic: 't', body: '' }));
    expect(await text(producer.sendBatch(many))).toMatch(
      /the batch has 65536 messages and \d+ bytes; the limits are 65535 messages and \d+ bytes$/,
    );
  });

  test('a result can be spread and turned to JSON: it holds what it says', async () => {
    const { group, producer } = await connected();
    const sent = producer.send({ topic: 't', body: 'x' });
    await group.clock.run(10);
    const result = await sent;
    expect({ ...result }).toEqual({
      msgId: expect.stringMatching(/^[0-9A-F]{32}$/),
      topic: 't',
      brokerName: 'g',
      queueId: 0,
      offset: 1,
    });
    expect(JSON.parse(JSON.stringify(result))).toEqual({ ...result });
  });

  test('send() waits at maxBufferedBytes and goes on when there is capacity', async () => {
    const { group, producer } = await connected({ maxBufferedBytes: 10_000 });
    const { results } = sendAll(
      producer,
      Array.from({ length: 50 }, () => 'x'.repeat(1_000)),
    );
    expect(producer.bufferedBytes).toBeLessThan(12_000);
    await group.clock.run(100);
    expect(results.filter((result) => 'offset' in result)).toHaveLength(50);
    expect(group.bodies()).toHaveLength(51);
  });

  test('credit: unanswered bytes stay below the window', async () => {
    const group = new ScriptedGroup();
    group.sendWindowBytes = 5_000;
    group.queues = 10;
    const producer = group.client().producer();
    await group.clock.run(50);
    group.script = () => 'swallow';
    for (let i = 0; i < 10; i++) sendAll(producer, ['x'.repeat(2_000)], i);
    await group.clock.run(50);
    expect(group.sent).toHaveLength(2);
    group.script = () => null;
    group.net.reset('ws://a:1');
    await group.clock.run(1_000);
    expect([...group.stored.keys()].sort((a, b) => a - b)).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
  });
});

describe('lost answers and new leaders', () => {
  test('stored but unanswered: sent again under its sequence, stored once, in order', async () => {
    const { group, producer } = await connected();
    group.script = ({ bodies }) => (bodies[0] === 'm1' ? 'storeAndSwallow' : null);
    const first = sendAll(producer, ['m0']);
    await group.clock.run(2);
    const rest: Outcome[] = [];
    for (const body of ['m1', 'm2', 'm3']) {
      rest.push(sendAll(producer, [body]));
      await group.clock.run(1);
    }
    group.script = () => null;
    group.net.reset('ws://a:1');
    await group.clock.run(1_000);
    expect(group.bodies()).toEqual(['warm', 'm0', 'm1', 'm2', 'm3']);
    expect([first, ...rest].map(({ results: [result] }) => (result as SendResult).offset)).toEqual([1, 2, 3, 4]);
  });

  test('a killed leader: all goes to the next one in order, redirects use up no retry', async () => {
    const { group, producer } = await connected({ retryTimesWhenSendFailed: 0 });
    group.script = () => 'swallow';
    const outcomes: Outcome[] = [];
    for (let i = 0; i < 12; i++) {
      outcomes.push(sendAll(producer, [`m${i}`]));
      await group.clock.run(1);
    }
    group.script = () => null;
    group.kill(1);
    await group.clock.run(500);
    group.elect(3);
    await group.clock.run(3_000);
    expect(group.bodies()).toEqual(['warm', ...numbered(12)]);
    expect(outcomes.map(({ results: [result] }) => (result as SendResult).offset)).toEqual(
      Array.from({ length: 12 }, (_, i) => i + 1),
    );
    expect(group.sent.at(-1)?.endpoint).toBe('ws://c:1');
  });

  test('a leader that goes silent is left as soon as another one leads', async () => {
    const { group, producer } = await connected();
    group.net.silence('ws://a:1');
    const outcome = sendAll(producer, ['m0']);
    await group.clock.run(2_000);
    group.elect(2);
    await group.clock.run(15_000);
    expect((outcome.results[0] as SendResult).offset).toBe(1);
    expect(group.bodies()).toEqual(['warm', 'm0']);
  });

  test('unanswered until the delivery deadline: OUTCOME_UNKNOWN, and the queue goes on in a new epoch', async () => {
    const { group, producer } = await connected({ deliveryTimeoutMs: 5_000, sendTimeoutMs: 1_000 });
    group.script = () => 'swallow';
    const outcome = sendAll(producer, ['m0']);
    await group.clock.run(1_500);
    const behind = sendAll(producer, ['m1']);
    for (let resets = 0; resets < 3; resets++) {
      group.resetConnections();
      await group.clock.run(1_000);
    }
    expect(outcome.results).toHaveLength(0);
    await group.clock.run(1_000);
    expect((outcome.results[0] as LedgerError).code).toBe('OUTCOME_UNKNOWN');
    expect((outcome.results[0] as LedgerError).causes.length).toBeGreaterThan(1);
    expect((behind.results[0] as LedgerError).code).toBe('OUTCOME_UNKNOWN');
    group.script = () => null;
    const next = sendAll(producer, ['m2']);
    await group.clock.run(2_000);
    expect((next.results[0] as SendResult).offset).toBe(1);
    expect(group.sent.at(-1)).toMatchObject({ epoch: 1, sequence: 0 });
  });

  test('a batch is not repeated on a connection that still answers, however late its own answer is', async () => {
    const { group, producer } = await connected({ sendTimeoutMs: 1_000 });
    group.script = () => 'swallow';
    const { results } = sendAll(producer, ['m0']);
    await group.clock.run(20_000);
    expect(group.sent).toHaveLength(1);

    group.script = () => null;
    group.resetConnections();
    await group.clock.run(1_000);
    expect(results).toMatchObject([{ offset: 1 }]);
  });

  test('each message has its own delivery deadline, also behind sends that wait for capacity', async () => {
    const { group, producer } = await connected(
      { deliveryTimeoutMs: 5_000, sendTimeoutMs: 1_000, maxBufferedMessages: 2 },
      2,
    );
    group.script = () => 'swallow';
    const queue = (queueId: number) => ({ topic: 't', brokerName: 'g', queueId });
    const outcomes: string[] = [];
    const send = (body: string, queueId: number): void => {
      producer
        .send({ topic: 't', body, queue: queue(queueId) })
        .catch(({ code }: LedgerError) => void outcomes.push(`${body} ${code}`));
    };
    send('first', 0);
    await group.clock.run(2_000);
    send('second', 1);
    send('waits', 0);
    await group.clock.run(3_100);
    expect(outcomes).toEqual(['first OUTCOME_UNKNOWN']);
    await group.clock.run(2_000);
    expect(outcomes).toEqual(['first OUTCOME_UNKNOWN', 'waits OUTCOME_UNKNOWN', 'second OUTCOME_UNKNOWN']);
  });

  test('the delivery deadline counts from send(), also for one that waits for capacity, and later with what is left of it', async () => {
    const { group, producer } = await connected({
      deliveryTimeoutMs: 5_000,
      sendTimeoutMs: 4_000,
      maxBufferedMessages: 1,
    });
    group.script = () => 'swallow';
    const ends: string[] = [];
    const start = group.clock.monotonicMs();
    const send = (body: string): void => {
      const ended = ({ code }: LedgerError): void =>
        void ends.push(`${body} ${code} ${group.clock.monotonicMs() - start}`);
      producer.send({ topic: 't', body }).catch(ended);
    };
    send('first');
    send('no room');
    await group.clock.run(2_000);
    send('room after 3 s');
    await group.clock.run(10_000);
    expect(ends).toEqual([
      'no room RETRIES_EXHAUSTED 5000',
      'first OUTCOME_UNKNOWN 5000',
      'room after 3 s OUTCOME_UNKNOWN 7000',
    ]);
    expect(group.sent.flatMap(({ bodies }) => bodies)).not.toContain('no room');
    // Nothing is left that close() would wait for.
    await producer.close();
  });

  test('while nobody knows the route, each send has its own delivery deadline', async () => {
    const group = new ScriptedGroup();
    for (const replicaId of [1, 2, 3]) group.kill(replicaId);
    const producer = group.client().producer({ deliveryTimeoutMs: 5_000 });
    const { ends, send } = telling(producer);
    send('first');
    await group.clock.run(4_000);
    send('second');
    await group.clock.run(1_500);
    expect(ends).toEqual(['first NO_ROUTE']);
    for (const endpoint of group.endpoints) group.listen(endpoint);
    await group.clock.run(3_000);
    expect(ends).toEqual(['first NO_ROUTE', 'second stored']);
  });

  // An expired send must not start a search of its own, which would skip the pause before the first request.
  test('while sends wait for a topic that cannot be found, those that expire ask no more than those that wait', async () => {
    const group = new ScriptedGroup();
    const { route } = group;
    // A group without a leader cannot say whether it has the topic.
    const leaderless = { brokerName: 'h', term: 1, leader: 0, replicas: [{ replicaId: 1, endpoint: 'ws://h:1' }] };
    group.route = () => ({ brokers: [...route.call(group).brokers, leaderless], topics: [] });
    const producer = group.client().producer({ deliveryTimeoutMs: 5_000 });
    const codes = new Set<string>();
    const asked: number[] = [];
    for (let second = 0; second < 12; second++) {
      const before = group.requests.length;
      for (let i = 0; i < 100; i++) {
        producer.send({ topic: 'late', body: 'x' }).catch(({ code }: LedgerError) => void codes.add(code));
        await group.clock.run(10);
      }
      asked.push(group.requests.slice(before).filter(({ op }) => op === Op.route).length);
    }
    expect([...codes]).toEqual(['NO_ROUTE']);
    expect(Math.max(...asked.slice(1))).toBeLessThan(20);
  });

  // Messages that join a batch must not inherit the deadline of its first message.
  test('what is sent just before the end of a long time without a leader is stored', async () => {
    const { group, producer } = await connected({ deliveryTimeoutMs: 5_000 });
    for (const replicaId of [1, 2, 3]) group.kill(replicaId);
    await group.clock.run(100);
    const { ends, send } = telling(producer);
    send('first');
    await group.clock.run(4_800);
    send('late');
    for (const endpoint of group.endpoints) group.listen(endpoint);
    group.script = () => 'swallow';
    await group.clock.run(100);
    group.script = () => null;
    await group.clock.run(4_000);
    expect(ends.at(-1)).toBe('late stored');
  });

  // A queue that finds no credit must not stay the first to be asked.
  test('a queue that always has more than the window takes keeps no other one waiting', async () => {
    const group = new ScriptedGroup();
    group.queues = 2;
    group.sendWindowBytes = 5_000;
    const producer = group.client().producer({ maxBatchMessages: 1 });
    const body = new Uint8Array(2_000);
    const to = (queueId: number) => ({ topic: 't', body, queue: { topic: 't', brokerName: 'g', queueId } });
    let busy = true;
    const loop = async (): Promise<void> => {
      while (busy) await producer.send(to(0));
    };
    const loops = Array.from({ length: 6 }, loop);
    await group.clock.run(500);
    let isStored = false;
    void producer.send(to(1)).then(() => {
      isStored = true;
    });
    await group.clock.run(1_000);
    expect(isStored).toBe(true);
    busy = false;
    await group.clock.run(500);
    await Promise.all(loops);
  });

  test('2 retries are 3 attempts, then RETRIES_EXHAUSTED with every cause', async () => {
    const { group, producer } = await connected();
    group.script = () => 'DISK_FULL';
    const outcome = sendAll(producer, ['m0']);
    await group.clock.run(10_000);
    const error = outcome.results[0] as LedgerError;
    expect(error.code).toBe('RETRIES_EXHAUSTED');
    expect(error.causes.map(({ code }) => code)).toEqual(['DISK_FULL', 'DISK_FULL', 'DISK_FULL']);
    expect(group.sent).toHaveLength(3);
  });

  test('backoff without jitter: 1, 2, 4, 8, 16 s', async () => {
    const options = {
      retryTimesWhenSendFailed: 5,
      retryBackoffBaseMs: 1_000,
      retryJitter: false,
      deliveryTimeoutMs: 60_000,
    };
    const { group, producer } = await connected(options);
    group.script = () => 'DISK_FULL';
    sendAll(producer, ['m0']);
    await group.clock.run(60_000);
    const times = group.sent.map(({ atMs }) => atMs);
    expect(times.slice(1).map((at, i) => Math.floor((at - (times[i] as number)) / 100) * 100)).toEqual([
      1_000, 2_000, 4_000, 8_000, 16_000,
    ]);
  });

  test('a refusal in the middle: what is behind it is stored in order under a new epoch, nothing twice', async () => {
    const { group, producer } = await connected();
    group.script = ({ bodies }) => (bodies[0] === 'm1' ? 'MESSAGE_TOO_LARGE' : null);
    const outcomes: Outcome[] = [];
    const queue = { topic: 't', brokerName: 'g', queueId: 0 };
    const whole = numbered(4).map((body) => producer.sendBatch([{ topic: 't', body, queue }]));
    const settled = Promise.allSettled(whole);
    await group.clock.run(2_000);
    void outcomes;
    expect(
      (await settled).map((result) => (result.status === 'fulfilled' ? result.value[0]?.offset : result.reason.code)),
    ).toEqual([1, 'MESSAGE_TOO_LARGE', 2, 3]);
    expect(group.bodies()).toEqual(['warm', 'm0', 'm2', 'm3']);
  });

  test('a topic that does not exist is TOPIC_NOT_FOUND', async () => {
    const { group, producer } = await connected();
    const outcome = producer.send({ topic: 'missing', body: '' }).catch((error: LedgerError) => error.code);
    await group.clock.run(1_000);
    expect(await outcome).toBe('TOPIC_NOT_FOUND');
  });
});

// JSON would turn the first two into empty objects.
test.each([new Map([['a', 1]]), new ArrayBuffer(3), 5, null])(
  'a body that is no text, no bytes and no JSON is refused: %s',
  async (body) => {
    const { group, producer } = await connected();
    await expect(producer.send({ topic: 't', body: body as never })).rejects.toMatchObject({ code: 'BAD_REQUEST' });
    const sent = producer.send({ topic: 't', body: 'good' });
    await group.clock.run(100);
    expect((await sent).offset).toBe(1);
    expect(producer.bufferedBytes).toBe(0);
  },
);

// Without this check a single key is stored as a list of its letters, and the other values cause errors of the
// JavaScript engine.
test.each([
  [{ keys: 'o-1' }, 'keys must be a list of strings'],
  [{ keys: [5] }, 'keys must be a string, not number'],
  [{ orderingKey: 42 }, 'orderingKey must be a string, not number'],
  [{ orderingKey: null }, 'orderingKey must be a string, not null'],
  [{ tag: 5 }, 'tag must be a string, not number'],
  [{ properties: { amount: 5 } }, 'property amount must be a string, not number'],
  [{ properties: 'amount' }, 'properties must be an object of strings'],
])('what is no text is refused where text belongs: %o', async (fields, told) => {
  await using client = new ScriptedGroup().client();
  await using producer = client.producer();
  await expect(producer.send({ topic: 't', body: 'x', ...(fields as object) })).rejects.toThrow(`BAD_REQUEST: ${told}`);
});
