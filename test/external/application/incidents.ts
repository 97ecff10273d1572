import { setTimeout as sleep } from 'node:timers/promises';
import type { LocalCluster } from '../../../src/cli/local/local-cluster.ts';
import type { Incident } from '../../application/director.ts';
import { BROKER_GROUPS } from '../../application/queues.ts';
import { PATIENCE_MS } from '../../application/times.ts';
import type { Workers } from './workers.ts';

/** Longer than the timeout of a request. */
const FREEZE_MS = 4_500;

/** Each takes seconds, so that crowded cores cannot stretch it to a reservation. */
export function incidentsOf(cluster: LocalCluster, workers: Workers): Incident[] {
  // For a worker that is not back yet, the next outage would continue this one.
  const outage = (title: string, happen: () => Promise<void>): Incident => ({
    title,
    happen: () => happen().then(() => workers.untilConnected()),
  });
  const deployment = { title: 'a worker is deployed', happen: () => workers.deploy() };
  const kills = BROKER_GROUPS.map((brokerName) =>
    outage(`the broker of ${brokerName} is killed`, async () => {
      await cluster.killGroup(brokerName);
      await cluster.restartGroup(brokerName, PATIENCE_MS);
    }),
  );
  const freeze = outage('no broker answers for a moment', async () => {
    for (const replica of cluster.replicas) replica.signal('SIGSTOP');
    await sleep(FREEZE_MS);
    for (const replica of cluster.replicas) replica.signal('SIGCONT');
  });
  return [deployment, deployment, ...kills, freeze];
}
