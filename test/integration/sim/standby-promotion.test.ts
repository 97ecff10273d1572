import { expect, test } from 'vitest';
import { UnreadableObject } from '../../../src/io/object-store.ts';
import { findAddresses } from '../../../src/standby/addresses.ts';
import { ABANDONED_MS, recordOf } from '../../../src/standby/handover.ts';
import { promote } from '../../../src/standby/operating/promotion.ts';
import { Application } from '../../sim/standby/application.ts';
import { forced } from '../../sim/standby/scenarios.ts';
import { TwoSites } from '../../sim/standby/two-sites.ts';

const isChunkAtWest = (host: string, name: string) => host === 'west-a1' && name.includes('_i');

async function running() {
  const world = new TwoSites(1, { replicas: 1 });
  await world.install();
  const application = new Application(world);
  await application.untilServed();
  return Object.assign(world, { application });
}

/** East archives for a moment with a key that west lacks, and is lost. */
async function withoutKey() {
  const world = await running();
  world.beforeCall = (host, name) => {
    if (isChunkAtWest(host, name)) throw new UnreadableObject('it is encrypted with another key');
  };
  await world.pass(2_000);
  world.kill('east-a1');
  return world;
}

test('a forced promotion that would lose archived entries names the cause, and works once that is removed', async () => {
  using world = await withoutKey();
  await expect(world.run('west', forced)).rejects.toThrow(
    /--lose-archived[^$]*could not read the archived entries[^$]*another key/,
  );
  expect(recordOf(await world.handovers(), 'a')).toMatchObject({ site: 'east', stop: null });

  world.beforeCall = () => undefined;
  expect(await world.run('west', forced)).toMatchObject({ groups: [{ isServing: true }], givenUp: [] });
});

test('with --lose-archived, it says what it gives up', async () => {
  using world = await withoutKey();
  const promoted = await world.run('west', (site) =>
    promote(site, { isForced: true, isSuspended: false, losesArchived: true }),
  );
  expect(promoted).toMatchObject({
    groups: [{ isServing: true }],
    givenUp: [expect.stringContaining('could not read')],
  });
});

test('a forced promotion waits for slow downloads, and the other site does not cancel it', async () => {
  using world = await running();
  const beganMs = world.wallMs;
  world.beforeCall = (host, name) => isChunkAtWest(host, name) && 40_000;
  await world.pass(2_000);
  world.application.isSending = false;
  expect(await world.run('west', forced)).toMatchObject({ groups: [{ isServing: true }], givenUp: [] });
  expect(world.wallMs - beganMs).toBeGreaterThan(ABANDONED_MS);
});

test('a forced promotion works if each call to the store takes six seconds', async () => {
  using world = await running();
  world.kill('east-a1');
  await world.pass(2_000);
  world.beforeCall = () => 6_000;
  await world.pass(20_000);
  const { outcome } = world.launch('west', forced);
  await world.until('the command ends', () => outcome.length > 0, 600_000);
  expect(outcome).toMatchObject([{ value: { groups: [{ isServing: true }] } }]);
});

test('an interrupted promotion lets the other site serve again at once', async () => {
  using world = await running();
  const interrupt = new AbortController();
  world.onEvent = (_, name) => name === 'group superseded' && interrupt.abort();
  const promoting = world.run('west', (site) =>
    promote(site, { isForced: false, isSuspended: false, signal: interrupt.signal }),
  );
  await expect(promoting).rejects.toThrow('site east keeps its broker groups');
  await world.until('east serves', () => world.leader('east') !== undefined, 3_000);
  expect(await world.application.finish()).toEqual([]);
});

test('an interruption counts until the takeover is written', async () => {
  using world = await running();
  const interrupt = new AbortController();
  // Each change of the register begins with a listing.
  world.beforeCall = (host, name) =>
    host.startsWith('command') &&
    name.endsWith('/handovers') &&
    world.count('group superseded') > 0 &&
    interrupt.abort();
  const promoting = world.run('west', (site) =>
    promote(site, { isForced: false, isSuspended: false, signal: interrupt.signal }),
  );
  await expect(promoting).rejects.toThrow('site east keeps its broker groups');
});

test('replicas write their addresses again after the bucket has deleted them', async () => {
  using world = new TwoSites(1, { replicas: 1 });
  await world.install();
  const { objects } = world.store.contents;
  for (const name of objects.keys()) if (name.includes('/addresses-')) objects.delete(name);
  world.suspend(3_600_000);
  await world.pass(3_602_000);
  expect(await findAddresses(world.store.direct(), world.configOf('west-a1'))).toHaveLength(1);
});
