import { expect, test } from 'vitest';
import type { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { Io } from '../../../src/io/io.ts';
import { Op } from '../../../src/protocol/operations.ts';
import type { Server } from '../../../src/server.ts';
import { ArchiveWorld } from '../../sim/archived-group.ts';
import { planned, untilEqual } from '../../sim/standby/scenarios.ts';
import { TwoSites } from '../../sim/standby/two-sites.ts';
import { twoYears } from '../../sim/two-years.ts';
import { ensureFiller, insist, sleep } from '../../sim/workloads/workload.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';
import { HOSTS, type Program, runnerOf, SHORT_RETENTION } from './programs.ts';

const YEAR_MS = 365 * 86_400_000;
/** The suite `reminders` sets 100,000. */
const REMINDERS = Number(process.env['TEST_REMINDERS'] ?? 400);

test.each(seedsOr([1]))(
  'seed %i: reminders wait through two years of trims, most are replaced, and the others run once and on time',
  (seed) => twoYears(seed, REMINDERS),
  Math.max(240_000, 30 * REMINDERS),
);

/** Before an incident, three reminders exist only as copies, and a fourth was removed from their batch. */
function leases(leader: () => Server | undefined): { before: Program; after: Program } {
  const unique = (dedupKey: string) => ({ dedupKey, dedupUntil: 'finished' }) as const;
  let listed: unknown;
  const list = async (client: LedgerClient) =>
    (await client.jobs('leases').list({ state: 'delayed' })).jobs.map(({ msgId, dueAtMs }) => [msgId, dueAtMs]);
  const trim = async (client: LedgerClient, io: Io): Promise<void> => {
    const state = leader()?.stateMachine ?? expect.unreachable();
    const producer = client.producer({ compressType: 'none' });
    for (const { endPosition } = state; state.startPosition() < endPosition; await sleep(io, 500))
      await producer.send({ topic: 'filler', body: new Uint8Array(40_000) });
  };

  const before: Program = async (client, io) => {
    await ensureFiller(io, client, 'filler');
    await insist(io, () => client.admin().createTopic('leases', { queues: 1 }));
    const queue = client.jobs('leases');
    await queue.addMany(['a', 'b', 'c', 'd'].map((body) => ({ body, delayMs: 10 * YEAR_MS, ...unique(body) })));
    await queue.remove({ dedupKey: 'b' });
    listed = await list(client);
    await trim(client, io);
  };

  const after: Program = async (client, io) => {
    const queue = client.jobs('leases');
    expect(await insist(io, () => queue.counts())).toMatchObject({ delayed: 3, isComplete: true });
    await trim(client, io);
    expect([await list(client), (await queue.add('again', unique('c'))).duplicate]).toEqual([listed, true]);

    expect([await queue.remove({ dedupKey: 'a' }), await queue.runNow({ dedupKey: 'd' })]).toEqual([true, true]);
    expect(await queue.counts()).toMatchObject({ delayed: 1, waiting: 1 });
    const ran = Promise.withResolvers<string>();
    await queue.work((job) => ran.resolve(job.text()));
    expect(await ran.promise).toBe('d');
  };
  return { before, after };
}

test('reminders of ten years survive a restore', async () => {
  const world = new ArchiveWorld(1, SHORT_RETENTION);
  const run = runnerOf(world);
  const { before, after } = leases(() => world.leader(HOSTS));
  await world.form(HOSTS);
  await run(before);
  await world.sync(HOSTS);
  for (const host of HOSTS) world.empty(host);
  await world.pass(40_000);

  await world.restore('r2', world.configOf('r2', HOSTS, 'prod'), { replaces: true });
  await world.form(HOSTS);
  await world.ask(HOSTS, Op.clusterResume, { isCheck: false });
  await run(after);
});

test('reminders of ten years survive the promotion of a standby', async () => {
  using world = new TwoSites(1, { replicas: 1, config: SHORT_RETENTION });
  const run = runnerOf(world);
  const { before, after } = leases(() => world.leader('west') ?? world.leader('east'));
  await world.install();
  await run(before);
  await untilEqual(world, 'east');
  await world.run('west', planned);
  await run(after);
});
