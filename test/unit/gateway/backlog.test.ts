import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { Request, RequestHandler, Session } from '../../../src/broker/requests/session.ts';
import type { GatewayLimits } from '../../../src/gateway/limits.ts';
import { NativeGateway } from '../../../src/gateway/native.ts';
import { NodeClock } from '../../../src/io/node/clock.ts';
import { NodeNet } from '../../../src/io/node/net.ts';
import { ERRORS } from '../../../src/protocol/errors.ts';
import { decodeBrokerFrame, encodeRequest } from '../../../src/protocol/frame.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { countingScheduler } from '../../tools/support/counting-scheduler.ts';
import { BrokerHarness } from '../../tools/support/fake-broker.ts';
import { FakeClock, type FakeConnection, FakeNet } from '../../tools/support/gateway/fake-world.ts';

const range = (count: number, from = 0): number[] => Array.from({ length: count }, (_, i) => from + i);
const REQUESTS_PER_TURN = 8;
const TOPICS = range(3).map((i) => `t${i}`);
const PULL = {
  topic: 'T',
  queueId: 0,
  offset: 0,
  maxBytes: 1,
  maxMessages: 1,
  group: '',
  member: '',
  epoch: 0,
  tagHashes: [],
};

const hello = (clientId: string): Uint8Array =>
  encodeRequest(Op.hello, 0, 0, { minVersion: 1, maxVersion: 1, clientId, namespace: '', zone: '', agent: '' });
const join = (id: number): Uint8Array =>
  encodeRequest(Op.groupJoin, id, 0, {
    group: 'g',
    member: 'm',
    topics: TOPICS,
    strategy: 'sticky',
    sessionTimeoutMs: 0,
  });
const ping = (id: number): Uint8Array => encodeRequest(Op.ping, id, 0, {});
const send = (id: number, sizeBytes: number, oneWay = false): Uint8Array =>
  encodeRequest(
    Op.send,
    id,
    0,
    { oneWay, replication: 0, parts: [{ topic: 't', queueId: 0, sizeBytes }] },
    new Uint8Array(sizeBytes),
  );

/** Records the requests and the closes, and answers nothing. */
class Recorder implements RequestHandler {
  readonly greeting = { clusterId: 'x', brokerName: 'a', replicaId: 1, maxBatchBytes: 1_000 };
  readonly sessions = new Map<string, Session>();
  readonly seen: [client: string, what: number | 'closed'][] = [];

  opened(session: Session): null {
    this.sessions.set(session.clientId, session);
    return null;
  }
  request(session: Session, { requestId }: Request): void {
    this.seen.push([session.clientId, requestId]);
  }
  drained(): void {}
  closed(session: Session): void {
    this.seen.push([session.clientId, 'closed']);
  }
  of(client: string): (number | 'closed')[] {
    return this.seen.filter(([id]) => id === client).map(([, what]) => what);
  }
}

async function world(limits: Partial<GatewayLimits> = {}, handler?: RequestHandler, rowsPerTurn = REQUESTS_PER_TURN) {
  const [clock, net, broker] = [new FakeClock(), new FakeNet(), new Recorder()];
  const scheduler = countingScheduler(clock, rowsPerTurn);
  const gateway = await NativeGateway.listen({
    clock,
    scheduler,
    net,
    handler: handler ?? broker,
    host: '',
    port: 0,
    limits,
  });
  const client = (name: string, frames: Uint8Array[] = []): FakeConnection => {
    const connection = net.connect();
    for (const frame of [hello(name), ...frames]) connection.receive(frame);
    return connection;
  };
  /** @returns by how much the count grew in each turn */
  const turns = (count = (): number => broker.seen.length): number[] =>
    range(50).map(() => {
      const before = count();
      clock.endTurn();
      return count() - before;
    });
  return { clock, scheduler, broker, gateway, client, turns };
}

test('requests of many connections are spread over turns', async () => {
  const { broker, gateway, client, turns } = await world();
  const connections = range(40).map((i) => client(`c${i}`));
  for (const connection of connections) connection.receive(join(1));
  const atOnce = broker.seen.length;
  expect([gateway.pausedConnections, gateway.traffic.framesPostponed]).toEqual([40 - atOnce, 40 - atOnce]);
  expect(gateway.counts().pendingRequests).toBe(40);
  const [first, ...later] = turns();
  expect(Math.max(atOnce + (first as number), ...later)).toBeLessThan(10);
  expect(broker.seen).toEqual(range(40).map((i) => [`c${i}`, 1]));
  expect(connections.some(({ paused }) => paused)).toBe(false);
});

test('requests that arrive while others wait do not overtake them, although the turn has budget', async () => {
  const { broker, client, clock, turns } = await world();
  client('a', range(20).map(ping));
  clock.endTurn();
  client('b', [ping(1)]);
  expect(broker.of('b')).toEqual([]);
  turns();
  expect([broker.of('a'), broker.of('b')]).toEqual([range(20), [1]]);
});

test('requests within the budget do not wait, however long the load lasts', async () => {
  const { broker, gateway, client, clock } = await world();
  const connection = client('a');
  for (const turn of range(10)) {
    for (const id of range(7, 7 * turn)) connection.receive(send(id, 1_024));
    expect(broker.seen).toHaveLength(7 * (turn + 1));
    clock.endTurn();
  }
  expect(gateway.traffic.framesPostponed).toBe(0);
});

test('many short backlogs share a turn with a long one', async () => {
  const { broker, scheduler, client, clock } = await world({}, undefined, 512);
  scheduler.shouldYield(512);
  client('long', range(900).map(ping));
  for (const i of range(20)) client(`c${i}`, [ping(1)]);
  for (const _ of range(2)) clock.endTurn();
  expect([broker.of('c19'), broker.of('long').length < 900]).toEqual([[1], true]);
  expect(broker.seen.findIndex(([name]) => name === 'c19')).toBeLessThan(100);
});

test('each connection keeps its order, and a short backlog does not wait for a long one', async () => {
  const { broker, client, turns } = await world();
  const frames = range(100).map((id) => (id % 2 === 0 ? join(id) : ping(id)));
  const long = client('long', frames);
  client('short', range(20).map(ping));
  expect(broker.of('short')).toEqual([]);
  long.receive(ping(100));
  turns();
  expect([broker.of('long'), broker.of('short')]).toEqual([range(101), range(20)]);
  expect(broker.seen.findLastIndex(([name]) => name === 'short')).toBeLessThanOrEqual(40 + 2 * REQUESTS_PER_TURN);
});

test('a connection is read again only when no frame waits and its send window has capacity', async () => {
  const { broker, client, turns } = await world({ sendWindowBytes: 100 });
  const [a, b] = ['a', 'b'].map((name) => client(name, [send(100, 200)])) as [FakeConnection, FakeConnection];
  for (const connection of [a, b]) for (const id of range(20)) connection.receive(join(id));
  broker.sessions.get('a')?.sendAck(100, 0, 0, 0);
  expect([a.paused, b.paused]).toEqual([true, true]);
  turns();
  expect([a.paused, b.paused]).toEqual([false, true]);
});

test('frames that arrived before the client closed are handled before its session ends', async () => {
  const { broker, gateway, client, turns } = await world();
  client('a', [...range(20).map((id) => send(id, 1)), send(20, 1, true)]).destroy();
  expect(broker.of('a').length).toBeLessThan(20);
  turns();
  expect([broker.of('a'), gateway.counts().connections]).toEqual([[...range(21), 'closed'], 0]);
});

test('a join that waits when its client closes is dropped: it would take the member from its next connection', async () => {
  const { broker, client, turns } = await world();
  client('a', [...range(20).map(join), send(20, 1, true)]).destroy();
  const handled = broker.of('a');
  turns();
  expect(broker.of('a')).toEqual([...handled, 20, 'closed']);
});

test('a session that is muted, or whose client is gone, takes no more answers', async () => {
  const { broker, client } = await world();
  client('muted');
  client('gone', range(20).map(join)).destroy();
  broker.sessions.get('muted')?.mute();
  for (const session of broker.sessions.values())
    expect([session.closed, session.isEnding, session.congested]).toEqual([false, true, true]);
});

test('waiting frames are dropped after a malformed one, and when the broker ends the session', async () => {
  const { broker, client, turns } = await world();
  const bad = client('bad', [...range(20).map(join), Uint8Array.of(9), ping(20)]);
  const ended = client('ended', [ping(1)]);
  broker.sessions.get('ended')?.end('NO_PERMISSION', 'why');
  expect(ended.paused).toBe(false);
  turns();
  expect([broker.of('bad'), bad.closing, broker.of('ended')]).toEqual([range(20), true, []]);
});

test('close() drops waiting frames, also those of a client that is gone', async () => {
  const { broker, gateway, client, turns } = await world();
  client('busy', range(20).map(join));
  client('open', [ping(1)]);
  client('gone', [ping(1)]).destroy();
  const closed = gateway.close();
  turns();
  await closed;
  expect(gateway.counts().connections).toBe(0);
  expect([broker.of('open'), broker.of('gone')]).toEqual([['closed'], ['closed']]);
});

test('drain() refuses waiting requests, handles the one-way sends that came before it, and closes afterwards', async () => {
  const { broker, gateway, client, clock, turns } = await world();
  const busy = client('busy');
  for (let id = 0; !busy.paused; id++) busy.receive(send(id, 1, true));
  const connection = client('a', [...range(20, 10).map(ping), ping(1), send(2, 1, true)]);
  void gateway.drain(5_000);
  while (connection.sent.length < 2) clock.endTurn();
  connection.receive(send(3, 1, true));
  await nextTurn();
  expect(connection.closing).toBe(false);
  turns();
  await nextTurn();
  expect([broker.of('a').slice(-1), broker.of('a').includes(1), connection.closing]).toEqual([[2], false, true]);
  const last = decodeBrokerFrame(connection.sent.at(-1) as Uint8Array, () => Op.ping);
  expect(last).toMatchObject({ requestId: 1, error: ERRORS.NOT_READY.number });
});

test('waiting frames count against the bound for all clients', async () => {
  const { broker, client, clock, turns } = await world({ maxBufferBytes: 100_000 });
  const small = client('small', range(20).map(join));
  const large = client('large', [send(1, 250_000)]);
  clock.advance(1_000);
  turns();
  expect([small.closed, large.closed, broker.of('large')]).toEqual([false, true, ['closed']]);
});

test('the pulls that waited for a congested session are answered over several turns', async () => {
  const leader = BrokerHarness.ready({ T: 1 });
  const { client, turns } = await world({ maxConnectionBufferBytes: 1_000 }, leader.broker, 1_024);
  const connection = client('a');
  connection.reading = false;
  for (let id = 10_000; connection.bufferedBytes <= 1_000; id++) connection.receive(ping(id));
  for (const id of range(5_000)) connection.receive(encodeRequest(Op.pull, id, 0, { ...PULL, waitMs: 0 }));
  turns();
  connection.sent.length = 0;
  connection.reading = true;
  connection.take();
  expect(Math.max(connection.sent.length, ...turns(() => connection.sent.length))).toBeLessThan(2_000);
  expect(connection.sent.map((frame) => decodeBrokerFrame(frame, () => Op.pull))).toMatchObject(
    range(5_000).map((requestId) => ({ requestId })),
  );
});

test('over real sockets: a burst and the close behind it arrive in order', async () => {
  const [broker, net] = [new Recorder(), new NodeNet()];
  const closed = Promise.withResolvers<void>();
  broker.closed = () => closed.resolve();
  const clock = new NodeClock();
  const gateway = await NativeGateway.listen({
    clock,
    scheduler: countingScheduler(clock, 16),
    net,
    handler: broker,
    host: '127.0.0.1',
    port: 0,
  });
  net.dialFrames(`ws://127.0.0.1:${gateway.port}`, 1 << 24, {
    onOpen: (connection) => connection.send(hello('a')),
    onFrame: (connection) => {
      for (const id of range(3_000)) connection.send(send(id, 100, true));
      connection.close();
    },
    onClose: () => undefined,
  });
  await closed.promise;
  expect([broker.of('a'), gateway.traffic.framesPostponed > 0]).toEqual([range(3_000), true]);
  await gateway.close();
});
