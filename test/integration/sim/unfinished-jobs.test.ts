import { test } from 'vitest';
import { slowJobs } from '../../application/features/slow-jobs.ts';
import { BROKER_GROUPS } from '../../application/queues.ts';
import { deployment, killedLeader } from '../../application/simulated/incidents.ts';
import { simulateApplication } from '../../application/simulated/run.ts';
import { READERS } from '../../application/streams/readers.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

const DEPLOYED = READERS.filter(({ name, workers }) => workers === 'deployed' && name !== 'accounting');

test.for(seedsOr([1, 2]))(
  'unfinished jobs keep their handlers, their progress and their dead letters, seed %i',
  { timeout: 300_000 },
  async (seed) => {
    await simulateApplication(seed, {
      features: [slowJobs],
      kinds: ['renders', seed % 2 === 0 ? 'mails' : 'hooks'],
      readers: DEPLOYED.filter((_, at) => at === seed % DEPLOYED.length),
      hardware: { replicas: seed % 8 === 0 ? 3 : 1, hasStandby: false },
      async story(scene) {
        const { director, random } = scene;
        await director.workThrough([deployment(scene), killedLeader(scene, random.pick(BROKER_GROUPS))]);
        await director.untilQueuesAreEmpty();
        await director.lookUpJobs();
      },
    });
  },
);
