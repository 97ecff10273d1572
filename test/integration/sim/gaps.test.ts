import { expect, test } from 'vitest';
import { SHIFT_STEP } from '../../../src/protocol/offset-fields.ts';
import { Op } from '../../../src/protocol/operations.ts';
import type { Server } from '../../../src/server.ts';
import { ArchiveWorld } from '../../sim/archived-group.ts';
import { planned, untilEqual } from '../../sim/standby/scenarios.ts';
import { TwoSites } from '../../sim/standby/two-sites.ts';
import { ensureFiller, insist, sleep } from '../../sim/workloads/workload.ts';
import { leaveOldJobs, OLD_JOBS, OLD_TOPIC, pullAll } from '../../tools/support/old-jobs.ts';
import { HOSTS, type Program, runnerOf, SHORT_RETENTION } from './programs.ts';

/** Goes on until the entry that made the gaps is deleted, too. From then on, only snapshots have them. */
const makeGaps =
  (leader: () => Server | undefined): Program =>
  async (client, io) => {
    await ensureFiller(io, client, 'filler');
    await leaveOldJobs(client);
    const state = leader()?.stateMachine ?? expect.unreachable();
    const producer = client.producer({ compressType: 'none' });
    for (let round = 0; round < 2; round++) {
      for (const { endPosition } = state; state.startPosition() < endPosition; await sleep(io, 500))
        await producer.send({ topic: 'filler', body: new Uint8Array(40_000) });
    }
    expect(state.gaps.size).toBeGreaterThan(1);
  };

const finishOldJobs: Program = async (client, io) => {
  expect(await insist(io, () => pullAll(client))).toEqual(OLD_JOBS);
  const queue = client.jobs(OLD_TOPIC);
  expect(await insist(io, () => queue.counts())).toMatchObject({ waiting: 0, retrying: OLD_JOBS.length });

  const runs: number[][] = [];
  await queue.work((job) => void runs.push([job.offset % SHIFT_STEP, Number(job.text()), job.attempts]));
  await queue.runRetries();
  while ((await client.admin().lag(OLD_TOPIC)) > 0) await sleep(io, 100);
  expect(runs.sort(([a = 0], [b = 0]) => a - b)).toEqual(OLD_JOBS.map((offset) => [offset, offset, 1]));
};

test('old jobs and their gaps survive when each replica in turn is emptied', async () => {
  const world = new ArchiveWorld(1, SHORT_RETENTION);
  const run = runnerOf(world);
  await world.form(HOSTS);
  await run(makeGaps(() => world.leader(HOSTS)));
  for (const host of HOSTS) {
    world.empty(host);
    world.start(host, HOSTS);
    await world.untilWhole(HOSTS);
  }
  await run(finishOldJobs);
});

test('they survive a restore', async () => {
  const world = new ArchiveWorld(1, SHORT_RETENTION);
  const run = runnerOf(world);
  await world.form(HOSTS);
  await run(makeGaps(() => world.leader(HOSTS)));
  await world.sync(HOSTS);
  for (const host of HOSTS) world.empty(host);
  await world.pass(40_000);

  await world.restore('r2', world.configOf('r2', HOSTS, 'prod'), { replaces: true });
  await world.form(HOSTS);
  await world.ask(HOSTS, Op.clusterResume, { isCheck: false });
  await run(finishOldJobs);
});

test.each(['has followed the log', 'began after the trims'])(
  'they survive the promotion of a standby that %s',
  async (history) => {
    using world = new TwoSites(1, { replicas: 1, config: SHORT_RETENTION });
    const run = runnerOf(world);
    await world.install();
    await run(makeGaps(() => world.leader('east')));
    if (history === 'began after the trims') {
      world.empty('west-a1');
      world.start('west-a1');
      await world.untilFollowing('west');
    }
    await untilEqual(world, 'east');
    await world.run('west', planned);
    await run(finishOldJobs);
  },
);
