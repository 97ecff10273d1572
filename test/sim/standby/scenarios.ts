import { StoreError } from '../../../src/io/object-store.ts';
import { sleep } from '../../../src/io/waits.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { recordOf } from '../../../src/standby/handover.ts';
import { type Promoted, promote } from '../../../src/standby/operating/promotion.ts';
import { type Rejoined, rejoin } from '../../../src/standby/operating/rejoin.ts';
import { Refusal, type Site } from '../../../src/standby/operating/survey.ts';
import { Violation } from '../checkers/violation.ts';
import { WireClient } from '../wire-client.ts';
import { insist } from '../workloads/workload.ts';
import { Application } from './application.ts';
import { otherOf, SITES, type SiteName, TwoSites } from './two-sites.ts';

const ROUNDS = 4;
/** A replica that reports one of these is in the middle of a handover. */
const STEPS = [
  'group superseded',
  'group reinstated',
  'standby promoted',
  'standby rejoins',
  'standby follows',
  'standby loads again',
];

export const planned = (site: Site): Promise<Promoted> => promote(site, { isForced: false, isSuspended: false });
export const forced = (site: Site): Promise<Promoted> => promote(site, { isForced: true, isSuspended: false });
export const rejoined = (site: Site): Promise<Rejoined> => rejoin(site, { isForced: false, timeoutMs: 30_000 });

/** `ledgermq cluster resume`. */
export async function resume(world: TwoSites, site: SiteName, takesBack: boolean): Promise<unknown> {
  const leader = () => world.hosts(site).find((host) => world.servers.get(host)?.broker?.isEstablished);
  await world.until('there is a leader', () => leader() !== undefined);
  let answer: unknown;
  await world.onHost('operator', async (io) => {
    const client = new WireClient(io, `ws://${leader()}:7460`);
    answer = (await insist(io, () => client.request(Op.clusterResume, { isCheck: false, takesBack }))).body;
  });
  return answer;
}

export function check(holds: boolean, checker: string, detail: string): void {
  if (!holds) throw new Violation(checker, detail);
}

/** Waits until all replicas of both sites have the same log. */
export async function untilEqual(world: TwoSites, serving: SiteName): Promise<void> {
  const isEqual = (group: string): boolean => {
    const log = world.leader(serving, group)?.recovered?.log;
    const ends = [
      ...world.hosts(serving, [group]).map((host) => world.servers.get(host)?.recovered?.log),
      ...world.hosts(otherOf(serving), [group]).map((host) => world.report(host)?.copy?.point),
    ];
    return (
      log !== undefined &&
      ends.every((end) => end?.lastIndex === log.lastIndex && end.lastChecksum === log.lastChecksum)
    );
  };
  await world.until('all logs are equal', () => world.groups.every(isEqual));
}

/** Kills replicas and starts them again, most of all at the steps of a handover. */
class Crashes {
  isOn = true;
  readonly #world: TwoSites;
  /** By host: when it is killed, and when it starts again. */
  readonly #due = new Map<string, { killMs: number; startMs: number }>();

  constructor(world: TwoSites) {
    this.#world = world;
    const { prng } = world;
    const hosts = SITES.flatMap((site) => world.hosts(site));
    world.onEvent = (host, name) => {
      if (this.isOn && STEPS.includes(name) && prng.chance(0.2))
        this.plan(host, prng.between(0, 60), prng.exponential(1_500));
    };
    world.checks.push(async () => {
      const isHandingOver = (await world.handovers()).groups.some(({ stop }) => stop !== null);
      if (this.isOn && prng.chance(isHandingOver ? 0.02 : 0.004))
        this.plan(prng.pick(hosts), prng.between(0, 300), prng.exponential(2_000));
      for (const [host, due] of this.#due) {
        if (world.wallMs >= due.killMs) world.kill(host, prng.pick(['kill', 'power'] as const));
        if (world.wallMs < due.startMs) continue;
        this.#due.delete(host);
        world.start(host);
      }
    });
  }

  get isQuiet(): boolean {
    return this.#due.size === 0;
  }

  plan(host: string, inMs: number, downMs: number): void {
    const killMs = this.#world.wallMs + inMs;
    this.#due.set(host, { killMs, startMs: killMs + downMs });
  }
}

/** Runs commands at once. Each is repeated once if it is refused, and may fail at the store, or be killed. */
async function tryAll(
  world: TwoSites,
  site: SiteName,
  commands: readonly ((site: Site) => Promise<unknown>)[],
  killAfterMs = 300_000,
): Promise<void> {
  const twice = (command: (site: Site) => Promise<unknown>) => (at: Site) =>
    command(at).catch((error: unknown) =>
      error instanceof Refusal ? sleep(at.clock, 4_000).then(() => command(at)) : Promise.reject(error),
    );
  const running = commands.map((command) => world.launch(site, twice(command)));
  const untilMs = world.wallMs + killAfterMs;
  await world.until(
    'the commands end',
    () => world.wallMs >= untilMs || running.every(({ outcome }) => outcome.length > 0),
    400_000,
  );
  for (const { host, outcome } of running) {
    world.kill(host);
    const [settled] = outcome;
    if (settled?.status === 'rejected' && !(settled.reason instanceof Refusal || settled.reason instanceof StoreError))
      throw settled.reason;
  }
}

async function groupsOf(world: TwoSites, site: SiteName): Promise<string[]> {
  const now = await world.handovers();
  return world.groups.filter((group) => (recordOf(now, group)?.site ?? 'east') === site);
}

/** Without faults, ends any handover, and makes each site follow the groups of the other one. */
async function settle(world: TwoSites, crashes: Crashes): Promise<void> {
  crashes.isOn = false;
  world.cutOff.clear();
  Object.assign(world.store, { faultRate: 0, isDown: false });
  await world.until('all replicas run', () => crashes.isQuiet);
  // Writes whose callers have given up arrive meanwhile.
  await world.pass(2_000);
  for (let passedMs = 0; (await world.handovers()).groups.some(({ stop }) => stop !== null); passedMs += 1_000) {
    check(passedMs < 120_000, 'not live', 'a stop without its command is never cancelled');
    await world.pass(1_000);
  }
  for (const site of SITES) await world.untilServing(site, await groupsOf(world, site));
  for (const site of SITES) {
    const foreign = await groupsOf(world, otherOf(site));
    if (foreign.length > 0) await world.run(site, rejoined);
    await world.untilFollowing(site, foreign);
  }
}

/** An operator promotes, gives up and rejoins at random, while replicas crash and the store is slow, late or down. */
export async function randomHandovers(
  seed: number,
): Promise<{ readonly events: readonly string[]; readonly forced: number }> {
  const config = seed % 3 === 0 ? {} : { retentionHours: 10 / 3_600 };
  using world = new TwoSites(seed, { groups: seed % 2 === 0 ? ['a', 'b'] : ['a'], config });
  const { prng, store } = world;
  await world.install();
  const application = new Application(world);
  await application.untilServed();
  const crashes = new Crashes(world);
  const mayForce = seed % 5 < 3;
  for (let round = 0; round < ROUNDS; round++) {
    const standby = (await groupsOf(world, 'east')).length === world.groups.length ? 'west' : 'east';
    if (prng.chance(0.3)) {
      const host = prng.pick(SITES.flatMap((site) => world.hosts(site)));
      world.empty(host);
      world.start(host);
      await world.pass(5_000);
      await settle(world, crashes);
    }
    crashes.isOn = true;
    store.faultRate = prng.pick([0, 0, 0.01, 0.05]);
    await world.pass(prng.between(0, 6_000));
    const isForced = mayForce && (round % 2 === 0 || prng.chance(0.3));
    if (prng.chance(isForced ? 0.5 : 0.1)) world.cutOff.add(otherOf(standby));
    if (isForced && prng.chance(0.4))
      for (const host of world.hosts(otherOf(standby))) crashes.plan(host, 0, prng.between(2_000, 15_000));
    const commands = [isForced ? forced : planned, ...(prng.chance(0.3) ? [planned] : [])];
    await tryAll(world, standby, commands, prng.chance(0.2) ? prng.between(0, 3_000) : undefined);
    store.isDown = prng.chance(0.15);
    await world.pass(prng.between(0, 5_000));
    store.isDown = false;
    world.cutOff.clear();
    await tryAll(world, otherOf(standby), [rejoined], prng.between(0, 20_000));
    await world.pass(prng.between(0, 3_000));
    await settle(world, crashes);
  }
  const last = prng.pick(SITES);
  // A standby replica notes that the other site names it only with that site's next status.
  await world.pass(4_000);
  await world.run(last, planned);
  await settle(world, crashes);
  await application.untilServed();
  await application.finish();
  await untilEqual(world, last);
  return { events: world.events, forced: application.forced.size };
}

/** A planned promotion under a load that leaves no pause between two sends. */
export async function busyPromotion(seed: number): Promise<void> {
  using world = new TwoSites(seed);
  await world.install();
  const application = new Application(world, 10);
  await application.untilServed();
  await world.run('west', planned);
  await application.untilServed();
  await application.finish();
}

/**
 * A standby replica is down during a forced promotion, and then reads more of the former site's log than the promoted
 * group has.
 */
export async function readsBeyond(seed: number): Promise<void> {
  using world = new TwoSites(seed, { config: { segmentBytes: 16 * 1024 * 1024 } });
  await world.install();
  const application = new Application(world);
  await application.untilServed();
  // It reads on, but does not see the register change.
  const late = world.servers.get('west-a3')?.standby;
  world.blind.add('west-a3').add('east');
  const { groups } = await world.run('west', forced);
  const decided = groups[0]?.takeover?.point.lastIndex ?? 0;
  await world.until(
    'the standby replica is beyond the takeover',
    () => (late?.report().copy.point.lastIndex ?? 0) > decided,
  );
  world.blind.clear();
  await world.untilServing('west');
  await world.run('east', rejoined);
  await application.finish();
  await untilEqual(world, 'west');
  check(world.count('standby loads again') === 0, 'not rewound', 'a replica has loaded the log again');
}

/** The former site was down during a forced promotion, and returns. It has clients of its own. */
export async function formerSiteReturns(seed: number): Promise<void> {
  using world = new TwoSites(seed);
  await world.install();
  const application = new Application(world);
  await application.untilServed();
  for (const host of world.hosts('east')) world.kill(host, 'power');
  await world.run('west', forced);
  world.checks.push(() =>
    check(world.leader('east') === undefined, 'two sites', 'the former site serves after its restart'),
  );
  world.store.latencyMs = 700;
  for (const host of world.hosts('east')) world.start(host);
  await world.until('it has stopped for good', () => world.count('group superseded', 'east') > 0);
  world.store.latencyMs = 15;
  await world.pass(1_000);
  // Neither a store that is down nor a deployment ends that.
  world.cutOff.add('east');
  for (const more of [{}, { standbyOf: '', isOnlySite: true }]) {
    for (const host of world.hosts('east')) world.kill(host);
    for (const host of world.hosts('east')) world.start(host, more);
    await world.pass(15_000);
    check(
      world.hosts('east').some((host) => world.servers.get(host)?.broker?.isEstablished),
      'not live',
      'the former site has no leader',
    );
  }
}
