import { describe, expect, test } from 'vitest';
import { Warnings } from '../../../../src/client/callbacks/warnings.ts';
import { nodeIo } from '../../../../src/io/node/io.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

const logged = () => {
  const lines: string[] = [];
  return { lines, logger: { warn: (text: string) => void lines.push(text) } };
};

describe('warnings', () => {
  test('each kind comes at a bounded rate, with the number of those in between', async () => {
    const clock = new ManualClock();
    const { lines, logger } = logged();
    const warn = new Warnings(clock, logger).of('consumer group g');
    for (let i = 0; i < 500; i++) warn(new TypeError(`message ${i}`));
    warn(new LedgerError('TOPIC_NOT_FOUND', 'no topic "t"'));
    expect(lines).toHaveLength(2);
    expect(lines[0]).toMatch(/^ledgermq: consumer group g: TypeError: message 0\n\s+at /);
    expect(lines[1]).toBe('ledgermq: consumer group g: TOPIC_NOT_FOUND: no topic "t"');
    await clock.run(10_000);
    warn(new TypeError('again'));
    expect(lines[2]).toContain('(and 499 more like it since the last one)');
  });

  test('a thrown object without a prototype is logged like others', () => {
    const { lines, logger } = logged();
    new Warnings(new ManualClock(), logger).of('g')(Object.assign(Object.create(null), { message: 'down' }));
    expect(lines).toEqual(['ledgermq: g: down']);
  });

  test('the causes of an error follow its stack', () => {
    const { lines, logger } = logged();
    new Warnings(new ManualClock(), logger).of('g')(
      new TypeError('fetch failed', { cause: new Error('connect ECONNREFUSED') }),
    );
    expect(lines[0]).toMatch(
      /^ledgermq: g: TypeError: fetch failed\n\s+at .*\n {2}caused by Error: connect ECONNREFUSED$/s,
    );
  });

  test('kinds that never end take no more than their capacity', () => {
    const { lines, logger } = logged();
    const warnings = new Warnings(new ManualClock(), logger);
    for (let i = 0; i < 300; i++) warnings.warn(`kind ${i}`, () => String(i));
    warnings.warn('kind 299', () => 'known');
    warnings.warn('kind 0', () => 'forgotten');
    expect(lines.slice(300)).toEqual(['ledgermq: forgotten']);
  });

  test('without onError a handler that throws and a topic that does not exist are logged; with one they are not', async () => {
    const failing = async (more: object): Promise<string[]> => {
      const group = new ScriptedGroup();
      const { lines, logger } = logged();
      const client = group.client({ logger });
      const handler = (): never => {
        throw new Error('broken');
      };
      const consumer = client.consumer({
        group: 'g',
        topics: ['t', 'orderz'],
        consumeFromWhere: 'first',
        handler,
        ...more,
      });
      void consumer.start();
      await group.clock.run(100);
      group.assign({
        group: 'g',
        member: '',
        epoch: 1,
        queues: [{ topic: 't', queueId: 0, epoch: 1, committedOffset: 0 }],
        revoking: [],
      });
      const sent = client.producer().send({ topic: 't', body: 'x' });
      await group.clock.run(500);
      await sent;
      const closed = client.close();
      await group.clock.run(20_000);
      await closed;
      return lines;
    };
    const lines = await failing({});
    expect(lines).toContainEqual(
      expect.stringMatching(/^ledgermq: consumer group g: attempt 1 at [0-9A-F]{32} has failed: Error: broken\n/),
    );
    expect(lines.some((line) => line.includes('TOPIC_NOT_FOUND: no topic "orderz"'))).toBe(true);
    expect(await failing({ onError: () => {} })).toEqual([]);
  });
});

describe('errors after a wait', () => {
  test('a send that finds no broker says which addresses were tried, and what each answered', async () => {
    const group = new ScriptedGroup();
    const { lines, logger } = logged();
    const endpoints = ['ws://nowhere:1', 'ws://elsewhere:2'];
    const client = group.client({ endpoints, logger });
    const failures = Promise.all(
      [
        client.producer({ deliveryTimeoutMs: 5_000 }).send({ topic: 't', body: 'x' }),
        client.connect(),
        client.admin().clusterStatus(),
      ].map((asked) =>
        asked.then(
          () => 'done',
          (error: LedgerError) => error.message,
        ),
      ),
    );
    await group.clock.run(20_000);
    for (const message of await failures) {
      expect(message).toMatch(/^NO_ROUTE: /);
      for (const endpoint of endpoints) expect(message).toContain(`${endpoint}: connection refused`);
    }
    // Not only after the wait.
    expect(lines[0]).toContain('no broker answers (ws://nowhere:1: connection refused');
    await client.close();
  });

  test('a send to a group whose leader is gone names its replicas', async () => {
    const group = new ScriptedGroup();
    const client = group.client();
    const producer = client.producer({ deliveryTimeoutMs: 5_000 });
    const first = producer.send({ topic: 't', body: 'x' });
    await group.clock.run(100);
    await first;
    for (const replicaId of [1, 2, 3]) group.kill(replicaId);
    await group.clock.run(1_000);
    const failure = producer.send({ topic: 't', body: 'y' }).then(String, String);
    await group.clock.run(10_000);
    expect(await failure).toContain(
      'not stored within deliveryTimeoutMs 5000: NO_ROUTE: no leader of broker group "g" answers (ws://a:1: ',
    );
    const closed = client.close();
    await group.clock.run(10_000);
    await closed;
  });

  test('connect() resolves when a broker has answered', async () => {
    const group = new ScriptedGroup();
    const client = group.client();
    const connected = client.connect();
    await group.clock.run(100);
    await connected;
    await client.close();
    await expect(client.connect()).rejects.toMatchObject({ code: 'CLOSED' });
  });
});

/** Uses real sockets, because the reported reason depends on how Node and ws describe the port's response. */
describe('a wrong port is recognised by what it answers', () => {
  const io = nodeIo();
  const HOST = '127.0.0.1';
  const dialled = (url: string): Promise<string | undefined> =>
    new Promise((resolve) => {
      io.net.dialFrames(url, 1_000, { onFrame: () => {}, onClose: (_connection, reason) => resolve(reason) });
    });
  const answering = async (answer: string | null): Promise<{ port: number; close(): Promise<void> }> =>
    io.net.listenStream(HOST, 0, () => ({
      onData: (connection) => {
        if (answer !== null) connection.write(Buffer.from(answer));
        else connection.destroy();
      },
      onClose: () => {},
    }));

  test.each([
    [
      'an HTTP server',
      'HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n',
      'ws',
      /an HTTP server that is not a broker answers there, with status 404/,
    ],
    ['a port that answers in another protocol', '\x15\x03\x03\x00\x02\x02\x16', 'ws', /it does not speak HTTP/],
    ['a port that hangs up', null, 'ws', /it ended the connection without an answer/],
    ['a port without TLS', 'HTTP/1.1 400 Bad Request\r\n\r\n', 'wss', /it does not speak TLS: give ws:\/\//],
  ])('%s', async (_what, answer, scheme, told) => {
    const server = await answering(answer);
    expect(await dialled(`${scheme}://${HOST}:${server.port}`)).toMatch(told);
    await server.close();
  });

  test('a port that nobody listens on', async () => {
    const server = await answering(null);
    await server.close();
    expect(await dialled(`ws://${HOST}:${server.port}`)).toBe('connection refused: nothing listens there');
  });
});
