import { describe, expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/admin/settings/state/feature-level.ts';
import { DatagramCodec, type Opened } from '../../../src/routing/datagram.ts';
import { MAX_MEMBERS, type MemberRow } from '../../../src/routing/member-table.ts';
import { encodeBroker } from '../../../src/routing/record-codec.ts';
import type { HostPort, TopicRecord } from '../../../src/routing/records.ts';
import { DEAD_RETENTION_MS } from '../../../src/routing/retirement.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';
import { cluster, Node, PORT, percentile, SeededRandom, settle, World } from '../../tools/support/routing/world.ts';

const sum = (nodes: readonly Node[], count: 'deaths' | 'suspicions' | 'conflicts'): number =>
  nodes.reduce((total, node) => total + node.routing.gossip.counts[count], 0);

function live(count: number, seed: number, loss = 0): { world: World; nodes: Node[] } {
  const world = new World(seed);
  world.loss = loss;
  const nodes = cluster(world, count);
  settle(world, nodes);
  return { world, nodes };
}

const topic = (change: Partial<TopicRecord> = {}): TopicRecord => ({
  name: 'orders',
  incarnation: 77,
  version: 1,
  placement: [{ brokerName: 'g00', queues: 4 }],
  perm: 6,
  messageType: 'normal',
  replication: 2,
  deleted: false,
  ...change,
});

/** The record that a broker on this host publishes, without its name and version. */
const broker = (host: string) => ({
  incarnation: '0'.repeat(32),
  endpoint: `ws://${host}:65531`,
  admin: `http://${host}:65533`,
  address: { host, port: PORT },
  machine: host,
  perm: 6,
  role: 'follower' as const,
  term: 1,
  featureLevel: 2,
  belowReserve: false,
  lagging: false,
  priority: 0,
});

describe('gossip among 30 brokers', () => {
  test('a change is known by all: p99 within 1 s with a fifth of the datagrams lost', () => {
    const { world, nodes } = live(30, 18, 0.2);
    const took: number[] = [];
    for (let change = 0; change < 30; change++) {
      const [node] = nodes.slice(change % 30) as [Node];
      node.routing.publishGroup({
        brokerName: node.options.brokerName,
        term: 10 + change,
        configVersion: 0,
        logIndex: 5,
        leader: 1,
        voters: [],
        learners: [],
      });
      const waiting = new Set(nodes);
      const startMs = world.nowMs;
      const known = (other: Node): boolean =>
        other.routing.gossip.table.groups.get(node.options.brokerName)?.record.term === 10 + change;
      world.until(10_000, () => {
        for (const other of waiting) {
          if (!known(other)) continue;
          waiting.delete(other);
          took.push(world.nowMs - startMs);
        }
        return waiting.size === 0;
      });
      expect(waiting.size).toBe(0);
    }
    expect(percentile(took, 0.99)).toBeLessThanOrEqual(1_000);
  });

  test('a crash is known by all: p99 within 3 s of a reset connection, within 10 s of silence, with a fifth lost', () => {
    const { world, nodes } = live(30, 19, 0.2);
    const took = { reset: [] as number[], silent: [] as number[] };
    for (let crash = 0; crash < 16; crash++) {
      const evidence = crash % 2 === 0 ? 'reset' : 'silent';
      const gone = nodes[(crash * 7) % 30] as Node;
      gone.crash();
      const startMs = world.nowMs;
      const waiting = new Set(nodes.filter((node) => node !== gone));
      // The replicas of its group have connections to it, so they notice the reset.
      if (evidence === 'reset') {
        for (const node of waiting)
          if (node.options.brokerName === gone.options.brokerName) node.routing.suspect(gone.options, 'reset');
      }
      world.until(30_000, () => {
        for (const node of waiting) {
          if (node.sees(gone) !== 'dead') continue;
          waiting.delete(node);
          took[evidence].push(world.nowMs - startMs);
        }
        return waiting.size === 0;
      });
      expect(waiting.size).toBe(0);
      gone.start();
      // With this loss, all quick exchanges can fail. The restarted broker then needs some of the periodic ones.
      expect(world.until(30_000, () => nodes.every((node) => node.routing.gossip.liveCount === 30))).toBe(true);
    }
    expect(percentile(took.reset, 0.99)).toBeLessThanOrEqual(3_000);
    expect(percentile(took.silent, 0.99)).toBeLessThanOrEqual(10_000);
  });

  test('no false death in an hour: half with a fifth of the datagrams lost, half with event loops that stand still for 2 s', () => {
    const minutes = 60;
    const { world, nodes } = live(30, 20);
    for (let elapsedMs = 0; elapsedMs < minutes * 60_000; elapsedMs += 5_000) {
      // One after the other: a whole hour of each takes a minute of a busy machine.
      world.loss = elapsedMs < minutes * 30_000 ? 0.2 : 0;
      if (world.loss === 0) nodes[world.random.u32() % 30]?.stall(2_000);
      world.run(5_000);
    }
    expect(sum(nodes, 'suspicions')).toBeGreaterThan(0);
    expect(sum(nodes, 'deaths')).toBe(0);
    expect(nodes.every((node) => node.routing.gossip.liveCount === 30)).toBe(true);
    expect(sum(nodes, 'conflicts')).toBe(0);
    // Idle gossip is small: bytes a broker and second, over the whole time.
    expect(world.bytes / 30 / (minutes * 60)).toBeLessThan(4_000);
  }, 300_000);
});

describe('gossip at the bounds', () => {
  test('300 brokers find each other, and a change among them is known by all', () => {
    const { world, nodes } = live(300, 21);
    const [first] = nodes as [Node];
    first.routing.publishBroker({ term: 99 });
    const known = (node: Node): boolean =>
      node === first || node.routing.gossip.members.get('g00/1')?.record.term === 99;
    expect(world.until(10_000, () => nodes.every(known))).toBe(true);
  });

  test('all restarted at once, with new addresses and the same names: full view in 5 s, nobody stays dead', () => {
    const { world, nodes } = live(30, 22, 0.2);
    for (const node of nodes) node.crash();
    nodes.forEach((node, at) => {
      node.host = `10.0.0.${at}`;
    });
    expect(settle(world, nodes)).toBeLessThanOrEqual(5_000);
    world.run(20_000);
    expect(nodes.every((node) => node.routing.members().every(({ state }) => state === 'alive'))).toBe(true);
  });

  test('500 joins and leaves an hour: tables stay bounded, and the dead are forgotten in 15 minutes', () => {
    const { world, nodes } = live(6, 23);
    const [seed] = nodes as [Node];
    for (let visit = 0; visit < 90; visit++) {
      const guest = new Node(world, {
        brokerName: `v${visit}`,
        replicaId: 1,
        seeds: [{ host: seed.name, port: PORT }],
      });
      guest.start();
      guest.routing.publishGroup({
        brokerName: `v${visit}`,
        term: 1,
        configVersion: 0,
        logIndex: 1,
        leader: 1,
        voters: [],
        learners: [],
      });
      world.run(5_000);
      if (visit % 2 === 0) guest.routing.stop();
      guest.crash();
      world.nodes.pop();
      world.run(9_400);
    }
    for (const { routing } of nodes) {
      const { members, table } = routing.gossip;
      // 15 minutes of visitors, plus those that are just being declared dead.
      expect(members.size).toBeLessThanOrEqual(5 + 66);
      expect(table.groups.size).toBeLessThanOrEqual(66 + 65);
    }
    world.run(DEAD_RETENTION_MS + 15_000);
    for (const node of nodes) expect(node.routing.members().length).toBe(6);
  });

  // The first event after the sleep differs: a timer or a datagram.
  test.each(seedsOr([24, 1, 2]))('the dead are not brought back by one who slept a day, seed %i', (seed) => {
    const { world, nodes } = live(6, seed);
    const [, , , sleeper, gone] = nodes as [Node, Node, Node, Node, Node];
    const awake = nodes.filter((node) => node !== sleeper && node !== gone);
    // The sleeper's machine is suspended; meanwhile one broker leaves for good and is forgotten by all.
    sleeper.stall(DEAD_RETENTION_MS + 120_000);
    world.run(60_000);
    gone.crash();
    world.run(DEAD_RETENTION_MS + 50_000);
    expect(awake.map((node) => node.sees(gone))).toEqual([null, null, null, null]);
    expect(sleeper.sees(gone)).not.toBeNull();
    sleeper.aheadMs = 86_400_000;
    const seen = new Set<string | null>();
    world.until(60_000, () => {
      for (const node of awake) seen.add(node.sees(gone));
      return false;
    });
    expect([...seen]).toEqual([null]);
    expect(sleeper.sees(gone)).toBeNull();
    expect(nodes.filter((node) => node !== gone).every((node) => node.routing.gossip.liveCount === 5)).toBe(true);
  });

  test('a partition is healed: both sides answer routes meanwhile, and find each other again by themselves', () => {
    const { world, nodes } = live(9, 25);
    const left = new Set(nodes.slice(0, 3));
    world.passes = (from, to) => left.has(from) === left.has(to);
    expect(
      world.until(30_000, () => nodes.every((node) => node.routing.gossip.liveCount === (left.has(node) ? 3 : 6))),
    ).toBe(true);
    world.run(60_000);
    world.passes = () => true;
    expect(world.until(10_000, () => nodes.every((node) => node.routing.gossip.liveCount === 9))).toBe(true);
  });

  test('an emptied directory whose clock is behind goes above the versions of its former life, without an alarm for others', () => {
    const { world, nodes } = live(6, 26);
    const [, emptied] = nodes as [Node, Node];
    emptied.crash();
    world.run(500);
    emptied.generation = 6;
    emptied.start();
    world.run(500);
    emptied.crash();
    emptied.generation = 0;
    emptied.start();
    emptied.routing.publishBroker({ term: 44 });
    const known = (node: Node): boolean =>
      node === emptied || node.routing.gossip.members.get('g00/2')?.record.term === 44;
    expect(world.until(10_000, () => nodes.every(known))).toBe(true);
    // The generation is stored for the next start.
    expect(emptied.generation).toBe(7);
  });

  test('an emptied directory whose clock is behind, at another address: it is spoken to where it is now', () => {
    const { world, nodes } = live(6, 28);
    const [other, emptied] = nodes as [Node, Node];
    emptied.crash();
    emptied.generation = 6;
    emptied.start();
    // Otherwise a node that ran longer before its restart needs longer until its new address is accepted.
    world.run(60_000);
    emptied.crash();
    emptied.host = '10.0.0.9';
    emptied.generation = 0;
    emptied.start();
    world.run(20_000);
    expect(other.sees(emptied)).toBe('alive');
    expect(other.routing.gossip.members.get('g00/2')?.heardFrom?.host).toBe('10.0.0.9');
  });

  test('the longest names that may be configured: a partition is healed all the same', () => {
    const world = new World(30);
    const seeds: HostPort[] = [];
    const nodes = ['x', 'y'].map((letter) => {
      const node = new Node(world, { brokerName: letter.repeat(64), replicaId: 1, seeds });
      node.host = letter.repeat(253);
      seeds.push({ host: node.host, port: PORT });
      return node;
    });
    for (const node of nodes)
      node.start({ own: { brokerName: node.options.brokerName, replicaId: 1, ...broker(node.host) } });
    const [one, other] = nodes as [Node, Node];
    const meet = (): boolean => one.sees(other) === 'alive' && other.sees(one) === 'alive';
    expect(world.until(5_000, meet)).toBe(true);
    world.passes = () => false;
    expect(world.until(30_000, () => one.sees(other) === 'dead' && other.sees(one) === 'dead')).toBe(true);
    world.passes = () => true;
    expect(world.until(10_000, meet)).toBe(true);
  });

  test('a cluster beyond the bound on members: who is not taken in is not asked again for each of its answers', () => {
    const { world, nodes } = live(3, 29);
    const [first] = nodes as [Node];
    const { record } = first.routing.gossip.members.get('g00/2') as MemberRow;
    const { members } = first.routing.gossip;
    for (let at = 0; members.size < MAX_MEMBERS; at++) {
      const one = { ...record, brokerName: `x${at}` };
      members.mergeRecord(one, encodeBroker(one), world.nowMs);
    }
    const late = new Node(world, { brokerName: 'late', replicaId: 1, seeds: [{ host: first.name, port: PORT }] });
    world.passes = (from, to) => (from === late && to === first) || (from === first && to === late);
    late.start();
    world.run(1_000);
    expect(late.sees(first)).toBe('alive');
    expect(late.routing.gossip.counts.datagramsIn).toBeLessThan(100);
  });

  test('unauthenticated senders are not heard: another secret, another cluster, damaged bytes', () => {
    const { world, nodes } = live(3, 27);
    const stranger = new Node(world, {
      brokerName: 'x',
      replicaId: 1,
      seeds: [{ host: 'g00-1', port: PORT }],
      secret: 'guessed',
    });
    const foreign = new Node(world, { brokerName: 'y', replicaId: 1, seeds: [{ host: 'g00-1', port: PORT }] });
    stranger.start();
    foreign.start({ clusterId: 'other' });
    const [first] = nodes as [Node];
    first.onDatagram?.(Buffer.from('LL'), 'nobody', 1);
    first.onDatagram?.(new Uint8Array(1_400), 'nobody', 1);
    world.run(5_000);
    expect(nodes.map((node) => node.routing.gossip.liveCount)).toEqual([3, 3, 3]);
    expect(first.routing.gossip.counts.refused.mac).toBeGreaterThan(0);
    expect(first.routing.gossip.counts.refused.foreign).toBeGreaterThan(2);
  });
});

describe('routes from gossip', () => {
  const group = (brokerName: string, term: number, leader: number) => ({
    brokerName,
    term,
    configVersion: 0,
    logIndex: term,
    leader,
    voters: [1, 2, 3].map((replicaId) => ({ replicaId, host: `${brokerName}-${replicaId}`, port: PORT })),
    learners: [],
  });

  test('any broker answers the routes of all groups, and pushes what changes', () => {
    const { world, nodes } = live(9, 28);
    const [a1, , , , b2] = nodes as [Node, Node, Node, Node, Node];
    const heard: string[] = [];
    b2.routing.onChange(({ topics, deletedTopics }) =>
      heard.push(...topics.map(({ version }) => `v${version}`), ...deletedTopics),
    );
    const applied: string[] = [];
    b2.routing.onTopic(({ brokerName, record }) => applied.push(`${brokerName} ${record.version}`));
    a1.routing.publishBroker({ role: 'leader', term: 3 });
    a1.routing.publishGroup(group('g00', 3, 1));
    a1.routing.setLeader(3, 1);
    a1.routing.publishTopic(topic(), 10);
    a1.routing.publishTopic(topic({ version: 2, perm: 4 }), 12);
    a1.routing.publishTopic(topic({ version: 2, perm: 4 }), 15);
    world.run(1_000);
    const { brokers, topics } = b2.routing.route(['orders', 'nothing']);
    expect(brokers.find(({ brokerName }) => brokerName === 'g00')).toEqual({
      brokerName: 'g00',
      term: 3,
      leader: 1,
      replicas: [1, 2, 3].map((replicaId) => ({ replicaId, endpoint: `ws://g00-${replicaId}:7460` })),
    });
    expect(brokers.length).toBe(3);
    expect(topics).toEqual([
      {
        topic: 'orders',
        topicId: 77,
        version: 2,
        perm: 4,
        messageType: 'normal',
        placement: [{ brokerName: 'g00', queues: 4 }],
      },
    ]);
    expect(applied.at(-1)).toBe('g00 2');
    a1.routing.publishTopic(topic({ version: 3, deleted: true }), 20);
    world.run(1_000);
    expect(heard.slice(-2)).toEqual(['v2', 'orders']);
    expect(b2.routing.route(['orders']).topics).toEqual([]);
    expect(b2.routing.appliedTopics('orders')[0]?.record.deleted).toBe(true);
    // Created again under the same name: another incarnation, whose versions begin at 1.
    a1.routing.publishTopic(topic({ incarnation: 5, version: 1 }), 30);
    world.run(1_000);
    expect(b2.routing.route(['orders']).topics[0]).toMatchObject({ topicId: 5, version: 1 });
  });

  test('a broker says what it is: at once when that changes, and every 30 s at the latest when nothing does', () => {
    const { world, nodes } = live(6, 33);
    const [told, ...others] = nodes as [Node, Node, Node, Node, Node, Node];
    const { own } = told.routing.gossip;
    told.routing.publishBroker({ role: 'leader', term: 3, perm: 4, lagging: true, belowReserve: true });
    world.run(1_000);
    for (const node of others) {
      const heard = node.routing.members().find(({ broker }) => broker.brokerName === 'g00' && broker.replicaId === 1);
      expect(heard).toMatchObject({ state: 'alive', self: false });
      expect(heard?.broker).toEqual({
        ...{ brokerName: 'g00', replicaId: 1, version: own.record.version, incarnation: 'g00-1-directory' },
        ...{
          endpoint: 'ws://g00-1:7460',
          admin: 'http://g00-1:7462',
          address: { host: 'g00-1', port: PORT },
          machine: 'g00-1',
        },
        ...{
          perm: 4,
          role: 'leader',
          term: 3,
          featureLevel: NEWEST_FEATURE_LEVEL,
          belowReserve: true,
          lagging: true,
          priority: 0,
        },
      });
    }
    const codec = new DatagramCodec({ clusterId: 'test', secret: 'secret', random: new SeededRandom(1) });
    const hasRecord = (datagram: Uint8Array): boolean => {
      const { body } = codec.open(datagram) as Opened;
      return Buffer.from(body.bytes(body.left)).includes(Buffer.from(own.bytes));
    };
    const saidMs = [world.nowMs];
    for (const node of others) {
      const hear = node.onDatagram;
      node.onDatagram = (bytes, host, port) => {
        if (host === told.host && hasRecord(bytes)) saidMs.push(world.nowMs);
        hear?.(bytes, host, port);
      };
    }
    world.run(300_000);
    const gaps = [...saidMs.slice(1), world.nowMs].map((atMs, i) => atMs - (saidMs[i] as number));
    expect(Math.max(...gaps)).toBeLessThanOrEqual(31_000);
    expect(Math.max(...gaps)).toBeGreaterThan(10_000);
  });

  test('a dead broker leaves every route and comes back by itself; its group keeps its queues', () => {
    const { world, nodes } = live(6, 29);
    const [a1, a2, , b1] = nodes as [Node, Node, Node, Node];
    a1.routing.publishBroker({ role: 'leader', term: 3 });
    a1.routing.publishGroup(group('g00', 3, 1));
    a1.routing.setLeader(3, 1);
    a1.routing.publishTopic(topic(), 10);
    world.run(1_000);
    a1.crash();
    a2.routing.suspect(a1.options, 'reset');
    world.run(3_000);
    const route = () => b1.routing.route(['orders']);
    const g00 = () => route().brokers.find(({ brokerName }) => brokerName === 'g00');
    expect(g00()?.leader).toBe(0);
    expect(g00()?.replicas.map(({ replicaId }) => replicaId)).toEqual([2, 3]);
    expect(route().topics[0]?.placement).toEqual([{ brokerName: 'g00', queues: 4 }]);
    a1.start();
    world.run(3_000);
    expect(g00()?.replicas.map(({ replicaId }) => replicaId)).toEqual([1, 2, 3]);
  });

  // Otherwise two groups whose seeds are gone forget each other within a quarter of an hour, permanently.
  test('groups that have forgotten each other meet again, also when no seed is left', () => {
    const { world, nodes } = live(9, 33);
    const [a, b, c] = [nodes.slice(0, 3), nodes.slice(3, 6), nodes.slice(6)] as [Node[], Node[], Node[]];
    for (const group of [b, c]) {
      const [leader] = group as [Node];
      const voters = group.map(({ host, options }) => ({ replicaId: options.replicaId, host, port: PORT }));
      const { brokerName } = leader.options;
      leader.routing.publishGroup({
        brokerName,
        term: 2,
        configVersion: 1,
        logIndex: 5,
        leader: 1,
        voters,
        learners: [],
      });
    }
    world.run(2_000);
    for (const node of a) node.crash();
    world.passes = (from, to) => b.includes(from) === b.includes(to);
    world.run(DEAD_RETENTION_MS + 60_000);
    const meet = (): boolean =>
      b.every((one) => c.every((other) => one.sees(other) === 'alive' && other.sees(one) === 'alive'));
    expect(meet()).toBe(false);
    world.passes = () => true;
    expect(world.until(60_000, meet)).toBe(true);
  });

  // The group's last record of a deleted topic must not count for a new topic with the same name.
  test('the last word of a group that a topic has left is no topic', () => {
    const { world, nodes } = live(6, 31);
    const [a1, , , b1] = nodes as [Node, Node, Node, Node];
    a1.routing.setLeader(1, 1);
    b1.routing.setLeader(1, 1);
    b1.routing.publishTopic(topic({ incarnation: 5, version: 2 }), 10);
    a1.routing.publishTopic(topic({ incarnation: 5, version: 3, deleted: true }), 10);
    a1.routing.publishTopic(topic({ incarnation: 900 }), 11);
    world.run(2_000);
    expect(nodes.map((node) => node.routing.topicConflicts)).toEqual([0, 0, 0, 0, 0, 0]);
    expect(nodes.map((node) => node.routing.route(['orders']).topics[0]?.topicId)).toEqual([
      900, 900, 900, 900, 900, 900,
    ]);
  });

  test('two topics of one name: an alarm, and the same one of them is routed to by all', () => {
    const { world, nodes } = live(6, 30);
    const [a1, , , b1] = nodes as [Node, Node, Node, Node];
    a1.routing.setLeader(1, 1);
    b1.routing.setLeader(1, 1);
    a1.routing.publishTopic(topic({ incarnation: 900 }), 10);
    b1.routing.publishTopic(topic({ incarnation: 100, placement: [{ brokerName: 'g01', queues: 2 }] }), 11);
    world.run(2_000);
    expect(nodes.map((node) => node.routing.route(['orders']).topics[0]?.topicId)).toEqual([
      100, 100, 100, 100, 100, 100,
    ]);
    expect(nodes.every((node) => node.events.some(({ name }) => name === 'topic incarnation conflict'))).toBe(true);
    expect(nodes.map((node) => node.routing.topicConflicts)).toEqual([1, 1, 1, 1, 1, 1]);
    b1.routing.publishTopic(
      topic({ incarnation: 100, version: 2, deleted: true, placement: [{ brokerName: 'g01', queues: 2 }] }),
      12,
    );
    world.run(2_000);
    expect(nodes.map((node) => node.routing.topicConflicts)).toEqual([0, 0, 0, 0, 0, 0]);
  });

  test('a record that is larger than a datagram arrives in fragments; one above the bound is refused where it is made', () => {
    const { world, nodes } = live(6, 31, 0.2);
    const [a1] = nodes as [Node];
    a1.routing.setLeader(1, 1);
    const others = Array.from({ length: 59 }, (_, at) => ({ brokerName: `group-${'x'.repeat(40)}-${at}`, queues: 8 }));
    const placement = [{ brokerName: 'g00', queues: 8 }, ...others];
    a1.routing.publishTopic(topic({ placement }), 10);
    expect(world.until(10_000, () => nodes.every((node) => node.routing.route(['orders']).topics.length === 1))).toBe(
      true,
    );
    expect(nodes.map((node) => node.routing.route(['orders']).topics[0]?.placement.length)).toEqual([
      60, 60, 60, 60, 60, 60,
    ]);
    const huge = Array.from({ length: 500 }, (_, at) => ({ brokerName: `group-${'x'.repeat(40)}-${at}`, queues: 8 }));
    a1.routing.publishTopic(topic({ name: 'huge', placement: huge }), 11);
    expect(a1.events.map(({ name }) => name)).toContain('topic record refused');
  });

  test('10,000 topics reach a broker that comes later', () => {
    const world = new World(32);
    const [a1, a2, a3] = cluster(world, 3) as [Node, Node, Node];
    settle(world, [a1, a2]);
    a1.routing.setLeader(1, 1);
    for (let at = 0; at < 10_000; at++) a1.routing.publishTopic(topic({ name: `t${at}`, incarnation: at + 1 }), at);
    a3.start();
    expect(world.until(60_000, () => [a2, a3].every((node) => node.routing.gossip.table.topicRows === 10_000))).toBe(
      true,
    );
  });
});
