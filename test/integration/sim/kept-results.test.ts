import { expect, test } from 'vitest';
import { Op } from '../../../src/protocol/operations.ts';
import type { Server } from '../../../src/server.ts';
import { ArchiveWorld } from '../../sim/archived-group.ts';
import { fullDisks, smallQuota, tenWeeks } from '../../sim/kept-results.ts';
import { planned, untilEqual } from '../../sim/standby/scenarios.ts';
import { TwoSites } from '../../sim/standby/two-sites.ts';
import { ensureFiller, insist, sleep } from '../../sim/workloads/workload.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';
import { HOSTS, type Program, runnerOf, SHORT_RETENTION } from './programs.ts';

test.each(seedsOr([1, 2]))('seed %i: results last for ten weeks, although leaders die while they pack', (seed) =>
  tenWeeks(seed),
);

test.each(seedsOr([1]))('seed %i: a small quota drops the oldest large results, and reports each', (seed) =>
  smallQuota(seed),
);

test.each(seedsOr([1]))('seed %i: full disks give the results up, report each, and take sends', (seed) =>
  fullDisks(seed),
);

/**
 * Before an incident, one result exists only as a copy, and one is not packed yet. Both must outlast the log
 * afterwards.
 */
function twoResults(leader: () => Server | undefined): { before: Program; after: Program } {
  const ids: string[] = [];
  const trimTwice: Program = async (client, io) => {
    const state = leader()?.stateMachine ?? expect.unreachable();
    const producer = client.producer({ compressType: 'none' });
    for (let round = 0; round < 2; round++) {
      for (const { endPosition } = state; state.startPosition() < endPosition; await sleep(io, 500))
        await producer.send({ topic: 'filler', body: new Uint8Array(40_000) });
    }
  };
  const before: Program = async (client, io) => {
    await ensureFiller(io, client, 'filler');
    await insist(io, () => client.admin().createTopic('parts', { queues: 1 }));
    const parts = client.jobs('parts', { keepResult: true });
    const worker = await parts.work((job) => job.text());
    ids.push((await parts.outcome(await parts.add('old'))).msgId);
    await trimTwice(client, io);
    ids.push((await parts.outcome(await parts.add('new'))).msgId);
    await worker.close();
  };
  const after: Program = async (client, io) => {
    await insist(io, () => client.jobs('parts').counts());
    await trimTwice(client, io);
    expect(await Promise.all(ids.map((id) => client.jobs('parts').outcome(id)))).toMatchObject([
      { result: 'old' },
      { result: 'new' },
    ]);
  };
  return { before, after };
}

test('results survive a restore, and the replacement of each replica', async () => {
  const world = new ArchiveWorld(1, SHORT_RETENTION);
  const run = runnerOf(world);
  const { before, after } = twoResults(() => world.leader(HOSTS));
  await world.form(HOSTS);
  await run(before);
  await world.sync(HOSTS);
  for (const host of HOSTS) world.empty(host);
  await world.pass(40_000);

  await world.restore('r2', world.configOf('r2', HOSTS, 'prod'), { replaces: true });
  await world.form(HOSTS);
  await world.ask(HOSTS, Op.clusterResume, { isCheck: false });
  world.empty('r2');
  world.start('r2', HOSTS);
  await world.untilWhole(HOSTS);
  await run(after);
});

test('results survive the promotion of a standby', async () => {
  using world = new TwoSites(1, { replicas: 1, config: SHORT_RETENTION });
  const run = runnerOf(world);
  const { before, after } = twoResults(() => world.leader('west') ?? world.leader('east'));
  await world.install();
  await run(before);
  await untilEqual(world, 'east');
  await world.run('west', planned);
  await run(after);
});
