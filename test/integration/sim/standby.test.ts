import { describe, expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/admin/settings/state/feature-level.ts';
import { StoreError } from '../../../src/io/object-store.ts';
import { writeRecoverNote } from '../../../src/replica/membership/forced-recovery.ts';
import { recordOf } from '../../../src/standby/handover.ts';
import { lastFork } from '../../../src/standby/operating/forks.ts';
import { lostTail } from '../../../src/standby/operating/lost-tail.ts';
import { promote } from '../../../src/standby/operating/promotion.ts';
import { rejoin } from '../../../src/standby/operating/rejoin.ts';
import { rivalOf, surveySite } from '../../../src/standby/operating/survey.ts';
import { Application, STREAM } from '../../sim/standby/application.ts';
import {
  busyPromotion,
  forced,
  formerSiteReturns,
  planned,
  readsBeyond,
  rejoined,
  resume,
  untilEqual,
} from '../../sim/standby/scenarios.ts';
import { SEGMENT_BYTES, type SiteName, TwoSites, type TwoSitesOptions } from '../../sim/standby/two-sites.ts';

const SHORT_RETENTION = { retentionHours: 5 / 3_600 };
const ALONE = { replicas: 1 };
/** A log that stays within one segment can always be rewound. */
const ONE_SEGMENT = { config: { segmentBytes: 64 * 1024 * 1024 } };
/** A start verifies only the log after the newest snapshot. */
const NO_SNAPSHOT = { ...ALONE, config: { ...ONE_SEGMENT.config, snapshotIntervalBytes: 2 ** 30 } };

async function running(options: TwoSitesOptions = {}): Promise<TwoSites & { application: Application }> {
  const world = new TwoSites(1, options);
  await world.install();
  const application = new Application(world);
  await application.untilServed();
  await world.pass(2_000);
  return Object.assign(world, { application });
}

const copy = (world: TwoSites, host = 'west-a1') => world.report(host)?.copy ?? expect.unreachable();
const problem = (world: TwoSites, host = 'west-a1') => world.report(host)?.problem ?? '';
const startOf = (world: TwoSites) => world.leader('east')?.stateMachine?.startPosition() ?? 0;
const tailOf = (world: TwoSites) =>
  world.run('west', async (site) => lostTail(site.store, (await lastFork(site, 'a')) ?? expect.unreachable()));
const files = (world: TwoSites, host: string) => world.machine(host).disk.paths('/data/commitlog');

function restart(world: TwoSites, hosts: readonly string[], more = {}): void {
  for (const host of hosts) world.kill(host);
  for (const host of hosts) world.start(host, more);
}

/** Damages the first entry of a standby replica, which stays down. */
async function damage(world: TwoSites, host: string) {
  await world.until('the ring has no copy of the first write', () => copy(world, host).point.endPosition > 2 ** 20);
  world.kill(host);
  for (const path of files(world, host)) world.machine(host).disk.damage(path, 4_096 + 64, (bytes) => bytes.fill(7));
}

/** `ledgermq raft recover`. The replica stays down. */
function recover(world: TwoSites, host: string) {
  world.kill(host);
  return world.onHost(host, ({ disk }) => writeRecoverNote(disk, '/data', { reason: 'test' }));
}

describe('a standby replica', () => {
  test('begins at a restore point, and trims its log as the other site does', async () => {
    using world = await running({ ...ALONE, config: SHORT_RETENTION });
    world.empty('west-a1');
    await world.until('the log is trimmed', () => startOf(world) >= 2 * SEGMENT_BYTES);
    await world.pass(1_000);
    world.start('west-a1');
    await world.untilFollowing('west');
    const [first] = files(world, 'west-a1');
    expect(first).not.toMatch(/\/0{20}/);
    await world.until('its first segment is deleted', () => !files(world, 'west-a1').includes(first as string));
    await world.run('west', planned);
    await world.application.untilServed();
    expect(await world.application.finish()).toEqual([]);
  });

  test('takes the segment size from the archive, and keeps it after a promotion', async () => {
    using world = await running({ config: SHORT_RETENTION });
    const west = world.hosts('west');
    for (const host of west) world.empty(host);
    await world.until('the log is trimmed', () => startOf(world) >= 2 * SEGMENT_BYTES);
    restart(world, west, { segmentBytes: 0 });
    await world.untilFollowing('west');
    restart(world, west, { segmentBytes: 0 });
    await world.untilFollowing('west');
    await world.run('west', planned);

    world.empty('west-a3');
    world.start('west-a3', { segmentBytes: 0 });
    await world.until(
      'the emptied replica has caught up',
      () => world.servers.get('west-a3')?.replica?.caughtUp === true,
    );
    await world.application.untilServed();
    expect(west.map((host) => world.servers.get(host)?.segmentBytes)).toEqual(west.map(() => SEGMENT_BYTES));
    expect(world.count('standby loads again')).toBe(0);
    expect(await world.application.finish()).toEqual([]);
  });

  test('has a small lag while the other site is idle, and a growing one when that is cut off', async () => {
    using world = new TwoSites(1, ALONE);
    await world.install();
    await world.pass(200_000);
    expect(copy(world).lagMs).toBeLessThan(15_000);
    world.cutOff.add('east');
    await world.pass(130_000);
    expect(copy(world).lagMs).toBeGreaterThan(120_000);
    await expect(world.run('west', planned)).rejects.toThrow(
      /newest moment of broker group a of site east .* is 1\d\d s old/,
    );
  });

  test('asks an idle store about twice a second, and a leader once', async () => {
    using world = new TwoSites(1, { config: { segmentBytes: 64 * 1024 * 1024, archiveIntervalMs: 10_000 } });
    await world.install();
    world.calls.clear();
    await world.pass(300_000);
    const perSecond = (site: SiteName) => world.hosts(site).map((host) => (world.calls.get(host) ?? 0) / 300);
    expect(Math.max(...perSecond('west'))).toBeLessThan(2.5);
    expect(perSecond('east').reduce((a, b) => a + b)).toBeLessThan(1.7);
  });

  test('is ready after a restart although the store is down', async () => {
    using world = await running(ALONE);
    world.store.isDown = true;
    restart(world, ['west-a1']);
    await world.until(
      'it is ready',
      () => world.servers.get('west-a1')?.standby?.isReady === true && problem(world) !== '',
    );
    expect(problem(world)).toContain('no answer');
  });

  test('keeps its log after a gap, until the archive has a later restore point', async () => {
    using world = await running({ ...ALONE, config: SHORT_RETENTION });
    world.cutOff.add('west');
    await world.pass(1_000);
    const { lastIndex, endPosition } = copy(world).point;
    await world.until(
      'the other site has trimmed beyond the standby replica',
      () => startOf(world) > endPosition + SEGMENT_BYTES,
    );
    const { objects } = world.store.contents;
    const indexOf = (name: string) => Number(/_i(\d+)-/.exec(name)?.[1]);
    const lost = [...objects.keys()].find((name) => indexOf(name) === lastIndex + 1) ?? expect.unreachable();
    objects.delete(lost);
    const snapshots = [...objects].filter(([name]) => name.endsWith('/state'));
    for (const [name] of snapshots) objects.delete(name);
    world.cutOff.clear();
    world.cutOff.add('east');
    await world.pass(30_000);
    expect(problem(world)).toContain(`lacks the entries ${lastIndex + 1} to`);
    expect(copy(world)).toMatchObject({ state: 'following', point: { lastIndex } });
    for (const [name, bytes] of snapshots) objects.set(name, bytes);
    world.cutOff.clear();
    await world.until('it has loaded again', () => world.count('standby loads again') === 1 && problem(world) === '');
    await world.application.finish();
    await untilEqual(world, 'east');
  });

  test('loads again if its log is damaged', async () => {
    using world = await running(NO_SNAPSHOT);
    await damage(world, 'west-a1');
    world.start('west-a1');
    await world.application.finish();
    await untilEqual(world, 'east');
    expect(world.count('standby loads again')).toBe(1);
  });

  test("follows in its disk's reserve, as the other site writes in its own", async () => {
    using world = await running({ ...ALONE, ...ONE_SEGMENT });
    const { disk } = world.machine('west-a1');
    const before = world.count('standby waits');
    disk.capacityBytes = disk.usedBytes() + ONE_SEGMENT.config.segmentBytes;
    restart(world, ['west-a1']);
    await world.pass(4_000);
    expect([copy(world).state, world.count('standby waits')]).toEqual(['following', before]);
    await world.run('west', planned);
  });

  test('keeps its log before a newer feature level, and can be promoted with that', async () => {
    using world = await running({ ...ALONE, config: SHORT_RETENTION });
    world.cutOff.add('west');
    await world.pass(1_000);
    const { lastIndex, endPosition } = copy(world).point;
    await world.until(
      'the other site has trimmed beyond the standby replica',
      () => startOf(world) > endPosition + SEGMENT_BYTES,
    );
    await world.pass(1_000);
    world.kill('east-a1');
    const store = world.store.direct();
    for (const name of [...world.store.contents.objects.keys()].filter(
      (name) => Number(/_i(\d+)-/.exec(name)?.[1]) > lastIndex,
    )) {
      await store.put(name.replace(/_f\d+$/, `_f${NEWEST_FEATURE_LEVEL + 1}`), (await store.get(name)) as Uint8Array);
      await store.delete(name);
    }
    world.cutOff.clear();
    await world.pass(15_000);
    expect(problem(world)).toContain(`has feature level ${NEWEST_FEATURE_LEVEL + 1}`);
    await expect(world.run('west', forced)).rejects.toThrow(/--lose-archived[^$]*upgrade this site/);
    const { groups } = await world.run('west', (site) =>
      promote(site, { isForced: true, isSuspended: false, losesArchived: true }),
    );
    expect(groups).toMatchObject([{ takeover: { point: { lastIndex } }, isServing: true }]);
  });

  test('does not list a history all the time while that cannot be loaded', async () => {
    using world = await running(ALONE);
    await world.until('there are some segments', () => copy(world).point.endPosition > SEGMENT_BYTES);
    world.kill('east-a1');
    const { objects } = world.store.contents;
    objects.delete([...objects.keys()].find((name) => name.includes('_i1-')) ?? expect.unreachable());
    world.empty('west-a1');
    world.start('west-a1');
    world.store.latencyMs = 100;
    let listings = 0;
    const list = world.store.contents.list.bind(world.store.contents);
    world.store.contents.list = (folder, after) => {
      if (/\/0{16,}$/.test(folder)) listings++;
      return list(folder, after);
    };
    await world.pass(60_000);
    expect(problem(world)).toContain('cannot be restored');
    expect(listings).toBeGreaterThan(0);
    expect(listings).toBeLessThan(10);
  });

  test('waits when the other site begins another history, until `standby rejoin`', async () => {
    using world = await running(ALONE);
    const before = copy(world).history;
    await recover(world, 'east-a1');
    world.start('east-a1');
    await world.until('it notices', () => problem(world).includes('has begun another history'));
    await expect(world.run('west', planned)).rejects.toThrow('has begun another history');
    expect(copy(world).history).toBe(before);
    await world.run('west', rejoined);
    await world.application.finish();
    await untilEqual(world, 'east');
    expect(copy(world).history).not.toBe(before);
  });

  test('does not start without its setting', async () => {
    using world = await running(ALONE);
    restart(world, ['west-a1'], { standbyOf: '' });
    await expect(world.pass(1_000)).rejects.toThrow('/data is a standby of site east');
  });
});

describe('a member that has run with standbyOf', () => {
  test.each(['east', 'west'] as const)('does not start without it at %s, while that serves', async (site) => {
    using world = await running(ALONE);
    if (site === 'west') await world.run('west', planned);
    await world.untilServing(site);
    restart(world, [`${site}-a1`], { standbyOf: '' });
    await expect(world.pass(1_000)).rejects.toThrow('Set it again, or set it to none');
  });

  test('forgets the other site when it is told that there is none', async () => {
    using world = await running(ALONE);
    for (const isOnlySite of [true, false]) {
      restart(world, ['east-a1'], { standbyOf: '', isOnlySite });
      await world.pass(3_000);
      expect(world.servers.get('east-a1')?.state).toBe('running');
    }
  });
});

describe('an empty replica with standbyOf', () => {
  test('warns of an unfit store, and follows all the same', async () => {
    using world = await running();
    world.store.ignoresCondition = true;
    world.empty('west-a1');
    restart(world, world.hosts('west'));
    await world.untilFollowing('west');
    expect([copy(world).state, world.count('store probe failed')]).toEqual(['following', 1]);
  });

  test('never forms a group that a site has had, or the first one', async () => {
    using world = new TwoSites(1, ALONE);
    for (const host of ['east-a1', 'west-a1']) world.start(host);
    await world.pass(10_000);
    expect(problem(world, 'east-a1')).toContain('start it at one site without standbyOf');
    restart(world, ['east-a1'], { standbyOf: '' });
    await world.untilFollowing('west');
    world.empty('east-a1');
    world.start('east-a1');
    await world.pass(10_000);
    expect(copy(world, 'east-a1').state).toBe('waiting');
    await world.run('west', forced);
    await world.untilFollowing('east');
  });

  test('joins its peers although the store is down', async () => {
    using world = await running();
    world.store.isDown = true;
    world.empty('east-a2');
    world.start('east-a2');
    await world.pass(100);
    await world.untilServing('east');
  });

  test('is reported if it has formed its group without the setting, so that both sites serve', async () => {
    using world = new TwoSites(1, ALONE);
    const rival = () =>
      world.run('east', async (site) => rivalOf(site, (await surveySite(site))[0] ?? expect.unreachable()));
    await world.install();
    expect(await rival()).toBeNull();
    world.endComparison();
    world.empty('west-a1');
    world.start('west-a1', { standbyOf: '' });
    await world.pass(3_000);
    expect(await rival()).toContain('both sites serve broker group a');
  });

  test('forms a group that is added to the site that serves, and the other site follows it', async () => {
    using world = new TwoSites(1, { ...ALONE, groups: ['a', 'b'] });
    world.start('east-a1', { standbyOf: '' });
    await world.untilServing('east', ['a']);
    restart(world, ['east-a1']);
    for (const host of ['west-a1', 'west-b1']) world.start(host);
    await world.untilFollowing('west', ['a']);
    await world.pass(5_000);
    expect(copy(world, 'west-b1').state).toBe('waiting');
    world.start('east-b1');
    await world.untilServing('east');
    await world.untilFollowing('west');
  });
});

describe('a planned promotion', () => {
  test('under load loses nothing', () => busyPromotion(1));

  test('goes there and back without loading a log again, and all replicas vote from the start', async () => {
    using world = await running({ ...ONE_SEGMENT, groups: ['a', 'b'] });
    for (const [to, from] of [
      ['west', 'east'],
      ['east', 'west'],
    ] as const) {
      const { groups } = await world.run(to, planned);
      for (const { takeover } of groups)
        expect(takeover?.members.filter(({ incarnation }) => incarnation !== '')).toHaveLength(3);
      await world.application.untilServed();
      await world.run(from, rejoined);
      await world.untilFollowing(from);
    }
    expect(await world.application.finish()).toEqual([]);
    await untilEqual(world, 'east');
    expect(world.count('standby loads again')).toBe(0);
  });

  test('is made once by two commands, and a third changes nothing', async () => {
    using world = await running();
    const both = [world.launch('west', planned), world.launch('west', planned)];
    await world.until('both end', () => both.every(({ outcome }) => outcome.length > 0));
    expect(both.map(({ outcome }) => outcome[0]?.status)).toEqual(['fulfilled', 'fulfilled']);
    const after = await world.handovers();
    expect(await world.run('west', planned)).toMatchObject({ groups: [{ takeover: null, isServing: true }] });
    expect(await world.handovers()).toEqual(after);
    expect(world.count('standby promoted')).toBe(3);
  });

  test('is cancelled for all groups if one does not stop, and the others serve again', async () => {
    using world = await running({ ...ALONE, groups: ['a', 'b'] });
    world.blind.add('east-b1');
    await expect(world.run('west', planned)).rejects.toThrow(/was cancelled[^$]*broker group b did not/);
    await world.application.untilServed();
    expect(world.events.filter((event) => /group (superseded|reinstated)/.test(event))).toEqual([
      'east-a1: group superseded',
      'east-a1: group reinstated',
    ]);
    expect(await world.application.finish()).toEqual([]);
    await untilEqual(world, 'east');
  });

  test('does not take the stop of a cancelled one for its own', async () => {
    using world = await running(ALONE);
    const first = world.launch('west', planned);
    await world.until('east has stopped', () => world.count('group superseded') === 1);
    world.kill(first.host);
    await world.until('the standby replica has that stop', () => copy(world).isComplete);
    world.cutOff.add('west');
    await world.until('east cancels it', () => world.count('handover cancelled') === 1);
    world.store.refuses = (name) => name.includes('_i');
    await world.application.untilServed();
    world.cutOff.clear();
    await world.pass(1_500);
    await expect(world.run('west', planned)).rejects.toThrow('was cancelled');
    expect(recordOf(await world.handovers(), 'a')?.site).toBe('east');
  });

  test('is refused if the other site does not name this one, or a group is missing', async () => {
    using world = await running({ ...ALONE, groups: ['a', 'b'] });
    restart(world, ['east-a1'], { standbyOf: '', isOnlySite: true });
    await world.pass(5_000);
    await expect(world.run('west', planned)).rejects.toThrow(
      'broker group a of site east would not notice a promotion',
    );
    world.kill('west-b1');
    await expect(world.run('west', planned)).rejects.toThrow('no replica of broker group b answers');
    expect((await world.handovers()).groups).toEqual([]);
  });

  test('is joined by a replica that was down since its site was replaced', async () => {
    using world = await running();
    world.kill('east-a3');
    await world.run('west', planned);
    await world.run('east', rejoined);
    await world.until('two follow', () =>
      ['east-a1', 'east-a2'].every((host) => world.report(host)?.copy?.state === 'following'),
    );
    await world.run('east', planned);
    world.start('east-a3');
    await world.untilServing('east');
  });

  test('includes the replicas that were added later, although the others do not list them', async () => {
    using world = await running({ replicas: 5 });
    for (const host of world.hosts('west')) {
      const { replicas, replicaId } = world.configOf(host);
      restart(world, [host], { replicas: replicas.filter((one) => one.replicaId <= 3 || one.replicaId === replicaId) });
    }
    await world.untilFollowing('west');
    await world.run('west', planned);
    await world.untilServing('west');
    expect(world.leader('west')?.replica?.membership().voters).toEqual([1, 2, 3, 4, 5]);
  });

  test('leaves out the removed replicas that only some settings still list', async () => {
    using world = await running({ replicas: 3 });
    for (const host of world.hosts('west')) {
      const { replicas, replicaId } = world.configOf(host);
      const removed = { ...replicas[0], replicaId: replicaId + 3, host: `removed-${replicaId}` };
      restart(world, [host], { replicas: [...replicas, removed] });
    }
    await world.untilFollowing('west');
    await world.run('west', planned);
    await world.untilServing('west');
    expect(world.leader('west')?.replica?.membership().voters).toEqual([1, 2, 3]);
  });

  test('can leave the group suspended', async () => {
    using world = await running(ALONE);
    await world.run('west', (site) => promote(site, { isForced: false, isSuspended: true }));
    await world.pass(1_000);
    const acknowledged = world.application.acknowledged.size;
    await world.pass(3_000);
    expect(world.application.acknowledged.size).toBe(acknowledged);
    await resume(world, 'west', false);
    await world.application.untilServed();
  });
});

describe('a forced promotion', () => {
  test('rewinds a standby replica that has read beyond it', () => readsBeyond(1));

  test('stops the former site when that returns, for good', () => formerSiteReturns(1));

  test('leaves a tail that the former site archives, and that is counted', async () => {
    using world = await running(ONE_SEGMENT);
    world.cutOff.add('east');
    await world.pass(5_000);
    for (const host of world.hosts('east')) world.kill(host, 'power');
    await world.run('west', forced);
    await world.application.untilServed();
    const lost = await world.application.finish();
    world.cutOff.clear();
    world.start('east-a1');
    await expect(world.run('east', (site) => rejoin(site, { isForced: false, timeoutMs: 3_000 }))).rejects.toThrow(
      'it has no leader',
    );
    for (const host of world.hosts('east')) world.start(host);
    await world.run('east', rejoined);
    const tail = await tailOf(world);
    expect(tail?.topics.map(({ topic }) => topic)).toEqual(['mails', STREAM]);
    expect(lost.length).toBeGreaterThan(0);
    expect(tail?.topics.reduce((sum, { messages, delayed }) => sum + messages + delayed, 0)).toBeGreaterThanOrEqual(
      lost.length,
    );
    await untilEqual(world, 'west');
  });

  test('keeps the clients, and has its tail counted, when the former site needs `raft recover`', async () => {
    using world = await running({ ...ALONE, ...ONE_SEGMENT });
    world.cutOff.add('east');
    await world.pass(3_000);
    await recover(world, 'east-a1');
    const { history } = (await world.run('west', forced)).groups[0]?.takeover ?? expect.unreachable();
    world.cutOff.clear();
    world.start('east-a1');
    await world.until('it has uploaded its log', () => world.report('east-a1')?.member?.isArchived === true);
    await world.pass(1_000);
    const termOf = (host: string) => world.servers.get(host)?.replica?.role().term ?? 0;
    expect(termOf('west-a1')).toBeGreaterThan(termOf('east-a1'));
    const tail = await tailOf(world);
    expect(tail?.topics.map(({ topic }) => topic)).toEqual(['mails', STREAM]);
    expect(tail?.history).not.toBe(history);
  });

  test('that is cancelled says what keeps the replicas', async () => {
    using world = await running(ALONE);
    world.kill('east-a1');
    world.beforeCall = (host, name) => {
      if (host === 'west-a1' && name.startsWith('east/')) throw new StoreError('access denied');
    };
    await expect(world.run('west', forced)).rejects.toThrow(
      /^the promotion was cancelled:[^$]*replica 1 of group a: access denied$/,
    );
  });

  test('takes the groups that follow, and the others later', async () => {
    using world = await running({ ...ALONE, groups: ['a', 'b'] });
    world.kill('west-b1');
    expect(await world.run('west', forced)).toMatchObject({
      groups: [{ brokerName: 'a' }],
      skipped: [expect.stringContaining('group b')],
    });
    await world.application.untilServed();
    world.start('west-b1');
    await world.untilFollowing('west', ['b']);
    expect((await world.run('west', planned)).groups.map(({ takeover }) => takeover?.isComplete)).toEqual([
      undefined,
      true,
    ]);
    await world.application.untilServed();
  });

  test('needs a majority, and a replica that was down joins later', async () => {
    using world = await running();
    for (const host of ['west-a2', 'west-a3']) world.kill(host);
    await expect(world.run('west', forced)).rejects.toThrow(
      'needs a majority that follows: replica 1 is following, 2 of 3 do not answer',
    );
    world.start('west-a2');
    await world.until('it follows', () => world.report('west-a2')?.copy?.state === 'following');
    await world.run('west', forced);
    expect(world.leader('west')?.replica?.membership()).toMatchObject({ voters: [1, 2], replacing: [3] });
    world.start('west-a3');
    await world.untilServing('west');
    expect(world.count('standby loads again')).toBe(0);
  });
});

describe('an operator who overrules the register', () => {
  test('resumes a replaced site only with --take-back, and the other one then stops', async () => {
    using world = await running(ALONE);
    await world.run('west', planned);
    world.kill('west-a1');
    expect(await resume(world, 'east', false)).toMatchObject({ isSuperseded: true });
    expect(world.leader('east')).toBeUndefined();
    world.checks.length = 0;
    await resume(world, 'east', true);
    await world.until(
      'east has claimed the group',
      () => world.count('group claimed') === 1 && world.leader('east') !== undefined,
    );
    world.checks.push(() => expect(world.leader('west')).toBeUndefined());
    world.start('west-a1');
    await world.run('west', rejoined);
    await untilEqual(world, 'east');
  });

  test('is told so by a stopped site that the register has forgotten', async () => {
    using world = await running(ALONE);
    await world.run('west', planned);
    expect(problem(world, 'east-a1')).toBe('');
    world.kill('west-a1');
    const { objects } = world.store.contents;
    for (const name of objects.keys()) if (name.includes('/handovers/')) objects.delete(name);
    await world.until('it says so', () => problem(world, 'east-a1').includes('cluster resume --take-back'));
  });

  test('does not do so by a `raft recover` that was pending when the site rejoined', async () => {
    using world = await running();
    await world.run('west', planned);
    await recover(world, 'east-a3');
    await world.run('east', rejoined);
    // It reads the register before it has carried out the recovery.
    world.machine('east-a3').disk.faults.latencyMs = 50;
    world.store.latencyMs = 1;
    world.start('east-a3');
    await world.untilFollowing('east');
    expect(world.count('group claimed')).toBe(0);
  });

  test('cannot recover a standby replica beside its promoted group', async () => {
    using world = await running();
    await recover(world, 'west-a3');
    await world.run('west', planned);
    world.start('west-a3');
    await expect(world.pass(5_000)).rejects.toThrow('its broker group');
    expect(world.count('standby promoted', 'west-a3')).toBe(0);
  });

  test('keeps the directory of a damaged standby replica that is to be recovered', async () => {
    using world = await running(NO_SNAPSHOT);
    await damage(world, 'west-a1');
    await recover(world, 'west-a1');
    world.start('west-a1');
    await expect(world.pass(3_000)).rejects.toThrow('cannot be recovered');
    expect(world.count('standby loads again')).toBe(0);
  });

  test('recovers a standby replica while the store is down, and the other replicas join when it is back', async () => {
    using world = await running();
    world.checks.length = 0;
    world.store.isDown = true;
    for (const host of world.hosts('east')) world.kill(host);
    await recover(world, 'west-a2');
    world.start('west-a2');
    await world.application.untilServed();
    world.store.isDown = false;
    await world.untilServing('west');
    world.checks.push(() => expect(world.leader('east')).toBeUndefined());
    for (const host of world.hosts('east')) world.start(host);
    await world.run('east', rejoined);
    await world.untilFollowing('east');
  });
});

test('a store that is down delays the start of a site by ten seconds, and no later election', async () => {
  using world = await running();
  world.store.isDown = true;
  restart(world, world.hosts('east'));
  await world.pass(9_000);
  expect(world.leader('east')).toBeUndefined();
  await world.untilServing('east');
  await world.pass(90_000);
  world.checks.push(() => {
    for (const host of world.hosts('east')) expect(world.report(host)?.member?.role).not.toBe('barred');
  });
  world.kill(world.hosts('east').find((host) => world.servers.get(host) === world.leader('east')) as string);
  await world.application.untilServed();
  expect(world.hosts('east').map((host) => problem(world, host))).toContainEqual(
    expect.stringContaining('would not notice a promotion'),
  );
});

test('a standby whose disk is filled by other files says so, refuses a planned promotion, and goes on when they are removed', async () => {
  using world = await running(ALONE);
  const { disk } = world.machine('west-a1');
  const { capacityBytes } = disk;
  disk.capacityBytes = disk.usedBytes();
  await world.until('its disk is full', () => world.report('west-a1')?.problem !== '');
  expect(world.report('west-a1')?.problem).toMatch(
    /is full: the log takes [\d.]+ \w+, and other files [\d.]+ \w+. Remove files/,
  );
  await expect(world.run('west', planned)).rejects.toThrow(/would find no room/);
  expect(world.count('group superseded')).toBe(0);

  disk.capacityBytes = capacityBytes;
  await world.until('it goes on', () => world.report('west-a1')?.problem === '');
});
