import { describe, expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/admin/settings/state/feature-level.ts';
import { LedgerClient } from '../../../src/index.ts';
import { until } from '../e2e/test-cluster.ts';
import { buildsForTests, clientOf, EIGHTH_RELEASE, NINTH_RELEASE, raiseWith, TODAYS_PROGRAM } from './builds.ts';
import { JobLoad } from './job-load.ts';
import { Load } from './load.ts';
import { UpgradeGroup } from './upgrade-group.ts';

const QUEUES = 4;
const IDS = [1, 2, 3] as const;
const HELD = { env: { LEDGERMQ_FEATURE_LEVEL_AUTO_RAISE: 'off' } };

const [last, eighth] = buildsForTests(NINTH_RELEASE, EIGHTH_RELEASE);
const LastClient = clientOf(last);

/** Runs `work` under a load of streams and jobs from these clients. Then it checks the load, and the replicas. */
async function withLoad(
  group: UpgradeGroup,
  Clients: readonly (typeof LedgerClient)[],
  work: (load: Load) => Promise<void>,
): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const clients = Clients.map((Client) => stack.use(new Client({ endpoints: group.endpoints, logger: false })));
  const [first] = clients as [LedgerClient];
  for (const topic of ['orders', 'mails']) await first.admin().createTopic(topic, { queues: QUEUES });
  const load = new Load('orders', clients, QUEUES);
  const jobs = new JobLoad('mails', clients);
  await jobs.start();
  await load.start();

  await work(load);
  await load.progress();

  await load.check(first);
  await jobs.check();
  expect(await group.json('verify')).toMatchObject({ identical: true });
}

async function replaceInTurn(group: UpgradeGroup, ids: readonly number[], program: string, load: Load): Promise<void> {
  for (const replicaId of ids) {
    await group.replace(replicaId, program);
    await load.progress();
  }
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

describe('from 0.8.0, under load', () => {
  test('up, back and up, with leaders of both releases', async () => {
    await using group = await UpgradeGroup.make(HELD);
    await group.start(last.program);
    raiseWith(last, group.endpoints, NINTH_RELEASE.level);

    await withLoad(group, [LastClient, LedgerClient], async (load) => {
      for (const replicaId of IDS) {
        await administer(group, `made-before-${replicaId}`);
        await replaceInTurn(group, [replicaId], TODAYS_PROGRAM, load);
      }
      await group.lead(2);
      await administer(group, 'made-after-the-upgrade');

      await replaceInTurn(group, [3, 1], last.program, load);
      await group.lead(1);
      await administer(group, 'made-on-the-way-back');
      await group.lead(2);
      await replaceInTurn(group, [2], last.program, load);
      expect(await group.levels()).toEqual(IDS.map(() => NINTH_RELEASE.level));

      await replaceInTurn(group, IDS, TODAYS_PROGRAM, load);
    });
  });

  test('a level that was held at 13 rises to 14 with the first new leader, and the way back stays open', async () => {
    await using group = await UpgradeGroup.make(HELD);
    await group.start(last.program);
    await group.untilLevel(NINTH_RELEASE.level - 1);

    await withLoad(group, [LastClient], async (load) => {
      await replaceInTurn(group, [1], TODAYS_PROGRAM, load);
      await group.lead(1);
      await group.untilLevel(NINTH_RELEASE.level);
      await replaceInTurn(group, [2, 3], TODAYS_PROGRAM, load);
      await replaceInTurn(group, IDS, last.program, load);
      expect(await group.levels()).toEqual(IDS.map(() => NINTH_RELEASE.level));
    });
  });
});

describe('from 0.7.0, under load', () => {
  test('one at a time: the first new replica waits, and with the second the new release takes over', async () => {
    await using group = await UpgradeGroup.make();
    await group.start(eighth.program);
    await group.untilLevel(EIGHTH_RELEASE.level);

    await withLoad(group, [LastClient], async (load) => {
      await group.restart(1, TODAYS_PROGRAM);
      await until('the new replica runs', async () => (await group.replica(1).status()) !== null, 60_000);
      await load.progress();
      expect(await group.replica(1).isReady()).toBe(false);
      expect((await group.levels()).slice(1)).toEqual([EIGHTH_RELEASE.level, EIGHTH_RELEASE.level]);

      await group.restart(2, TODAYS_PROGRAM);
      await group.untilLevel(NINTH_RELEASE.level, [1, 2]);
      await load.progress();

      await group.replace(3, TODAYS_PROGRAM);
      await group.untilLevel(NEWEST_FEATURE_LEVEL);
    });
  });

  test('all at once, after kill -9: two replicas raise the level and serve while the third is down', async () => {
    await using group = await UpgradeGroup.make();
    await group.start(eighth.program);
    await group.untilLevel(EIGHTH_RELEASE.level);

    await withLoad(group, [LastClient], async (load) => {
      await group.kill();
      for (const replicaId of [1, 2]) await group.restart(replicaId, TODAYS_PROGRAM);
      await group.untilLevel(NINTH_RELEASE.level, [1, 2]);
      await load.progress();

      await group.replace(3, TODAYS_PROGRAM);
      await group.untilLevel(NEWEST_FEATURE_LEVEL);
    });
  });
});
