import { describe, expect, test } from 'vitest';
import { openCore } from '../../../src/client/open-core.ts';
import { OTHER_SITE_MS } from '../../../src/client/sites/site-choice.ts';
import { StoreError } from '../../../src/io/object-store.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { deafnessOf, surveyWithEcho, unseenStandbyOf } from '../../../src/standby/operating/deafness.ts';
import { forced, planned, rejoined, resume } from '../../sim/standby/scenarios.ts';
import { SITES, type SiteName, TwoSites, type TwoSitesOptions } from '../../sim/standby/two-sites.ts';
import { WireClient } from '../../sim/wire-client.ts';
import { ensureTopic, insist } from '../../sim/workloads/workload.ts';

const ALONE = { replicas: 1 };

async function installed(options: TwoSitesOptions = ALONE) {
  const world = new TwoSites(1, options);
  await world.install();
  await world.use((client, io) => ensureTopic(io, client, 'mails', 1));
  await world.pass(2_000);
  return world;
}

function returnWithoutStore(world: TwoSites, site: SiteName) {
  world.cutOff.add(site);
  for (const host of world.hosts(site)) world.start(host);
}

async function loseEast(world: TwoSites) {
  for (const host of world.hosts('east')) world.kill(host);
  await world.run('west', forced);
}

/** A new client sends one message. @param far answers it half a second late @returns the time that it takes */
async function send(world: TwoSites, far?: SiteName) {
  const beganMs = world.wallMs;
  const machines = far === undefined ? [] : world.hosts(far).map((host) => world.machine(host));
  for (const machine of machines) machine.pause();
  world.checks.push(() => {
    if (world.wallMs >= beganMs + 500) for (const machine of machines.splice(0)) machine.resume();
  });
  await world.use((client) => client.producer().send({ topic: 'mails', body: 'hello' }));
  return world.wallMs - beganMs;
}

const storedAt = (world: TwoSites, site: SiteName) =>
  world.servers.get(`${site}-a1`)?.stateMachine?.topics.named('mails')?.queues[0]?.nextOffset;

describe('a replaced site that returns without the store', () => {
  test('gets no message from a client that reaches both sites, and stays stopped', async () => {
    using world = await installed();
    await loseEast(world);
    returnWithoutStore(world, 'east');
    await world.untilServing('east');
    await send(world, 'west');
    await world.pass(1_000);
    expect(SITES.map((site) => storedAt(world, site))).toEqual([0, 1]);

    world.checks.push(() => expect(world.leader('east')).toBeUndefined());
    world.kill('east-a1');
    world.start('east-a1');
    await world.pass(15_000);
    world.cutOff.clear();
    await world.run('east', rejoined);
    await world.untilFollowing('east');
  });

  test('is stopped in all its groups by a running client, before it serves', async () => {
    using world = await installed({ groups: ['a', 'b'] });
    world.client((client) => client.producer().send({ topic: 'mails', body: 'hello' }));
    await world.pass(1_000);
    await loseEast(world);
    world.checks.push(() => expect(world.groups.filter((group) => world.leader('east', group))).toEqual([]));
    returnWithoutStore(world, 'east');
    await world.pass(20_000);
    expect(world.count('group superseded', 'east')).toBe(2);
  });

  test('loses against a site that was taken back, although it has the higher term', async () => {
    using world = await installed();
    await world.run('west', planned);
    world.kill('west-a1');
    await resume(world, 'east', true);
    returnWithoutStore(world, 'west');
    await world.untilServing('west');
    for (const far of SITES) await send(world, far);
    expect(SITES.map((site) => storedAt(world, site))).toEqual([2, 0]);
    expect(world.leader('west')).toBeUndefined();
  });
});

test('a silent site delays a client only while the other one lacks the store, and briefly', async () => {
  using world = await installed();
  world.kill('west-a1', 'power');
  expect(await send(world)).toBeLessThan(200);
  world.cutOff.add('east');
  await world.pass(3_000);
  expect(Math.abs((await send(world)) - OTHER_SITE_MS)).toBeLessThan(200);
  world.start('west-a1');
  expect(await send(world)).toBeLessThan(200);
});

test('a command with a short timeout finds the site that answers', async () => {
  using world = await installed();
  world.kill('west-a1', 'power');
  world.cutOff.add('east');
  await world.pass(3_000);
  await world.runProgram('operator', async (io) => {
    const { router } = openCore({ endpoints: SITES.map((site) => `ws://${site}-a1:7460`), logger: false, io }, 'test');
    expect(await router.findBrokers(OTHER_SITE_MS / 2)).toHaveLength(1);
  });
});

test('a client without a valid proof stops no site', async () => {
  using world = await installed();
  world.cutOff.add('east');
  await world.runProgram('user', async (io) => {
    const client = new WireClient(io, 'ws://east-a1:7460');
    const { body } = await insist(io, () =>
      client.request(Op.siteStanding, { proof: { generation: 9, signatures: ['wrong'] } }),
    );
    expect(body.isStopped).toBe(false);
  });
  await send(world);
});

describe('the echo', () => {
  const deafness = (world: TwoSites, site: SiteName) =>
    world.run(site, async (at) => deafnessOf(at, await surveyWithEcho(at)));
  const warning = (world: TwoSites) => world.run('east', async (at) => unseenStandbyOf(at, await surveyWithEcho(at)));

  test('is awaited after a start, stays while the sites share the store, and ends when the standby may not write', async () => {
    using world = new TwoSites(1, ALONE);
    world.beforeCall = (host, name) => host === 'west-a1' && name.includes('/calls-west/') && 2_000;
    await world.install();
    expect(world.report('west-a1')?.copy?.isHeard).toBe(false);
    expect(await deafness(world, 'west')).toEqual([]);
    world.checks.push(() => expect(world.report('west-a1')?.copy?.isHeard).toBe(true));
    world.kill('east-a1');
    world.start('east-a1');
    await world.pass(320_000);
    expect([await deafness(world, 'east'), await deafness(world, 'west')]).toEqual([[], []]);
    expect(await warning(world)).toBeNull();

    world.checks.length = 0;
    world.store.refuses = (name) => name.includes('/calls-west/');
    await world.pass(300_000);
    expect(await deafness(world, 'west')).toEqual([expect.stringMatching(/has not confirmed.*cannot write/)]);
  });

  test('is missing if the site that serves lacks the key of the standby', async () => {
    using world = new TwoSites(1, ALONE);
    world.beforeCall = (host, name) => {
      if (host === 'east-a1' && name.includes('/calls-west/a/')) throw new StoreError('another key');
    };
    await world.install();
    await world.pass(30_000);
    expect(await deafness(world, 'west')).toEqual([expect.stringContaining('has not confirmed')]);
    expect(world.report('east-a1')?.problem).toContain('another key');
  });

  test('is missed at both sites if the writes of the standby go to a copy', async () => {
    using world = new TwoSites(1, ALONE);
    const { contents } = world.store;
    const put = contents.put.bind(contents);
    contents.put = (name, bytes) => (name.includes('-west/') ? Promise.resolve() : put(name, bytes));
    await world.install();
    await world.pass(30_000);
    expect(await deafness(world, 'west')).toEqual([expect.stringContaining('not a copy')]);
    expect(await warning(world)).toContain('not a copy');
  });
});
