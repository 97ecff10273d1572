import { expect, test } from 'vitest';
import type { AccessMode } from '../../../../src/broker/admin/access/access.ts';
import { Accounts } from '../../../../src/broker/admin/access/accounts.ts';
import { Logins } from '../../../../src/broker/admin/access/logins.ts';
import { Relays } from '../../../../src/gateway/relay/relays.ts';
import type { FrameHandlers } from '../../../../src/io/net.ts';
import { NodeRandom } from '../../../../src/io/node/random.ts';
import { relayProof } from '../../../../src/protocol/access/origin-proof.ts';
import { type BrokerFrame, encodeRequest, encodeResponse } from '../../../../src/protocol/frame.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { countingScheduler } from '../../../tools/support/counting-scheduler.ts';
import { FakeClock, FakeConnection } from '../../../tools/support/gateway/fake-world.ts';
import { userOf } from '../../../tools/support/users.ts';
import { CLIENT_ADDRESS, endpointOf, RelayWorld, SECRET } from './relay-world.ts';

const HELLO = { minVersion: 1, maxVersion: 1, clientId: 'c', namespace: '', zone: '', agent: 'test' };
const hello = (relay?: string): Uint8Array =>
  encodeRequest(Op.hello, 1, 0, relay === undefined ? HELLO : { ...HELLO, relay });
const farewell = (frames: readonly BrokerFrame[]): string =>
  JSON.stringify(frames.filter(({ kind }) => kind === 'push'));

function loginsOf(mode: AccessMode): Logins {
  const users = new Map([['shop', userOf('shop', { dnsNames: ['shop.example'] })]]);
  return new Logins(new Accounts(users, () => null, Buffer.from('decoys')), mode, new NodeRandom(), () => undefined);
}

test('the replica sees the address and the certificate of the client, over a hop with TLS', async () => {
  const world = new RelayWorld();
  const [, leader] = await world.startAll(() => ({ logins: loginsOf('enforce') }));
  world.certificate = { holds: (names) => names.includes('shop.example'), dnsNames: () => ['shop.example'] };
  world.client({ endpoints: 'wss://outside:1', credentials: () => ({ user: 'shop' }) });
  await world.clock.run(100);
  expect(leader.sessions).toMatchObject([{ address: CLIENT_ADDRESS, identity: { user: 'shop' } }]);
  expect(leader.sessions[0]?.identity?.tls?.holds(['billing.example'])).toBe(false);
  expect(new Set(world.brokerDials)).toEqual(new Set(['wss://b2:7460', 'wss://b3:7460']));
});

test('a client without TLS gets a hop without TLS, whatever it writes, so that the replica can reject it', async () => {
  const world = new RelayWorld();
  await world.startAll();
  await (await world.raw(1))(hello('wss://b2:7460'));
  expect(world.brokerDials).toEqual(['ws://b2:7460']);
});

test('a broker dials neither an address outside its routes, nor for a client that has not logged in, nor for a relay', async () => {
  const world = new RelayWorld();
  const [first] = await world.startAll((id) => (id === 3 ? { logins: loginsOf('enforce') } : {}));
  expect(farewell(await (await world.raw(1))(hello('ws://elsewhere:7460')))).toContain('knows no running replica');
  expect(farewell(await (await world.raw(3))(hello(endpointOf(2))))).toContain('did not log in');
  expect([world.brokerDials, first.gateway.relays?.failures.unknown]).toEqual([[], 1]);
  const send = await world.raw(1);
  await send(hello(endpointOf(2)));
  expect(farewell(await send(hello(endpointOf(3))))).toContain('cannot be relayed again');
  expect(world.brokerDials).toEqual([endpointOf(2)]);
});

test('an origin needs a proof with the peer secret, for this connection and these values', async () => {
  const world = new RelayWorld();
  const [first] = await world.startAll(() => ({ relays: { secrets: { secret: 'next', secretAlso: SECRET } } }));
  const address = '192.0.2.1:1';
  const claim = async (proofFor: (nonce: string) => string): Promise<string> => {
    const send = await world.raw(1);
    const [answer] = await send(encodeRequest(Op.relay, 1, 0, {}), Op.relay);
    const proof = proofFor((answer as { body: { nonce: string } }).body.nonce);
    const refusal = farewell(
      await send(encodeRequest(Op.relay, 2, 0, { client: { address, dnsNames: [], proof } }), Op.relay),
    );
    await send(hello());
    return refusal;
  };
  let recorded = '';
  const genuine = (nonce: string): string => {
    recorded = relayProof(SECRET, nonce, address, []);
    return recorded;
  };
  expect(await claim(genuine)).toBe('[]');
  for (const proofFor of [
    () => recorded,
    (nonce: string) => relayProof('', nonce, address, []),
    (nonce: string) => relayProof(SECRET, nonce, '192.0.2.2:1', []),
    (nonce: string) => relayProof(SECRET, nonce, address, ['shop.example']),
  ])
    expect(await claim(proofFor)).toContain('another peerSecret');
  expect(first.sessions).toMatchObject([{ address }]);
});

test('without a peer secret the origin is not believed, and a broker that enforces permissions rejects the relay', async () => {
  const world = new RelayWorld();
  const [, leader] = await world.startAll((id) => ({
    relays: { secrets: { secret: '' } },
    logins: loginsOf(id === 3 ? 'enforce' : 'open'),
  }));
  const core = world.client();
  await world.clock.run(100);
  expect(leader.sessions).toMatchObject([{ address: 'via-127.0.0.1:9' }]);
  expect(core.router.replica('a', 3)?.trouble).toContain('relays need a peerSecret');
});

test('relays are limited, and each counts as two connections', async () => {
  const world = new RelayWorld();
  const [first] = await world.startAll((id) =>
    id === 1 ? { relays: { maxRelays: 1 } } : { limits: { maxConnections: id === 3 ? 2 : 10 } },
  );
  await (await world.raw(1))(hello(endpointOf(2)));
  expect(farewell(await (await world.raw(1))(hello(endpointOf(2))))).toContain('limit of 1 relays (setting maxRelays)');
  expect(first.gateway.relays).toMatchObject({ count: 1, failures: { limit: 1 } });
  await (await world.raw(3))(hello(endpointOf(2)));
  expect(farewell(await (await world.raw(3))(hello()))).toContain('limit of 2 client connections');
});

test('clients that connect at once and then ask for relays stay within maxConnections', async () => {
  const world = new RelayWorld();
  const [first] = await world.startAll((id) => (id === 1 ? { limits: { maxConnections: 4 } } : {}));
  const clients = [await world.raw(1), await world.raw(1), await world.raw(1)];
  const farewells: string[] = [];
  for (const send of clients) farewells.push(farewell(await send(hello(endpointOf(2)))));
  expect(farewells).toEqual(['[]', expect.stringContaining('limit of 4 client connections'), '[]']);
  expect(first.gateway.relays?.count).toBe(2);
});

/** Relays whose replicas are played by the test. */
function withFakeReplicas() {
  const clock = new FakeClock();
  const dialFrames = (_url: string, _maxBytes: number, handlers: FrameHandlers) => {
    replicas.push(Object.assign(new FakeConnection(), { handlers }));
    return replicas.at(-1) as FakeConnection;
  };
  const replicas: FakeConnection[] = [];
  const cluster = { own: '', find: (address: string) => address, knownBrokers: () => [] };
  const ports = { clock, scheduler: countingScheduler(clock), random: new NodeRandom(), net: { dialFrames } };
  const relays = new Relays({ ...ports, cluster, secrets: { secret: SECRET }, maxRelays: 10 });
  const open = () => {
    const client = new FakeConnection();
    const relay = relays.open(client, { address: CLIENT_ADDRESS }, endpointOf(2));
    return { client, relay, replica: replicas.at(-1) as FakeConnection };
  };
  return { clock, relays, open };
}

test('when all relays together hold too much, the fullest are closed', () => {
  const { relays, open } = withFakeReplicas();
  const opened = [3_000_000, 2_000_000, 10].map((bytes) => {
    const { client, replica } = open();
    for (const step of [1, 2]) replica.receive(encodeResponse(Op.relay, step, { nonce: 'n' }));
    client.reading = false;
    replica.receive(new Uint8Array(bytes));
    return { client, replica };
  });
  relays.relieve(2_500_000);
  const states = opened.map(({ client, replica }) =>
    client.closed && replica.closed ? 'closed' : replica.paused ? 'paused' : 'read',
  );
  expect([states, relays.failures.congested]).toEqual([['closed', 'paused', 'read'], 1]);
});

test('frames wait for the handshake, and a replica that does not answer is given up', () => {
  const { clock, relays, open } = withFakeReplicas();
  const { client, relay, replica } = open();
  relay?.fromClient(hello());
  expect([client.paused, replica.sent]).toEqual([true, []]);
  clock.advance(2_500);
  expect([client.closing, client.paused, replica.closed, relays.failures.unreachable]).toEqual([true, false, true, 1]);
});
