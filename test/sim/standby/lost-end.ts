/**
 * The events after which a log lacks messages that readers have seen. Invariant: no reader skips a message that the log
 * has afterwards.
 */
import { planRestore } from '../../../src/archive/restore/plan.ts';
import { restoreReplica } from '../../../src/archive/restore/restore.ts';
import { findSource } from '../../../src/archive/restore/source.ts';
import { Op, type RequestBody } from '../../../src/protocol/operations.ts';
import { writeRecoverNote } from '../../../src/replica/membership/forced-recovery.ts';
import { promote } from '../../../src/standby/operating/promotion.ts';
import { WireClient } from '../wire-client.ts';
import { ensureTopic, insist } from '../workloads/workload.ts';
import { clientOf, EVENTS, QUEUE_IDS, Readers } from './readers.ts';
import { check, forced, planned } from './scenarios.ts';
import { SITES, type SiteName, TwoSites } from './two-sites.ts';

const WITHOUT_STANDBY = { standbyOf: '', isOnlySite: true };
const READ_MS = 90_000;

class Run {
  readonly world: TwoSites;
  readonly readers: Readers;
  readonly keepsOffsets: boolean;
  /** They may go on with the clients that they have. */
  mayReadersStay = true;
  #sent = 0;

  constructor(world: TwoSites, keepsOffsets: boolean) {
    this.world = world;
    this.readers = new Readers(world);
    this.keepsOffsets = keepsOffsets;
  }

  /** Readers come back only after the producer. Otherwise they would notice that they are beyond the end of a queue. */
  async send(site: SiteName, count: number): Promise<string[]> {
    const { world, readers } = this;
    const isFirst = this.#sent === 0;
    const bodies = Array.from({ length: count }, () => String(this.#sent++));
    await world.onHost('producer', async (io) => {
      const client = clientOf(world, io, [site]);
      await ensureTopic(io, client, EVENTS, QUEUE_IDS.length);
      const producer = client.producer();
      for (const body of bodies) await insist(io, () => producer.send({ topic: EVENTS, body, orderingKey: body }));
    });

    if (!this.mayReadersStay) readers.restart([site]);
    else if (isFirst || world.prng.chance(0.4)) readers.restart(SITES);
    else readers.resume();
    await this.read(bodies);
    await world.pass(world.prng.between(1_500, 7_000));
    return bodies;
  }

  async read(bodies: readonly string[]): Promise<void> {
    const { world, readers } = this;
    for (let passedMs = 0; passedMs < READ_MS && readers.lacking(bodies).length > 0; passedMs += 500)
      await world.pass(500);
    check(readers.lacking(bodies).length === 0, 'skipped', `${readers.lacking(bodies).join(', ')} lack messages`);
  }

  /** Readers get more messages from a site, which then dies. */
  async loseEnd(site: SiteName): Promise<void> {
    this.world.cutOff.add(site);
    await this.send(site, this.world.prng.between(10, 30));
    this.readers.pause();
    for (const host of this.world.hosts(site)) this.world.kill(host);
    this.world.cutOff.clear();
  }

  async recover(host: string): Promise<void> {
    const { world, keepsOffsets } = this;
    await world.onHost(host, (io) => writeRecoverNote(io.disk, '/data', { reason: 'test', keepsOffsets }));
    world.start(host, WITHOUT_STANDBY);
  }

  async resumeEast(request: Omit<RequestBody<'clusterResume'>, 'isCheck'>): Promise<void> {
    const { world } = this;
    const leader = (): string | undefined =>
      world.hosts('east').find((host) => world.servers.get(host)?.broker?.isEstablished);
    await world.until('east has a leader', () => leader() !== undefined);
    await world.onHost('operator', (io) => {
      const client = new WireClient(io, `ws://${leader()}:${world.configOf('east-a1').port}`);
      return insist(io, () => client.request(Op.clusterResume, { isCheck: false, ...request }));
    });
  }
}

async function takeBack(run: Run, promotion: typeof planned): Promise<SiteName> {
  await run.world.run('west', promotion);
  await run.world.until('east has stopped', () => run.world.count('group superseded', 'east') > 0);
  await run.loseEnd('west');
  await run.resumeEast({ takesBack: true, keepsOffsets: run.keepsOffsets });
  run.mayReadersStay = false;
  return 'east';
}

/** Each returns the site that serves afterwards. */
export const LOSSES = {
  async 'a forced promotion'(run: Run): Promise<SiteName> {
    await run.loseEnd('east');
    await run.world.run('west', (site) =>
      promote(site, { isForced: true, isSuspended: false, keepsOffsets: run.keepsOffsets }),
    );
    return 'west';
  },
  async 'a recovery'(run: Run): Promise<SiteName> {
    run.world.kill('east-a5');
    await run.loseEnd('east');
    await run.recover('east-a5');
    return 'east';
  },
  async 'two recoveries of equal copies'(run: Run): Promise<SiteName> {
    // Both logs have other entries at the same index and term.
    run.world.endComparison();
    for (const host of ['east-a4', 'east-a5']) run.world.kill(host);
    await run.loseEnd('east');
    await run.recover('east-a5');
    await run.loseEnd('east');
    await run.recover('east-a4');
    run.mayReadersStay = false;
    return 'east';
  },
  async 'a restore'(run: Run): Promise<SiteName> {
    const { world, keepsOffsets } = run;
    await run.loseEnd('east');
    world.endComparison();
    world.empty('east-a1');
    await world.onHost('east-a1', async (io) => {
      const config = world.configOf('east-a1');
      const source = await findSource(
        world.store.of(io),
        config,
        { replaces: true, history: undefined },
        Number.POSITIVE_INFINITY,
      );
      const { plan } = await planRestore(source.history, null);
      await restoreReplica({ io, config, source, plan, isToEnd: true, keepsOffsets });
    });
    world.start('east-a1', WITHOUT_STANDBY);
    await run.resumeEast({});
    return 'east';
  },
  'a take-back after a planned promotion': (run: Run) => takeBack(run, planned),
  'a take-back after a forced promotion': (run: Run) => takeBack(run, forced),
};
export type Loss = keyof typeof LOSSES;

/** @throws Violation */
export async function lostEnd(seed: number, loss: Loss, keepsOffsets = false): Promise<void> {
  using world = new TwoSites(seed, { replicas: loss.includes('recover') ? 5 : 3 });
  await world.install();
  const run = new Run(world, keepsOffsets);
  const { readers } = run;
  const kept = await run.send('east', 30);

  const site = await LOSSES[loss](run);
  const lostToken = Math.max(...readers.tokens.values());
  const later = await run.send(site, 80);
  readers.isSlow = false;
  await run.read([...kept, ...later]);

  const token = Math.min(...later.map((body) => readers.tokens.get(body) ?? 0));
  check(token > lostToken, 'token fell', `a consumer got the fencing token ${token} after ${lostToken}`);
}
