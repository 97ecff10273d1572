import { expect, test } from 'vitest';
import { GossipSilence } from '../../../../src/server/cluster/gossip-silence.ts';
import { cluster, Node, PORT, settle, World } from '../../../tools/support/routing/world.ts';

/** Looks each second, as a server does. @returns names of the events so far */
function watch(world: World, node: Node, seeds: readonly string[], linked: readonly Node[] = []): string[] {
  const events: string[] = [];
  const silence = new GossipSilence(
    node,
    node.routing,
    node.options.brokerName,
    seeds.map((host) => ({ host, port: PORT })),
    {
      replicas: () => linked.map(({ name, options }) => ({ replicaId: options.replicaId, host: name, port: PORT })),
      linked: () => true,
      event: (name) => events.push(name),
    },
  );
  const look = (): void => {
    silence.check();
    world.schedule(node, 1_000, look);
  };
  look();
  return events;
}

test('seeds that never answer are named once, and count until one answers', () => {
  const world = new World(51);
  const seed = new Node(world, { brokerName: 'b', replicaId: 1, seeds: [] });
  const lost = new Node(world, { brokerName: 'a', replicaId: 1, seeds: [{ host: 'b-1', port: PORT }] });
  const { counts } = lost.start().gossip;
  const events = watch(world, lost, ['b-1']);
  world.run(20_000);
  expect(events).toEqual([]);
  world.run(600_000);
  expect(events).toEqual(['no seed answers']);
  expect(counts.silent).toBe(1);
  seed.start();
  world.run(5_000);
  expect(counts.silent).toBe(0);
});

test('a replica that is connected by TCP and does not answer by UDP is named once', () => {
  const world = new World(52);
  const nodes = cluster(world, 3);
  settle(world, nodes);
  const [first, second] = nodes as [Node, Node];
  const events = watch(world, first, ['g00-1'], [second]);
  world.run(60_000);
  expect(events).toEqual([]);
  world.passes = (from, to) => from !== second && to !== second;
  world.run(300_000);
  expect(events).toEqual(['replica does not answer by UDP']);
  expect(first.routing.gossip.counts.silent).toBe(1);
});
