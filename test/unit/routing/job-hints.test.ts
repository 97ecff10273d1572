import { expect, test } from 'vitest';
import { joinMessageId } from '../../../src/protocol/message-id.ts';
import { DatagramCodec, DatagramType } from '../../../src/routing/datagram.ts';
import { cluster, type Node, PORT, settle, World } from '../../tools/support/routing/world.ts';

const jobOf = (low: number, brokerName: string) => ({
  brokerName,
  topic: 'T'.repeat(127),
  group: 'g'.repeat(120),
  msgId: joinMessageId('A'.repeat(16), low),
});

/** Two groups, each led by its first replica. */
function twoGroups() {
  const world = new World(1);
  const nodes = cluster(world, 6);
  settle(world, nodes);
  const [leader, follower, , receiver] = nodes as [Node, Node, Node, Node];
  for (const { routing, options } of [leader, receiver])
    routing.gossip.publishGroup({
      brokerName: options.brokerName,
      term: 2,
      leader: 1,
      configVersion: 1,
      logIndex: 1,
      voters: [],
      learners: [],
    });
  world.run(3_000);
  const heard: unknown[] = [];
  receiver.routing.gossip.jobHints.listen((hint, job) => heard.push({ hint, ...job }));
  return { world, leader, follower, receiver, heard };
}

test('thousands of hints reach the other leader, in few datagrams and not in one burst', () => {
  const { world, leader, heard } = twoGroups();
  const { counts, jobHints } = leader.routing.gossip;
  const before = counts.datagramsOut;
  for (let low = 0; low < 5_000; low++) jobHints.send('question', jobOf(low, 'g01'));
  world.run(5);
  expect(counts.datagramsOut - before).toBeLessThan(20);

  world.run(500);
  expect(counts.datagramsOut - before).toBeLessThan(120);
  expect(heard).toHaveLength(5_000);
  expect(heard).toContainEqual({ hint: 'question', ...jobOf(4_999, 'g00') });
});

test('the hints of a follower are ignored', () => {
  const { world, follower, heard } = twoGroups();
  follower.routing.gossip.jobHints.send('ended', jobOf(0, 'g01'));
  world.run(500);
  expect(heard).toEqual([]);
});

test.each([
  ['a sound hint is taken', {}, 1],
  ['a hint with another secret is ignored', { secret: 'other' }, 0],
  ['a hint of a later release is ignored', { hint: 9 }, 0],
  ['a hint with a cut id is ignored', { idBytes: 31 }, 0],
  ['a hint with an impossible topic is ignored', { topic: 'a b' }, 0],
])('%s', (_, change, count) => {
  const { secret, hint, idBytes, topic } = { secret: 'secret', hint: 2, idBytes: 16, topic: 'T', ...change };
  const { world, leader, receiver, heard } = twoGroups();
  const codec = new DatagramCodec({ clusterId: 'test', secret, random: world.random });
  const datagram = codec.begin(DatagramType.jobHints, leader.routing.gossip.own.sender);
  datagram.u8(hint);
  datagram.text(topic);
  datagram.text('g');
  datagram.bytes(new Uint8Array(idBytes));
  receiver.routing.gossip.receive(codec.encrypt(datagram), leader.host, PORT);
  expect(heard).toHaveLength(count);
});
