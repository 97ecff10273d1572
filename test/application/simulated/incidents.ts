/** The guarantees allow no lost attempt, repeated job or failed send in any of these incidents. */
import assert from 'node:assert/strict';
import { POP_CONSUMER_DEFAULTS } from '../../../src/index.ts';
import type { Site } from '../../../src/standby/operating/survey.ts';
import { planned, rejoined } from '../../sim/standby/scenarios.ts';
import type { Incident } from '../director.ts';
import { BROKER_GROUPS } from '../queues.ts';
import { SLOW_MS, SLOW_READERS } from '../stalls.ts';
import type { Rewind } from '../streams/audits.ts';
import { type Scene, untilWhole } from './scene.ts';

/** Longer than the timeout of an operator's call, and shorter than that of a send. */
const AWAY_MS = 16_000;
/** Longer than the timeout of a request, and shorter than a stream's session. */
const FREEZE_MS = 4_500;
/**
 * A worker keeps its jobs unless it is cut off for a whole reservation. That includes the time to elect a leader and to
 * connect again.
 */
const LONGEST_OUTAGE_MS = POP_CONSUMER_DEFAULTS.invisibleMs - 3_000;

/** The incidents before the days, and those after them. */
export type Halves = readonly [readonly Incident[], readonly Incident[]];

export function outages(scene: Scene): Halves {
  const { random } = scene;
  const incidents = random.shuffle([
    ...BROKER_GROUPS.map((brokerName) => killedLeader(scene, brokerName)),
    absentGroup(scene, random.pick(BROKER_GROUPS)),
    maintenance(scene, random.pick(BROKER_GROUPS)),
    cutOffWorkers(scene),
    freeze(scene),
  ]);
  return [incidents.slice(0, 4), incidents.slice(4)];
}

/** Slow handlers of streams meet both of its rebalances: that for the new worker, and that for the old one. */
export const deployment = ({ application, workers }: Scene): Incident => ({
  title: 'a worker is deployed',
  async happen() {
    const { flags } = application.setup;
    flags.add(SLOW_READERS);
    await application.sleep(2_000);
    flags.delete(SLOW_READERS);
    // The next incident may repeat what is uncommitted, so it waits for the handlers of the other workers, too.
    await Promise.all([workers.deploy(), application.sleep(SLOW_MS)]);
  },
});

export const killedLeader = (scene: Scene, brokerName: string): Incident => ({
  title: `the leader of ${brokerName} is killed`,
  async happen() {
    await untilWhole(scene);
    const { host } = scene.production.leaderOf(brokerName);
    await killDuring(scene, [host], () => scene.application.sleep(scene.random.between(100, 3_000)));
  },
});

export const absentGroup = (scene: Scene, brokerName: string): Incident => ({
  title: `broker group ${brokerName} is away`,
  happen: () =>
    killGroupDuring(scene, brokerName, () =>
      Promise.all([scene.application.sleep(AWAY_MS), scene.director.whileGroupIsAway(brokerName)]),
    ),
});

export const maintenance = (scene: Scene, brokerName: string): Incident => ({
  title: `broker group ${brokerName} is away for almost a reservation`,
  happen: () =>
    scene.application.withoutSends(() =>
      killGroupDuring(scene, brokerName, () => scene.application.sleep(LONGEST_OUTAGE_MS)),
    ),
});

export const cutOffWorkers = (scene: Scene): Incident => ({
  title: 'two workers are cut off for almost a reservation',
  async happen() {
    const { net, servers } = scene.production.sites;
    const hosts = [scene.workers.hostOf('deployed'), scene.workers.hostOf('lasting')];
    for (const host of hosts) {
      for (const broker of servers.keys()) {
        net.links.set(host, broker, { cut: true });
        net.links.set(broker, host, { cut: true });
      }
    }
    await rewinding(scene, scene.application.sleep(LONGEST_OUTAGE_MS), ({ worker }) => hosts.includes(worker));
    net.links.heal();
    net.nudge();
  },
});

export const freeze = (scene: Scene): Incident => ({
  title: 'no broker answers for a moment',
  async happen() {
    const { sites, serving } = scene.production;
    const machines = sites.hosts(serving).map((host) => sites.machine(host));
    for (const machine of machines) machine.pause();
    await scene.application.sleep(FREEZE_MS);
    for (const machine of machines) machine.resume();
    await untilWhole(scene);
  },
});

export const promotion = (scene: Scene): Incident => ({
  title: 'the standby is promoted',
  async happen() {
    const { production } = scene;
    const { groups } = await rewinding(scene, atStandby(scene, planned), () => true);
    const complete = groups.filter(({ takeover }) => takeover?.isComplete).map(({ brokerName }) => brokerName);
    assert.deepEqual(complete, BROKER_GROUPS);

    production.serving = production.standby;
    await atStandby(scene, rejoined);
    await untilWhole(scene);
  },
});

async function killDuring(scene: Scene, hosts: readonly string[], meanwhile: () => Promise<unknown>): Promise<void> {
  const { sites } = scene.production;
  const death = scene.random.pick(['kill', 'power'] as const);
  for (const host of hosts) sites.kill(host, death);
  await meanwhile();
  for (const host of hosts) sites.start(host);
  await untilWhole(scene);
}

export function killGroupDuring(scene: Scene, brokerName: string, meanwhile: () => Promise<unknown>): Promise<void> {
  const { sites, serving } = scene.production;
  return killDuring(scene, sites.hosts(serving, [brokerName]), meanwhile);
}

function atStandby<T>({ production }: Scene, command: (site: Site) => Promise<T>): Promise<T> {
  return new Promise((resolve, reject) =>
    production.sites.launch(production.standby, (site) => command(site).then(resolve, reject)),
  );
}

async function rewinding<T>(
  { production, rewinds }: Scene,
  outage: Promise<T>,
  concerns: Rewind['concerns'],
): Promise<T> {
  const beganMs = production.nowMs;
  const result = await outage;
  rewinds.push({ beganMs, endedMs: production.nowMs, concerns });
  return result;
}
