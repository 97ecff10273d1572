import assert from 'node:assert/strict';
import { SITES } from '../../sim/standby/two-sites.ts';
import { BROKER_GROUPS } from '../queues.ts';
import { DAY_MS, DAYS_ASLEEP } from '../times.ts';
import { type Scene, untilWhole } from './scene.ts';

/** Longer than the time between two passes of retention. */
const MORNING_MS = 12_000;
/** By then, the brokers know the end of the last handler. */
const IDLE_MS = 3_000;
const LATE_GROUP = 'c';

/** The last index of each broker group's log. */
export const logEnds = ({ production }: Scene): number[] =>
  BROKER_GROUPS.map((brokerName) => production.leaderOf(brokerName).server.recovered?.log.lastIndex as number);

export function untilIdle({ application, production }: Scene): Promise<void> {
  return application.until(
    () => 'all handlers to end',
    () => production.nowMs > application.account.idleSinceMs + IDLE_MS,
  );
}

/**
 * Each morning, retention and the due jobs have their turn. All machines sleep through the rest, so no job may be in
 * progress.
 */
export async function passDays(scene: Scene): Promise<void> {
  const { production, application, log } = scene;
  let day = 0;
  for (const days of DAYS_ASLEEP) {
    day += days;
    production.sites.suspend(days * DAY_MS);
    await application.sleep(0);
    log(`day ${day} has passed`);
    await application.sleep(MORNING_MS);
    await untilWhole(scene);
    await untilIdle(scene);
  }
}

/** @param ends an earlier result of logEnds() */
export function assertTrimmed({ production: { sites, serving } }: Scene, ends: readonly number[]): void {
  for (const [at, brokerName] of BROKER_GROUPS.entries()) {
    for (const host of sites.hosts(serving, [brokerName])) {
      const firstIndex = sites.servers.get(host)?.recovered?.log.firstIndex as number;
      assert.ok(firstIndex > (ends[at] as number), `${host} still has the entries from ${firstIndex} to ${ends[at]}`);
    }
  }
}

/** Gossip begins empty, so only the snapshots of the other broker groups can know the topics of the late one. */
async function startWithoutOneGroup({ production, application }: Scene, topics: readonly string[]): Promise<void> {
  const { sites, serving } = production;
  const early = BROKER_GROUPS.filter((brokerName) => brokerName !== LATE_GROUP);
  for (const host of sites.hosts(serving, early)) sites.start(host);
  await application.until(
    () => 'the early broker groups to serve',
    () => sites.serves(serving, early),
  );

  for (const brokerName of early) {
    const routed = production
      .leaderOf(brokerName)
      .server.gossip?.route(topics)
      .topics.map(({ topic }) => topic);
    assert.deepEqual(routed, topics, `${brokerName} has forgotten topics of the late broker group`);
  }
}

/** Afterwards, no cache of a broker or worker has anything that retention has deleted. */
export async function restartEverything(scene: Scene): Promise<void> {
  const { production, workers, log } = scene;
  const sites = production.hardware.hasStandby ? SITES : [production.serving];
  const hosts = sites.flatMap((site) => production.sites.hosts(site));
  log('all brokers and workers are restarted');
  const lateTopics = production.leaderOf(LATE_GROUP).server.stateMachine?.topics.public() ?? assert.fail();
  await workers.stop();
  for (const host of hosts) production.sites.kill(host, 'power');
  await startWithoutOneGroup(
    scene,
    lateTopics.map(({ name }) => name),
  );
  for (const host of hosts) production.sites.start(host);
  await untilWhole(scene);
  await workers.start();
}
