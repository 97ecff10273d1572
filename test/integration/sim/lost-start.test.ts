import { expect, test } from 'vitest';
import { Op } from '../../../src/protocol/operations.ts';
import { writeRecoverNote } from '../../../src/replica/membership/forced-recovery.ts';
import { HOSTS, stateOf } from '../../sim/archive-scenarios.ts';
import { ArchiveWorld, SEGMENT_BYTES } from '../../sim/archived-group.ts';

const JOBS = 8;

/** A group with a backlog of more than a segment. All replicas have stopped, and r1 has lost its oldest segment. */
async function withLostSegment(): Promise<ArchiveWorld> {
  const world = new ArchiveWorld(1);
  await world.form(HOSTS);
  let isSent = false;
  world.client(HOSTS, async (client) => {
    await client.admin().createTopic('jobs', { queues: 1 });
    await client.admin().resetOffset('workers', { topic: 'jobs', brokerName: 'a', queueId: 0 }, 0);
    const producer = client.producer({ compressType: 'none' });
    for (let n = 0; n < JOBS; n++) await producer.send({ topic: 'jobs', body: 'x'.repeat(SEGMENT_BYTES / 5) });
    isSent = true;
  });
  await world.until('the jobs are sent', () => isSent);
  await world.pass(1_000);
  for (const host of HOSTS) world.kill(host);
  const oldest = world
    .machine('r1')
    .disk.paths('/data/commitlog')
    .toSorted((a, b) => a.localeCompare(b))[0] as string;
  await world.act('r1', ({ disk }) => disk.remove(oldest));
  return world;
}

const firstJob = (world: ArchiveWorld): number | undefined => stateOf(world).topics.named('jobs')?.queues[0]?.minOffset;

test('a leader that has lost its oldest segment deletes nothing that the others have, and a restart fetches it', async () => {
  const world = await withLostSegment();
  const first = (): number => world.servers.get('r1')?.replica?.startPosition() ?? 0;
  world.start('r1', HOSTS);
  await world.until('r1 has given up waiting for its peers', () => first() > SEGMENT_BYTES);
  for (const host of HOSTS.slice(1)) world.start(host, HOSTS);
  await world.untilWhole(HOSTS);
  await world.ask(HOSTS, Op.raftTransfer, { target: 1 });
  await world.pass(3_000);
  expect(world.leader(HOSTS)).toBe(world.servers.get('r1'));
  expect([firstJob(world), stateOf(world).drops.all()]).toEqual([0, []]);
  expect((await world.ask(HOSTS, Op.diagnose, {})).retentionWait?.reason).toBe('missingSegments');
  world.kill('r1');
  world.start('r1', HOSTS);
  await world.untilWhole(HOSTS);
  expect(first()).toBeLessThan(SEGMENT_BYTES);
});

test('the survivor of `raft recover` gives that segment up', async () => {
  const world = await withLostSegment();
  await world.act('r1', ({ disk }) => writeRecoverNote(disk, '/data', { reason: 'two disks lost' }));
  world.start('r1', HOSTS);
  await world.until('the segment is given up', () => (world.servers.get('r1')?.stateMachine?.startPosition() ?? 0) > 0);
  expect(stateOf(world).drops.all()).toMatchObject([{ group: 'workers', messages: firstJob(world) }]);
});
