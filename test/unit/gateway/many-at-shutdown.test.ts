/** A gateway with many connections stops over several turns of the event loop. */

import { setImmediate as promisesRun } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import type { RequestHandler, Session } from '../../../src/broker/requests/session.ts';
import { ClientSession } from '../../../src/gateway/client-session.ts';
import { NativeGateway } from '../../../src/gateway/native.ts';
import { decodeBrokerFrame, encodeRequest } from '../../../src/protocol/frame.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { countingScheduler } from '../../tools/support/counting-scheduler.ts';
import { FakeClock, type FakeConnection, FakeNet } from '../../tools/support/gateway/fake-world.ts';

const CLIENTS = 200;
const HELLO = { minVersion: 1, maxVersion: 1, clientId: 'c', namespace: '', zone: '', agent: '' };
const PULL = {
  topic: 't',
  queueId: 0,
  offset: 0,
  maxBytes: 1,
  maxMessages: 1,
  waitMs: 60_000,
  group: '',
  member: '',
  epoch: 0,
  tagHashes: [],
};

const send = (oneWay: boolean): Uint8Array =>
  encodeRequest(
    Op.send,
    2,
    0,
    { oneWay, replication: 0, parts: [{ topic: 't', queueId: 0, sizeBytes: 1 }] },
    new Uint8Array(1),
  );
const kinds = ({ sent }: FakeConnection): string[] => sent.map((frame) => decodeBrokerFrame(frame, () => Op.ping).kind);

async function gatewayWith(count: number) {
  const [clock, net] = [new FakeClock(), new FakeNet()];
  /** The session of each request that has reached the broker. */
  const asked: Session[] = [];
  const nothing = (): null => null;
  const greeting = { clusterId: 'x', brokerName: 'a', replicaId: 1, maxBatchBytes: 1_000 };
  const handler: RequestHandler = {
    greeting,
    opened: nothing,
    request: (from) => void asked.push(from),
    drained: nothing,
    closed: nothing,
  };
  const gateway = await NativeGateway.listen({
    clock,
    scheduler: countingScheduler(clock, 64),
    net,
    handler,
    host: '',
    port: 0,
  });
  const clients = Array.from({ length: count }, () => net.connect());
  for (const client of clients) {
    client.receive(encodeRequest(Op.hello, 1, 0, HELLO));
    client.sent.length = 0;
  }
  const turns = async (turnCount: number): Promise<void> => {
    for (let i = 0; i < turnCount; i++) {
      clock.endTurn();
      await promisesRun();
    }
  };
  return {
    clock,
    net,
    gateway,
    asked,
    clients,
    first: clients[0] as FakeConnection,
    last: clients.at(-1) as FakeConnection,
    turns,
  };
}

test('drain() notifies all clients before it closes any, a part of them in each turn', async () => {
  const { gateway, clients, first, last, turns } = await gatewayWith(CLIENTS);
  void gateway.drain(5_000);
  expect([kinds(first), kinds(last)]).toEqual([['push'], []]);
  for (let i = 0; i < 20 && !first.closing; i++) await turns(1);
  expect([first.closing, kinds(last), last.closing]).toEqual([true, ['push'], false]);
  await turns(20);
  expect(clients.filter((client) => client.closing && kinds(client).join() === 'push').length).toBe(CLIENTS);
});

test('the parked pulls of one client are refused over several turns', async () => {
  const { gateway, first, turns } = await gatewayWith(1);
  for (let id = 2; id < 1_002; id++) first.receive(encodeRequest(Op.pull, id, 0, PULL));
  await turns(20);
  void gateway.drain(5_000);
  expect(first.sent.length).toBeLessThan(500);
  await turns(20);
  expect([kinds(first).filter((kind) => kind === 'error').length, first.closing]).toEqual([1_000, true]);
});

test('a one-way send is handled until its client has been notified', async () => {
  const { gateway, asked, first, last, turns } = await gatewayWith(CLIENTS);
  void gateway.drain(5_000);
  for (const client of [first, last]) client.receive(send(true));
  await turns(20);
  expect(asked.map(({ id }) => id)).toEqual([CLIENTS]);
});

test('an acknowledgement that comes while other connections are being closed is sent', async () => {
  const { clock, gateway, asked, clients, first, last, turns } = await gatewayWith(CLIENTS);
  last.receive(send(false));
  void gateway.drain(5_000);
  await turns(20);
  clock.advance(5_000);
  await promisesRun();
  expect([first.closing, last.closing]).toEqual([true, false]);
  const before = clients.at(-2) as FakeConnection;
  before.close = () => asked[0]?.sendAck(2, 0, 0, 0);
  await turns(20);
  expect([kinds(last), last.closing]).toEqual([['push', 'sendAcks'], true]);
});

test('drain() waits for the last answer without a pass over all sessions after each', async () => {
  const { gateway, asked, clients, first, turns } = await gatewayWith(CLIENTS);
  for (const client of clients) client.receive(encodeRequest(Op.ping, 2, 0, {}));
  await turns(20);
  void gateway.drain(5_000);
  await turns(20);
  const looks = vi.spyOn(ClientSession.prototype, 'pending', 'get');
  for (const session of asked.slice(1)) session.respond(Op.ping, 2, {});
  const lookCount = looks.mock.calls.length;
  looks.mockRestore();
  expect(lookCount).toBeLessThan(5 * CLIENTS);
  await turns(20);
  expect(first.closing).toBe(false);
  asked[0]?.respond(Op.ping, 2, {});
  await turns(1);
  expect(first.closing).toBe(true);
});

test('close() destroys a part of the connections in each turn, also those that come meanwhile', async () => {
  const { net, gateway, first, last, turns } = await gatewayWith(CLIENTS);
  const closed = gateway.close();
  expect([first.closed, last.closed]).toEqual([true, false]);
  net.connect();
  await turns(20);
  await closed;
  expect([gateway.counts().connections, net.listening]).toEqual([0, false]);
});
