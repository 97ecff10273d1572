import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/settings/state/feature-level.ts';
import { LedgerClient } from '../../../src/index.ts';
import { until } from '../e2e/test-cluster.ts';
import {
  clientOf,
  FIRST_RELEASE,
  type PinnedBuild,
  RELEASES,
  type Release,
  SIXTH_RELEASE,
  TODAYS_PROGRAM,
  unpackBuild,
} from './builds.ts';
import { Load } from './load.ts';
import { UpgradeGroup } from './upgrade-group.ts';

const QUEUES = 4;
const IDS = [1, 2, 3] as const;

let dir: string;
let builds: Map<Release, PinnedBuild>;
const buildOf = (release: Release): PinnedBuild => builds.get(release) as PinnedBuild;
beforeAll(() => {
  dir = mkdtempSync(join(tmpdir(), 'ledgermq-builds-'));
  builds = new Map(RELEASES.map((release) => [release, unpackBuild(release, dir)]));
});
afterAll(() => rmSync(dir, { recursive: true, force: true, maxRetries: 5 }));

/** Runs `work` under load from clients of all pinned releases and of this one, and then checks the load. */
async function withLoad(group: UpgradeGroup, topic: string, work: (load: Load) => Promise<void>): Promise<void> {
  await using client = new LedgerClient({ endpoints: group.endpoints });
  await using clients = new AsyncDisposableStack();
  const older = RELEASES.map((release) =>
    clients.use(new (clientOf(buildOf(release)))({ endpoints: group.endpoints })),
  );
  await (topic === 'orders' ? older[0] : client)?.admin().createTopic(topic, { queues: QUEUES });
  const load = new Load(topic, [client, ...older], QUEUES);
  await load.start();
  await work(load);
  await load.check(client);
}

/** Creates, changes, uses and deletes a topic with this release's client, whichever release leads. */
async function administer(group: UpgradeGroup, topic: string): Promise<void> {
  await using client = new LedgerClient({ endpoints: group.endpoints });
  await client.admin().createTopic(topic, { queues: 1 });
  await client.admin().updateTopic(topic, { queues: 2 });
  const queue = { topic, brokerName: 'a', queueId: 1 };
  expect(await client.producer().send({ topic, queue, body: 'x' })).toMatchObject({ offset: 0 });
  expect(await client.admin().topics([topic])).toMatchObject([{ topic, queues: [{ maxOffset: 0 }, { maxOffset: 1 }] }]);
  await client.admin().deleteTopic(topic);
  expect(await client.admin().topics([topic])).toEqual([]);
}

/**
 * The newest release. While it has today's level, also the one before it, since only that upgrade has a raise to
 * postpone.
 */
const STARTS = RELEASES.filter(({ level }) => level >= NEWEST_FEATURE_LEVEL - 1);

describe('rolling upgrade', () => {
  test.for(STARTS)(
    'from $name up, back and up under load; then a raise and restarts',
    { timeout: 240_000 },
    async (release) => {
      await using group = await UpgradeGroup.make({ env: { LEDGERMQ_FEATURE_LEVEL_AUTO_RAISE: 'off' } });
      const { program } = buildOf(release);
      await group.start(program);
      expect(await group.json('cluster', 'upgrade')).toMatchObject({ groups: [{ featureLevel: release.level }] });
      await withLoad(group, 'orders', async (load) => {
        for (const replicaId of IDS) {
          await administer(group, `made-before-${replicaId}`);
          await group.replace(replicaId, TODAYS_PROGRAM);
          await load.progress();
        }
        await group.lead(2);
        await administer(group, 'made-before-the-raise');
        expect(await group.levels()).toEqual(IDS.map(() => release.level));

        // The old release can read everything until the feature level is raised, so a downgrade must work.
        for (const replicaId of [3, 1]) {
          await group.replace(replicaId, program);
          await load.progress();
        }
        await group.lead(1);
        await group.lead(2);
        expect(await group.json('cluster', 'upgrade')).toMatchObject({ groups: [{ featureLevel: release.level }] });
        const asked = await group.cli('cluster', 'upgrade', '--level', String(release.level + 1));
        expect(asked).toMatchObject({ exit: 1, stderr: expect.stringContaining('FEATURE_LEVEL') });
        for (const replicaId of [1, 3]) {
          await group.replace(replicaId, TODAYS_PROGRAM);
          await load.progress();
        }

        expect(await group.json('cluster', 'upgrade')).toEqual({
          groups: [{ brokerName: 'a', featureLevel: NEWEST_FEATURE_LEVEL, error: null }],
        });
        await until('every replica is at the new level', async () =>
          (await group.levels()).every((level) => level === NEWEST_FEATURE_LEVEL),
        );
        expect(await group.json('cluster', 'status')).toMatchObject({
          groups: [{ replicas: IDS.map((replicaId) => ({ replicaId, featureLevel: NEWEST_FEATURE_LEVEL })) }],
        });
        await administer(group, 'made-after-the-raise');
        for (const replicaId of IDS) {
          await group.replace(replicaId, TODAYS_PROGRAM);
          await load.progress();
        }
      });
      // Older clients must also work at the newer feature level.
      await withLoad(group, 'refunds', (load) => load.progress());
      expect(await group.json('verify')).toMatchObject({ identical: true });
    },
  );

  test('a waiting job of 0.5.0 falls asleep under its own worker, and is woken by another leader', async () => {
    await using group = await UpgradeGroup.make();
    const sixth = buildOf(SIXTH_RELEASE);
    await group.start(sixth.program);
    await using client = new (clientOf(sixth))({ endpoints: group.endpoints, logger: false });
    for (const topic of ['parts', 'mails']) await client.admin().createTopic(topic, { queues: 1 });
    const [parts, mails] = [client.jobs('parts', { keepResult: true }), client.jobs('mails', { keepResult: true })];
    const after = [await mails.add('finished before'), await parts.add('finished after')];
    const mail = await mails.add('mail', { after });
    await mails.work(async (job) => [job.text(), ...(await job.earlier()).flatMap(({ result }) => result)]);
    await until('it waits', async () => (await mails.state(mail.msgId))?.waitsFor?.ended === 1);

    for (const replicaId of IDS) await group.replace(replicaId, TODAYS_PROGRAM);
    await group.lead(1);
    await until('it sleeps', async () => {
      const [job] = (await mails.list({ state: 'waiting' })).jobs;
      return job?.waitsFor?.ended === 1 && job.dueAtMs === undefined;
    });
    await group.lead(2);
    await parts.work((job) => job.text());
    expect((await mails.outcome(mail)).result).toEqual(['mail', 'finished before', 'finished after']);
  }, 240_000);

  test('the level is raised by itself once the last replica runs the new release; the first release is kept out from then on', async () => {
    await using group = await UpgradeGroup.make();
    const first = buildOf(FIRST_RELEASE);
    await group.start(first.program);
    await until('the older release has its level', async () =>
      (await group.levels()).every((level) => level === FIRST_RELEASE.level),
    );
    await withLoad(group, 'orders', async (load) => {
      for (const replicaId of IDS) {
        expect(await group.levels()).toEqual(IDS.map(() => FIRST_RELEASE.level));
        await group.replace(replicaId, TODAYS_PROGRAM);
        // The new release must lead the remaining replicas of the old one.
        await group.lead(replicaId);
        await load.progress();
      }
      await until('every replica is at the new level', async () =>
        (await group.levels()).every((level) => level === NEWEST_FEATURE_LEVEL),
      );

      const tooOld = group.replica(2);
      await tooOld.end('SIGTERM', 20_000);
      tooOld.program = first.program;
      tooOld.spawn(() => undefined);
      // It refuses the directory. If that has not got its format yet, the others reject the old replica, or it reads
      // their level and exits.
      await until(
        'it is kept out',
        () =>
          group.replica(1).logTail().includes(`its release supports feature level ${FIRST_RELEASE.level}`) ||
          (!tooOld.running &&
            new RegExp(`has format ${NEWEST_FEATURE_LEVEL}|start the newer release`).test(tooOld.logTail())),
      );
      await load.progress();
      expect(await tooOld.isReady()).toBe(false);
      await group.replace(2, TODAYS_PROGRAM);
    });
    expect(await group.json('verify')).toMatchObject({ identical: true });
  }, 240_000);
});
