import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { ResponseCode } from '../../../../../src/gateway/rocketmq/remoting/codes.ts';
import { type ClientOptions, LedgerClient } from '../../../../../src/index.ts';
import { TestClient } from '../../../../tools/support/gateway/test-client.ts';
import { TestGroup } from '../../../../tools/support/server/group.ts';

const PATIENT = { timeout: 30_000 };
const JAVA_4 = { version: 409 };

/** Unless the flags say otherwise, a gateway that lingers without need does so for longer than the test may take. */
async function startGroup(flags: TestGroup['flags'] = {}): Promise<TestGroup> {
  const group = await TestGroup.make('info');
  group.flags = { remotingLingerMs: 600_000, autoCreateTopics: 'on', ...flags };
  await group.start(1, 2, 3);
  await group.ready();
  return group;
}

const portOf = (group: TestGroup, replicaId: number): number => group.config(replicaId).port + 3;
const send = async (client: TestClient): Promise<number> =>
  (await client.ask('sendMessageV2', { b: 'T', e: 0 }, 'x')).code;
const untilServed = (client: TestClient): Promise<void> => expect.poll(() => send(client), PATIENT).toBe(0);
const untilLingering = ({ lines }: TestGroup): Promise<void> =>
  expect.poll(() => lines.join(), PATIENT).toContain('gateway lingers');

async function stop({ servers }: TestGroup, replicaId: number): Promise<void> {
  await servers.get(replicaId)?.drain();
  await servers.get(replicaId)?.stop();
}

async function routedPort(client: TestClient): Promise<number> {
  const { body } = await client.ask('getRouteInfoByTopic', { topic: 'T' });
  return Number(JSON.parse(body.toString()).brokerDatas[0].brokerAddrs[0].split(':')[1]);
}

test('a stopped replica leaves the routes, and its clients are served until they leave', async () => {
  await using group = await startGroup();
  const first = new TestClient(portOf(group, 1));
  await untilServed(first);
  const port = await routedPort(first);
  first.socket.destroy();
  const routed = [1, 2, 3].find((replicaId) => portOf(group, replicaId) === port) as number;
  const client = new TestClient(port);
  await untilServed(client);
  const stopped = stop(group, routed);
  while (!group.lines.join().includes('gateway lingers')) expect(await send(client)).toBe(0);
  expect(await send(client)).toBe(0);
  await using elsewhere = new TestClient(portOf(group, (routed % 3) + 1));
  for (const asking of [client, elsewhere]) await expect.poll(() => routedPort(asking), PATIENT).not.toBe(port);
  const pages = await Promise.all(['/livez', '/readyz', '/metrics'].map((path) => group.get(routed, path)));
  expect(pages.map(({ status }) => status)).toEqual([200, 503, 200]);
  client.socket.destroy();
  await stopped;
});

test('a user can log in after the replica has stopped, and the wait ends when the whole group stops', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'ledgermq-stopping-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const [file, password] = [join(directory, 'secret'), '0123456789abcdef'.repeat(4)];
  writeFileSync(file, password);
  await using group = await startGroup({ clientAccess: 'enforce', adminPasswordFile: file, signingKeyFile: file });
  const options: ClientOptions = { endpoints: group.endpoints(), credentials: { user: 'admin', password } };
  await using native = new LedgerClient(options);
  await native.admin().createTopic('T');
  for (const user of ['early', 'late'])
    await native
      .admin()
      .users()
      .create(user, { password, rocketmqClients: true, permissions: [{ resource: 'Topic:T', actions: ['Pub'] }] });
  await using early = new TestClient(portOf(group, 1), { login: ['early', password] });
  await untilServed(early);
  const stopped = stop(group, 1);
  await untilLingering(group);
  await using late = new TestClient(portOf(group, 1), { login: ['late', password] });
  await untilServed(late);
  await Promise.all([stopped, stop(group, 2), stop(group, 3)]);
});

test('a client that stays is disconnected after remotingLingerMs', async () => {
  await using group = await startGroup({ remotingLingerMs: 100 });
  const client = new TestClient(portOf(group, 1));
  await untilServed(client);
  await Promise.all([stop(group, 1), once(client.socket, 'close')]);
});

test('behind a load balancer, new clients are asked to reconnect, and old ones can send until they pause', async () => {
  await using group = await startGroup({ remotingAddresses: 'localhost:7463' });
  const [old, recent] = [new TestClient(portOf(group, 1), JAVA_4), new TestClient(portOf(group, 1))];
  await untilServed(old);
  const pull = {
    consumerGroup: 'g',
    topic: 'T',
    queueId: 1,
    queueOffset: 0,
    maxMsgNums: 1,
    sysFlag: 2,
    suspendTimeoutMillis: 15_000,
  };
  /**
   * Pulls of a missing topic of retries stay open for a second, so the connection has no pause however slow this test
   * is.
   */
  const refusalFor = async (client: TestClient): Promise<number> => {
    for (;;) {
      client.tell('pullMessage', { ...pull, topic: '%RETRY%g', queueId: 0 });
      const { code } = await client.ask('pullMessage', { ...pull, suspendTimeoutMillis: 20 });
      if (code !== ResponseCode.PULL_NOT_FOUND) return code;
    }
  };
  const refusals = Promise.all([old, recent].map(refusalFor));
  await untilServed(recent);
  const stopped = stop(group, 1);
  expect(await refusals).toEqual([ResponseCode.SERVICE_NOT_AVAILABLE, ResponseCode.GO_AWAY]);
  expect(await Promise.all([old, recent].map(send))).toEqual([0, ResponseCode.GO_AWAY]);
  await stopped;
});
