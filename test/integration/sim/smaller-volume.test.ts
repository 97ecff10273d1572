/** The disk of one replica fills up, while the others have room. */
import { expect, test } from 'vitest';
import { HOSTS, stateOf } from '../../sim/archive-scenarios.ts';
import { ArchiveWorld } from '../../sim/archived-group.ts';
import { ensureTopic } from '../../sim/workloads/workload.ts';

const QUEUE = { topic: 'jobs', brokerName: 'a', queueId: 0 };
const VOLUME_BYTES = 8 * 1024 * 1024;
/** They take a quarter more than that volume. */
const [JOBS, JOB_BYTES] = [250, 40_000];

/** Forms a group in which r3 has the smaller volume, and sends jobs through the given leader. */
async function withBacklog(leaderId: number, count = JOBS): Promise<ArchiveWorld> {
  const world = new ArchiveWorld(1, { retentionHours: 2 / 3_600 });
  world.empty('r3', VOLUME_BYTES);
  await world.form(HOSTS);
  const leads = (): boolean => world.leader(HOSTS) === world.servers.get(`r${leaderId}`);
  if (!leads()) void world.leader(HOSTS).replica?.transfer(leaderId);
  await world.until('the chosen replica leads', leads);
  let isSent = false;
  world.client(HOSTS, async (client, io) => {
    await ensureTopic(io, client, QUEUE.topic, 1);
    await client.admin().resetOffset('workers', QUEUE, 0);
    const producer = client.producer({ compressType: 'none' });
    for (let n = 0; n < count; n++) await producer.send({ topic: QUEUE.topic, body: 'x'.repeat(JOB_BYTES) });
    isSent = true;
  });
  await world.until('all jobs are sent', () => isSent);
  return world;
}

test('a leader with a smaller volume hands over, and no send fails meanwhile', async () => {
  const world = await withBacklog(3);
  expect(world.servers.get('r3')?.replica?.counts.handOvers.disk).toBe(1);
  expect(stateOf(world).topics.named(QUEUE.topic)?.queues[0]?.nextOffset).toBe(JOBS);
});

test('a leader whose volume other files have filled hands over, although its log does not grow', async () => {
  const world = await withBacklog(3, 1);
  await world.pass(5_000);
  world.machine('r3').disk.faults.full = true;
  await world.until(
    'another replica leads',
    () => ['r1', 'r2'].some((host) => world.servers.get(host) === world.leader(HOSTS)),
    5_000,
  );
  expect(world.servers.get('r3')?.replica?.counts.handOvers.disk).toBe(1);
});

test.each([
  ['ends before the new start, so it needs a snapshot', JOBS],
  ['reaches the new start, so it needs only entries', JOBS / 2],
])('a follower with a smaller volume returns after a trim: its log %s', async (_, finished) => {
  const world = await withBacklog(1);
  await world.pass(5_000);
  const missing = (): number =>
    stateOf(world).appliedIndex - (world.servers.get('r3')?.recovered?.log.durableIndex ?? 0);
  expect(missing()).toBeGreaterThan(0);

  world.client(HOSTS, (client) => client.admin().resetOffset('workers', QUEUE, finished));
  if (finished === JOBS) {
    // A running follower would continue after the first of several trims.
    world.kill('r3');
    await world.until(
      'the trims have passed its end',
      () => world.leader(HOSTS) !== undefined && stateOf(world).startPosition() > VOLUME_BYTES,
    );
    world.start('r3', HOSTS);
  }
  await world.until('the follower has all entries', () => stateOf(world).startPosition() > 0 && missing() === 0);
  expect(world.leader(HOSTS).replica?.counts.snapshotsSent !== 0).toBe(finished === JOBS);
  world.kill('r3');
  world.start('r3', HOSTS);
  await world.untilWhole(HOSTS);
  await world.until(
    'its state is that of the leader',
    () => world.servers.get('r3')?.stateMachine?.digest() === stateOf(world).digest(),
  );
});
