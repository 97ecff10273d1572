import { test } from 'vitest';
import { chains } from '../../application/features/chains.ts';
import { flows } from '../../application/features/flows.ts';
import { outages } from '../../application/features/outages.ts';
import { postponing } from '../../application/features/postponing.ts';
import { BROKER_GROUPS, type QueueKind } from '../../application/queues.ts';
import { deployment, killedLeader } from '../../application/simulated/incidents.ts';
import { simulateApplication } from '../../application/simulated/run.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

/** Plain, fair, in order by key, under a rate, and with priorities. */
const KINDS: readonly QueueKind[] = ['mails', 'hooks', 'tracking', 'invoices', 'notices'];

test.for(seedsOr([1, 2, 3, 4, 5]))(
  'retries and woken jobs that share a delivery outlast their leaders, seed %i',
  { timeout: 300_000 },
  async (seed) => {
    const kind = KINDS[seed % KINDS.length] as QueueKind;
    const hasFlows = seed % 2 === 0;

    await simulateApplication(seed, {
      features: [
        // Without pauses, each kill meets failures and retries that are on their way.
        { ...outages, queues: [kind], pauseMs: 0 },
        { ...postponing, queues: [kind], pauseMs: 2_000 },
        ...(hasFlows ? [chains, flows].map((feature) => ({ ...feature, pauseMs: 2_000 })) : []),
      ],
      kinds: hasFlows ? [kind, 'reports'] : [kind],
      readers: [],
      hardware: { replicas: 3, hasStandby: false },
      async story(scene) {
        const kills = BROKER_GROUPS.map((brokerName) => killedLeader(scene, brokerName));
        await scene.director.workThrough([...kills, deployment(scene)]);
        await scene.director.untilQueuesAreEmpty();
        await scene.director.lookUpJobs();
      },
    });
  },
);
