import { expect, test } from 'vitest';
import { withEnvironment } from '../../../../src/client/connections/endpoints.ts';
import type { BrokerRoute } from '../../../../src/protocol/operations/routes.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { endpointOf, RelayWorld, SEED } from './relay-world.ts';

test.each([
  ['refused', 100],
  ['silent', 1_100],
] as const)(
  'a client whose direct dials are %s reaches each replica within %i ms, and says so once',
  async (way, withinMs) => {
    const world = new RelayWorld();
    const [entry] = await world.startAll();
    world.direct = () => way;
    const core = world.client();
    await world.clock.run(10);
    const asked = Promise.all([1, 2, 3].map((id) => core.askReplica(endpointOf(id), Op.ping, {})));
    await world.clock.run(withinMs);
    await asked;
    expect([1, 2, 3].map((id) => core.router.replica('a', id)?.hello?.replicaId)).toEqual([1, 2, 3]);
    // The entry serves the link to itself.
    expect(entry.gateway.relays?.count).toBe(2);
    await world.clock.run(120_000);
    expect(world.warnings).toEqual([
      expect.stringMatching(/b\d:7460 cannot be reached directly \(.+\), so ws:\/\/outside:1 relays/),
    ]);
    expect(world.brokerDials).toHaveLength(2);
    core.close();
    await world.clock.run(100);
    expect([entry.gateway.relays?.count, entry.gateway.counts().connections]).toEqual([0, 0]);
  },
);

test('a client returns to the direct way when the network leads there', async () => {
  const world = new RelayWorld();
  const [entry] = await world.startAll();
  const core = world.client();
  await world.clock.run(300_000);
  expect(entry.gateway.relays?.count).toBe(2);
  // Without the longer backoff there would be 600 dials for each replica.
  expect(world.clientDials.length).toBeLessThan(200);
  world.direct = (id) => id;
  await world.clock.run(30_100);
  expect([entry.gateway.relays?.count, core.router.leader('a')?.ready]).toEqual([0, true]);
});

test.each([
  ['always', 'before'],
  ['always', 'after'],
  ['auto', 'before'],
  ['auto', 'after'],
] as const)(
  'with relay %s, a replica that leaves the routes %s it stops is not dialled until it returns',
  async (relay, when) => {
    const world = new RelayWorld();
    await world.startAll();
    const core = world.client({ relay });
    await world.clock.run(200);
    const [route] = [...core.router.brokers] as [BrokerRoute];
    const leave = () =>
      core.router.merge({ brokers: [{ ...route, term: 2, replicas: route.replicas.slice(0, 2) }], topics: [] });
    if (when === 'before') leave();
    await world.clock.run(200);
    expect(core.connections.to(endpointOf(3)).ready).toBe(true);
    world.kill(3);
    await world.clock.run(200);
    if (when === 'after') {
      leave();
      // The client notices at its next failed dial.
      await world.clock.run(1_100);
    }
    world.clientDials.length = 0;
    await world.clock.run(10_000);
    expect(world.clientDials.filter((url) => url === SEED || url === endpointOf(3))).toEqual([]);

    await world.start(3);
    core.router.merge({ brokers: [{ ...route, term: 2 }], topics: [] });
    await world.clock.run(200);
    expect(core.router.replica('a', 3)?.ready).toBe(true);
  },
);

/** A client that has reached all replicas directly. Replica 2 leads. */
async function insider() {
  const world = new RelayWorld();
  const [entry] = await world.startAll();
  world.direct = (id) => id;
  const core = world.client();
  await world.clock.run(100);
  const elect = (leader: number, without = 0): void => {
    const [{ brokerName, term, replicas }] = [...core.router.brokers] as [BrokerRoute];
    const route = {
      brokerName,
      term: term + 1,
      leader,
      replicas: replicas.filter(({ replicaId }) => replicaId !== without),
    };
    core.router.merge({ brokers: [route], topics: [] });
  };
  return { world, entry, core, elect };
}

test('an ordinary failover uses no relay for a client that has reached the replicas', async () => {
  const { world, core, elect } = await insider();
  world.kill(2);
  await world.clock.run(1_900);
  elect(3);
  await world.clock.run(10_000);
  expect([world.brokerDials, world.warnings, core.router.replica('a', 2)?.trouble]).toEqual([
    [],
    [],
    'connection refused',
  ]);
});

test.each(['waits to dial again', 'is dialling'])(
  'a restarted replica that is elected while the client %s is used directly',
  async (phase) => {
    const { world, core, elect } = await insider();
    world.kill(3);
    await world.clock.run(5_000);
    const untilDial = async (): Promise<void> => {
      for (const dials = world.clientDials.length; world.clientDials.length === dials;) await world.clock.run(1);
    };
    await untilDial();
    await world.clock.run(5);
    await world.start(3);
    world.directMs = 300;
    if (phase === 'is dialling') await untilDial();
    elect(3);
    await world.clock.run(320);
    expect([core.router.leader('a')?.hello?.replicaId, world.warnings]).toEqual([3, []]);
    if (phase !== 'is dialling') expect(world.brokerDials).toEqual([]);
  },
);

test.each([0, 2])(
  'attempts to relay to a dead leader end with the election (replica %i leaves the route)',
  async (without) => {
    const { world, elect } = await insider();
    world.kill(2);
    await world.clock.run(5_000);
    elect(3, without);
    await world.clock.run(100);
    expect(world.brokerDials.splice(0)).toContain(endpointOf(2));
    await world.clock.run(10_000);
    expect([world.brokerDials, world.warnings]).toEqual([[], []]);
  },
);

test.each([
  ['refused', 'before', 2],
  ['silent', 'before', 2],
  ['silent', 'after', 3],
] as const)(
  'a leader whose dials are %s, elected %s its move, is relayed until its name leads to it again',
  async (way, _, moved) => {
    const { world, entry, core, elect } = await insider();
    world.direct = (id) => (id === moved ? way : id);
    world.kill(moved);
    await world.start(moved);
    await world.clock.run(moved === 2 ? 1_900 : 3_000);
    expect(world.brokerDials).toEqual([]);
    if (moved === 3) elect(3);
    await world.clock.run(200);
    expect(core.router.leader('a')?.hello?.replicaId).toBe(moved);
    world.direct = (id) => id;
    await world.clock.run(40_000);
    expect([entry.gateway.relays?.count, core.router.leader('a')?.ready]).toEqual([0, true]);
    world.kill(moved);
    await world.clock.run(1_900);
    expect(world.brokerDials).toEqual([endpointOf(moved)]);
  },
);

test('a replica that starts after the client is used directly, even if the relay finds it first', async () => {
  const world = new RelayWorld();
  const [entry] = await world.startAll();
  world.kill(2);
  world.direct = (id) => id;
  const core = world.client();
  await world.clock.run(5_000);
  expect(core.router.leader('a')?.trouble).toMatch(
    /^connection refused, and through ws:\/\/outside:1: .*cannot use the replica/,
  );
  const dials = world.brokerDials.length;
  const relayIsDialling = (): boolean => world.brokerDials.length > dials;
  while (!relayIsDialling()) await world.clock.run(0.5);
  await world.start(2);
  await world.clock.run(50);
  expect([core.router.leader('a')?.ready, entry.gateway.relays?.count, world.warnings]).toEqual([true, 0, []]);
});

test('a relayed client learns at once that the replica has died, and goes on through another broker when the entry dies', async () => {
  const world = new RelayWorld();
  await world.startAll();
  const core = world.client();
  await world.clock.run(100);
  world.kill(3);
  await world.clock.run(5);
  expect(core.router.replica('a', 3)?.ready).toBe(false);
  const third = await world.start(3);
  world.entry = 3;
  world.kill(1);
  await world.clock.run(1_100);
  expect([core.router.leader('a')?.hello?.replicaId, third.gateway.relays?.count]).toEqual([2, 1]);
});

test.each([
  ['another name', { clusterId: 'y' }],
  ['the same name', { knownBrokers: [9] }],
])('an advertised address that leads to a cluster with %s is not used', async (_, other) => {
  const world = new RelayWorld();
  await world.startAll();
  await world.start(9, other);
  world.direct = () => 9;
  const core = world.client();
  await world.clock.run(60_000);
  expect(core.router.leader('a')).toMatchObject({ hello: { replicaId: 2 }, generation: 1 });
  expect(world.warnings).toEqual([expect.stringContaining('a broker of another cluster answers there')]);
});

test('the option forces either way', async () => {
  const world = new RelayWorld();
  await world.startAll();
  const never = world.client({ relay: 'never' });
  await world.clock.run(5_000);
  expect([never.router.leader('a')?.trouble, world.brokerDials]).toEqual(['connection refused', []]);
  never.close();
  world.clientDials.length = 0;
  world.direct = (id) => id;
  const always = world.client({ relay: 'always' });
  await world.clock.run(100);
  expect([always.router.leader('a')?.hello?.replicaId, new Set(world.clientDials), world.warnings]).toEqual([
    2,
    new Set([SEED]),
    [],
  ]);
  expect(withEnvironment({}, { LEDGERMQ_RELAY: 'always' })).toEqual({ relay: 'always' });
  expect(() => withEnvironment({}, { LEDGERMQ_RELAY: 'on' })).toThrow(/LEDGERMQ_RELAY.*always/);
});

test.each([
  ['without relays', null],
  ['with maxRelays=0', { maxRelays: 0 }],
])('an entry %s is named in a warning and in errors', async (_, relays) => {
  const world = new RelayWorld();
  await world.startAll(() => ({ relays }));
  const [auto, always] = [world.client(), world.client({ relay: 'always' })];
  await world.clock.run(100);
  const remedy = 'the broker does not relay connections: raise its setting maxRelays';
  expect(world.warnings).toEqual([expect.stringContaining(remedy)]);
  for (const { router } of [auto, always]) expect(router.noLeader('a').message).toContain(remedy);
  expect(always.router.leader('a')?.ready).toBe(false);
});
