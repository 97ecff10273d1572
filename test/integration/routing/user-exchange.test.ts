import { describe, expect, test } from 'vitest';
import { packUser, type UserRecord } from '../../../src/protocol/access/user.ts';
import { ByteWriter } from '../../../src/routing/byte-cursor.ts';
import { UserExchange, type UserExchangePorts } from '../../../src/routing/user-exchange.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';
import { BrokerHarness } from '../../tools/support/fake-broker.ts';
import { FakeClock } from '../../tools/support/fake-clock.ts';
import {
  cluster,
  type Node,
  type NodeOptions,
  SeededRandom,
  settle,
  World,
} from '../../tools/support/routing/world.ts';
import { recordsOf, userOf } from '../../tools/support/users.ts';

const LARGE = userOf('billing', {
  permissions: Array.from({ length: 60 }, (_, i) => ({
    resource: `Topic:orders-${i}`,
    actions: ['Pub'],
    sources: ['10.0.0.0/8'],
    effect: 'Allow',
  })),
});
/** Long enough for a random partner of another group in nearly every case. */
const REPAIRED_MS = 120_000;

interface Groups {
  readonly world: World;
  readonly nodes: readonly Node[];
  readonly brokers: readonly BrokerHarness[];
}

/** The leader of a group, with the users of its group. */
function lead({ routing }: Node): BrokerHarness {
  const access = { mode: 'open', admin: () => null, decoyKey: new Uint8Array(0), random: new SeededRandom(1) } as const;
  const broker = new BrokerHarness({}, undefined, {}, { clusterUsers: routing, access });
  broker.replica.leadReady();
  return broker;
}

/** Three groups of three. The first replica of each leads. */
function start(seed: number, options: Partial<NodeOptions> = {}): Groups {
  const world = new World(seed);
  const nodes = cluster(world, 9, options);
  settle(world, nodes);
  const brokers = [0, 1, 2].map((at) => {
    const [leader, ...followers] = nodes.slice(3 * at, 3 * at + 3) as [Node, Node, Node];
    const broker = lead(leader);
    const { users } = broker.machine;
    for (const { routing } of followers) routing.shareUsers({ users, accepts: () => true, heard: () => undefined });
    return broker;
  });
  return { world, nodes, brokers };
}

function put({ brokers }: Groups, at: number, ...users: UserRecord[]): void {
  const broker = brokers[at] as BrokerHarness;
  for (const user of users)
    expect(broker.machine.users.handle({ type: 'userPut', user: packUser(user), repairs: false }).error).toBe(0);
}

function records({ brokers }: Groups, name: string): (UserRecord | undefined)[] {
  return brokers.map(({ machine }) => machine.users.record(name));
}

/** @returns whether all groups have the same users */
function repaired({ world, brokers }: Groups, forMs = REPAIRED_MS): boolean {
  return world.until(forMs, () => {
    for (const { replica } of brokers) replica.settle();
    const [first, ...others] = brokers.map(({ machine }) => JSON.stringify(recordsOf(machine.users)));
    return others.every((other) => other === first);
  });
}

describe('users in gossip', () => {
  test.each(seedsOr([1, 2, 3]))(
    'groups that were away get what they missed, also with a fifth of the datagrams lost, seed %i',
    (seed) => {
      const groups = start(seed);
      groups.world.loss = 0.2;
      put(
        groups,
        0,
        LARGE,
        userOf('gone', { version: 2, deleted: true }),
        userOf('till', { version: 2, enabled: false }),
      );
      put(groups, 1, userOf('gone'), userOf('till', { version: 2 }), userOf('audit'));
      expect(repaired(groups)).toBe(true);
      expect(records(groups, 'billing')).toEqual([LARGE, LARGE, LARGE]);
      expect(records(groups, 'gone').map((user) => user?.deleted)).toEqual([true, true, true]);
      expect(records(groups, 'audit').every((user) => user !== undefined)).toBe(true);
    },
  );

  test('fingerprints that follow changes and deletions equal fresh ones', () => {
    const records = new Map(Array.from({ length: 30 }, (_, i) => [`user-${i}`, new Uint8Array(4000).fill(i)]));
    const users = { version: 1, names: () => [...records.keys()], encoded: (name: string) => records.get(name) };
    const open = () => {
      const summaries: string[] = [];
      const exchange = new UserExchange(new FakeClock(), true, {
        foreignBroker: () => null,
        begin: () => new ByteWriter(1400),
        send: (writer: ByteWriter) => summaries.push(writer.written.join()),
      } as unknown as UserExchangePorts);
      exchange.share({ users, accepts: () => true, heard: () => undefined });
      return { summaries, begin: () => exchange.begin({ host: 'b', port: 1 }) };
    };
    const [changed, fresh] = [open(), open()];
    changed.begin();
    records.set('user-0', new Uint8Array(1)).delete('user-1');
    records.delete('user-29');
    users.version++;
    fresh.begin();
    changed.begin();
    expect(fresh.summaries).toHaveLength(1);
    expect(changed.summaries.map((summary) => summary === fresh.summaries[0])).toEqual([false, true]);
  });

  test('nothing about users is sent without a secret', () => {
    const groups = start(4, { secret: '' });
    put(groups, 0, LARGE);
    expect(repaired(groups)).toBe(false);
    expect(records(groups, 'billing')).toEqual([LARGE, undefined, undefined]);
  });

  test('a group that was down says that it may lack users until it has heard of their deletion', () => {
    const groups = start(7);
    const { world, nodes } = groups;
    for (const at of [0, 1, 2]) put(groups, at, userOf('billing'));
    for (const node of nodes.slice(0, 3)) node.crash();
    for (const at of [1, 2]) put(groups, at, userOf('billing', { version: 2, deleted: true }));
    world.run(5_000);
    const [returning] = nodes as [Node];
    returning.start();
    const broker = lead(returning);
    const { users } = broker.machine;
    users.handle({ type: 'userPut', user: packUser(userOf('billing')), repairs: false });
    const knows = (): boolean => {
      broker.replica.settle();
      expect(broker.broker.logins?.knowsUsers).toBe(!returning.routing.mayLackUsers());
      return !returning.routing.mayLackUsers();
    };
    expect(knows()).toBe(false);
    expect(world.until(2_000, knows)).toBe(true);
    expect(users.record('billing')?.deleted).toBe(true);
  });

  test('while all other groups are down, a topic shows that they exist', () => {
    const { world, nodes } = start(8);
    for (const node of nodes) node.crash();
    const [returning, peer] = nodes as [Node, Node];
    peer.start();
    const place = { brokerName: 'g01', queues: 1 };
    const record = {
      name: 'T',
      incarnation: 1,
      version: 1,
      placement: [place],
      perm: 6,
      messageType: 'normal',
      replication: 2,
    } as const;
    returning.start().publishTopic({ ...record, deleted: false }, 1);
    lead(returning);
    world.run(10_000);
    expect(returning.routing.mayLackUsers()).toBe(true);
  });

  test('a group that is the only one lacks no users', () => {
    const world = new World(9);
    const nodes = cluster(world, 3);
    const [first] = nodes as [Node];
    first.start();
    lead(first);
    // Other groups may be behind addresses that have not answered yet.
    expect(first.routing.mayLackUsers()).toBe(true);
    for (const node of nodes.slice(1)) node.start();
    world.run(1_000);
    expect(first.routing.mayLackUsers()).toBe(false);
  });
});
