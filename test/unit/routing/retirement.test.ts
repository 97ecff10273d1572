import { expect, test } from 'vitest';
import { DEAD_RETENTION_MS, TOPICS_PER_SWEEP } from '../../../src/routing/retirement.ts';
import { ORDERS } from '../../tools/support/heard-topics.ts';
import { cluster, Node, PORT, settle, World } from '../../tools/support/routing/world.ts';

const TOPICS = 2 * TOPICS_PER_SWEEP + 1;
const NAMES = Array.from({ length: TOPICS }, (_, i) => `t${i}`);

function startB(world: World, a: Node): Node {
  const b = new Node(world, { brokerName: 'b', replicaId: 1, seeds: [{ host: a.name, port: PORT }] });
  b.start();
  b.routing.publishGroup({
    brokerName: 'b',
    term: 1,
    configVersion: 0,
    logIndex: 1,
    leader: 1,
    voters: [],
    learners: [],
  });
  for (const name of NAMES) b.routing.publishTopic({ ...ORDERS, name, placement: [{ brokerName: 'b', queues: 1 }] }, 1);
  return b;
}

/** The group b has been gone for a day, and the broker a-1 has begun to remove its topics. */
function expiring() {
  const world = new World(1);
  const a = new Node(world, { brokerName: 'a', replicaId: 1, seeds: [] });
  a.start();
  const b = startB(world, a);
  const routes = (): number => a.routing.route(NAMES).topics.length;
  const knowsB = (): boolean => a.routing.route([]).brokers.some(({ brokerName }) => brokerName === 'b');
  expect(world.until(120_000, () => routes() === TOPICS)).toBe(true);
  b.crash();
  world.run(24 * 3_600_000 + 2 * DEAD_RETENTION_MS, () => a.routing.gossip.table.topicRows < TOPICS);
  return { world, a, routes, knowsB };
}

test('an expired group loses its topics over several sweeps, and its own route last', () => {
  const { world, a, routes, knowsB } = expiring();
  expect([routes(), knowsB()]).toEqual([TOPICS - TOPICS_PER_SWEEP, true]);
  world.run(2_500);
  expect([routes(), knowsB(), a.routing.gossip.table.topicRows]).toEqual([0, false, 0]);
});

test('a group that returns during its removal gets all its routes back', () => {
  const { world, a, routes, knowsB } = expiring();
  startB(world, a);
  world.run(120_000);
  expect([routes(), knowsB()]).toEqual([TOPICS, true]);
});

test.each([true, false])(
  'a group that is removed (%s) leaves the routes with its last replica, and the tables with its dead members',
  (isRemoved) => {
    const world = new World(1);
    const nodes = cluster(world, 6);
    settle(world, nodes);
    const [[watcher], [leader, second, last]] = [nodes as [Node], nodes.slice(3) as [Node, Node, Node]];
    const record = { brokerName: 'g01', term: 1, configVersion: 0, leader: 1, voters: [], learners: [] };
    leader.routing.publishTopic({ ...ORDERS, placement: [{ brokerName: 'g00', queues: 1 }] }, 1);
    leader.routing.publishGroup({ ...record, logIndex: 1, isRemoved: true });
    if (!isRemoved) leader.routing.publishGroup({ ...record, logIndex: 2 });
    world.run(30_000);
    const isRouted = (): boolean => watcher.routing.route([]).brokers.some(({ brokerName }) => brokerName === 'g01');
    leader.crash();
    second.crash();
    world.run(30_000);
    expect(isRouted()).toBe(true);
    last.crash();
    world.run(30_000, () => watcher.sees(last) === 'dead');
    expect(isRouted()).toBe(!isRemoved);
    world.run(DEAD_RETENTION_MS + 30_000);
    const { groups, topicRows } = watcher.routing.gossip.table;
    expect([isRouted(), groups.size, topicRows]).toEqual(isRemoved ? [false, 0, 0] : [true, 1, 1]);
  },
);

test('a lost group that is dropped stays out of the routes, until it returns', () => {
  const world = new World(1);
  const a = new Node(world, { brokerName: 'a', replicaId: 1, seeds: [] });
  a.start();
  const groupsAfter = (step: () => unknown): string[] => {
    step();
    world.run(60_000);
    return a.routing.route([]).brokers.map(({ brokerName }) => brokerName);
  };
  const startAndCrashB = (): void => {
    const b = startB(world, a);
    world.run(60_000);
    b.crash();
  };
  expect(groupsAfter(startAndCrashB)).toEqual(['a', 'b']);
  expect(groupsAfter(() => a.routing.dropGroup('b'))).toEqual(['a']);
  expect(groupsAfter(() => world.run(DEAD_RETENTION_MS))).toEqual(['a']);
  expect(groupsAfter(startAndCrashB)).toEqual(['a', 'b']);
});

test('a removal is known even if the group is killed at once, while its leader waits between two rounds of rumors', () => {
  const world = new World(1);
  const nodes = cluster(world, 6);
  settle(world, nodes);
  const [watcher, removed] = [nodes[0] as Node, nodes.slice(3)];
  const { routing } = removed[0] as Node;
  const record = { brokerName: 'g01', term: 1, configVersion: 0, leader: 1, voters: [], learners: [] };
  routing.publishGroup({ ...record, logIndex: 1 });
  world.run(20);
  routing.publishGroup({ ...record, logIndex: 2, isRemoved: true });
  for (const node of removed) node.crash();
  world.run(30_000);
  expect(watcher.routing.route([]).brokers.map(({ brokerName }) => brokerName)).toEqual(['g00']);
});
