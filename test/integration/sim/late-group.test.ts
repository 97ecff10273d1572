import { expect, test } from 'vitest';
import { assertApplied, topicsOf } from '../../../src/client/admin/topics/topic-admin.ts';
import { DEFAULT_TOPIC } from '../../../src/client/admin/topics/topic-plan.ts';
import { LedgerClient } from '../../../src/client/ledger-client.ts';
import { openCore } from '../../../src/client/open-core.ts';
import type { Io } from '../../../src/io/io.ts';
import { sleep } from '../../../src/io/waits.ts';
import { forced } from '../../sim/standby/scenarios.ts';
import { type SiteName, TwoSites, type TwoSitesOptions } from '../../sim/standby/two-sites.ts';

const optionsOf = (io: Io, site: SiteName) => ({ endpoints: [`ws://${site}-a1:7460`], logger: false, io }) as const;

const create = async (io: Io, topic: string, brokerName: string) =>
  assertApplied(await topicsOf(openCore(optionsOf(io, 'east'), 'test')).create(topic, DEFAULT_TOPIC, [brokerName]));

async function withQueueInB(options: TwoSitesOptions): Promise<TwoSites> {
  const world = new TwoSites(1, { groups: ['a', 'b', 'c'], ...options });
  await world.install();
  await world.runProgram('creator', (io) => create(io, 'mails', 'b'));
  await world.pass(3_000);
  return world;
}

test('a queue is away while its broker group is the last to be promoted', async () => {
  using world = await withQueueInB({ replicas: 1 });
  for (const host of [...world.hosts('east'), 'west-b1']) world.kill(host);
  await world.run('west', forced);
  const add = (io: Io) => new LedgerClient(optionsOf(io, 'west')).jobs('mails').add('job');
  await world.runProgram('early', (io) => expect(add(io)).rejects.toThrow('NO_ROUTE'));

  world.start('west-b1');
  await world.untilFollowing('west', ['b']);
  await world.run('west', forced);
  await world.runProgram('late', async (io) => expect(await add(io)).toMatchObject({ brokerName: 'b' }));
});

test('replicas that have not applied their logs after a restart report no topic as missing', async () => {
  using world = new TwoSites(1, { config: { standbyOf: '' } });
  const hosts = world.hosts('east');
  for (const host of hosts) world.start(host);
  await world.untilServing('east');
  await world.runProgram('application', async (io) => {
    const running = openCore(optionsOf(io, 'east'), 'test');
    await running.router.findBrokers(5_000);
    await create(io, 'mails', 'a');
    for (const host of hosts) world.kill(host);
    await sleep(io.clock, 100);
    // The leader needs much longer for its first commit than a client for its question.
    for (const from of hosts) for (const to of hosts) world.net.links.set(from, to, { distanceMs: 80 });
    for (const host of hosts) world.start(host);

    const fresh = openCore({ ...optionsOf(io, 'east'), endpoints: hosts.map((host) => `ws://${host}:7460`) }, 'test');
    const findAtElection = async () => {
      while (fresh.router.leader('a')?.ready !== true) await sleep(io.clock, 5);
      expect(world.leader('east')).toBeUndefined();
      return fresh.router.find('mails', 30_000);
    };
    const found = await Promise.allSettled([running.router.find('mails', 30_000), findAtElection()]);
    expect(found).toMatchObject([{ status: 'fulfilled' }, { status: 'fulfilled' }]);
  });
});
