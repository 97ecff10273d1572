import { describe, expect, test } from 'vitest';
import { cluster, Node, PORT, settle, World } from '../../tools/support/routing/world.ts';

const ALARM = 'two replicas under one name';
const alarmsOf = (node: Node): readonly object[] =>
  node.events.filter(({ name }) => name === ALARM).map(({ fields }) => fields);
const conflicts = (nodes: readonly Node[]): number =>
  nodes.reduce((sum, { routing }) => sum + routing.gossip.counts.conflicts, 0);

/** A process with the configuration of `of`, on another host. */
function duplicateOf(world: World, of: Node, host: string): Node {
  const duplicate = new Node(world, of.options);
  duplicate.host = host;
  // Started later, with an empty directory: its generation is the seconds of its clock.
  duplicate.generation = 1_000;
  return duplicate;
}

const recordAt = (of: Node, host: string) => {
  const { version: _, ...own } = of.routing.gossip.own.record;
  return { own: { ...own, incarnation: 'another', endpoint: `ws://${host}:7460`, address: { host, port: PORT } } };
};

describe('two processes under one name', () => {
  test('a broker group whose name is taken gets no route, and the others say so with both addresses', () => {
    const world = new World(41);
    const nodes = cluster(world, 9);
    settle(world, nodes);
    const known = nodes[3] as Node;
    const others = nodes.filter((node) => node !== known);
    const group = {
      brokerName: 'g01',
      term: 3,
      configVersion: 1,
      logIndex: 5,
      leader: 1,
      voters: [{ replicaId: 1, host: 'g01-1', port: PORT }],
      learners: [],
    };
    known.routing.publishGroup(group);
    world.run(1_000);
    const duplicate = duplicateOf(world, known, '10.0.0.9');
    for (let life = 0; life < 3; life++) {
      duplicate.start(recordAt(known, '10.0.0.9'));
      // Each start of the duplicate begins a new term, so its term soon exceeds that of the known group.
      duplicate.routing.publishGroup({
        ...group,
        term: 9 + life,
        voters: [{ replicaId: 1, host: '10.0.0.9', port: PORT }],
      });
      world.run(20_000);
      for (const node of others) {
        const route = node.routing.route([]).brokers.find(({ brokerName }) => brokerName === 'g01');
        expect(route?.replicas[0]).toEqual({ replicaId: 1, endpoint: 'ws://g01-1:7460' });
        expect(route?.term).toBe(3);
      }
      duplicate.crash();
      world.run(3_000);
    }
    const said = others.flatMap(alarmsOf);
    expect(said[0]).toEqual({ identity: 'g01/1', address: 'g01-1:7461', other: '10.0.0.9:7461' });
    expect(alarmsOf(duplicate)[0]).toEqual({ identity: 'g01/1', address: '10.0.0.9:7461', other: 'g01-1:7461' });
    expect(conflicts(nodes)).toBeGreaterThan(0);
    // At most one alarm per minute and broker, however often the two are heard.
    expect(said.length).toBeLessThanOrEqual(2 * others.length);
  });

  test('a conflict counts each minute until one of the two is stopped; the other one has the name then', () => {
    for (const stopped of ['known', 'twin']) {
      const world = new World(45);
      const nodes = cluster(world, 6);
      settle(world, nodes);
      const known = nodes[3] as Node;
      const other = nodes[0] as Node;
      const duplicate = duplicateOf(world, known, '10.0.0.9');
      duplicate.start(recordAt(known, '10.0.0.9'));
      world.run(200_000);
      expect(other.routing.gossip.counts.conflicts).toBeGreaterThanOrEqual(3);
      (stopped === 'known' ? known : duplicate).crash();
      world.run(130_000);
      const { conflicts: counted } = other.routing.gossip.counts;
      world.run(300_000);
      expect(other.routing.gossip.counts.conflicts).toBe(counted);
      const route = other.routing.route([]).brokers.find(({ brokerName }) => brokerName === 'g01');
      const endpoint = stopped === 'known' ? 'ws://10.0.0.9:7460' : 'ws://g01-1:7460';
      expect(route?.replicas).toContainEqual({ replicaId: 1, endpoint });
    }
  });

  test('two that know nobody else find out about each other', () => {
    const world = new World(42);
    const known = new Node(world, { brokerName: 'a', replicaId: 1, seeds: [] });
    known.start();
    const duplicate = duplicateOf(
      world,
      new Node(world, { brokerName: 'a', replicaId: 1, seeds: [{ host: 'a-1', port: PORT }] }),
      '10.0.0.9',
    );
    duplicate.start(recordAt(known, '10.0.0.9'));
    world.run(5_000);
    expect(alarmsOf(known)).toEqual([{ identity: 'a/1', address: 'a-1:7461', other: '10.0.0.9:7461' }]);
    expect(alarmsOf(duplicate)).toHaveLength(1);
  });

  test('a copy of a replica that names the address of the original is found by what both say', () => {
    const world = new World(43);
    const nodes = cluster(world, 6);
    settle(world, nodes);
    const copy = duplicateOf(world, nodes[3] as Node, '10.0.0.9');
    copy.start();
    expect(world.until(120_000, () => conflicts(nodes) > 0)).toBe(true);
    const [alarm] = nodes.flatMap(alarmsOf) as { address: string; other: string }[];
    expect([alarm?.address, alarm?.other].sort()).toEqual(['10.0.0.9:7461', 'g01-1:7461']);
  });

  test('a replica that was killed and starts on another machine is taken over there within seconds, without an alarm', () => {
    const world = new World(44);
    const nodes = cluster(world, 9);
    settle(world, nodes);
    const moved = nodes[3] as Node;
    const own = recordAt(moved, '10.0.0.9');
    moved.crash();
    moved.host = '10.0.0.9';
    moved.start(own);
    const others = nodes.filter((node) => node !== moved);
    const isRouted = (node: Node): boolean =>
      node.routing
        .route([])
        .brokers.some(({ replicas }) => replicas.some(({ endpoint }) => endpoint === 'ws://10.0.0.9:7460'));
    expect(world.until(10_000, () => others.every(isRouted))).toBe(true);
    world.run(60_000);
    expect(conflicts(nodes)).toBe(0);
  });
});
