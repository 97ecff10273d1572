import { test } from 'vitest';
import { deadLetters } from '../../application/features/dead-letters.ts';
import { progress } from '../../application/features/progress.ts';
import { slowJobs } from '../../application/features/slow-jobs.ts';
import { BROKER_GROUPS } from '../../application/queues.ts';
import { assertTrimmed, logEnds, passDays, restartEverything, untilIdle } from '../../application/simulated/days.ts';
import { deployment, killedLeader } from '../../application/simulated/incidents.ts';
import { simulateApplication } from '../../application/simulated/run.ts';
import { ACCOUNTING, READERS } from '../../application/streams/readers.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

const DEPLOYED = READERS.filter((reader) => reader.workers === 'deployed' && reader !== ACCOUNTING);

test.for(seedsOr([1, 2]))(
  'unfinished jobs keep their handlers, their progress and their dead letters, seed %i',
  { timeout: 300_000 },
  async (seed) => {
    await simulateApplication(seed, {
      features: [slowJobs, { ...progress, pauseMs: 5_000 }, deadLetters],
      kinds: ['renders', seed % 2 === 0 ? 'mails' : 'hooks'],
      readers: [ACCOUNTING, ...DEPLOYED.filter((_, at) => at === seed % DEPLOYED.length)],
      hardware: { replicas: seed % 8 === 0 ? 3 : 1, hasStandby: false },
      async story(scene) {
        const { application, director, random } = scene;
        const afterDays = await director.begin('beforeDays');
        const oldEntries = logEnds(scene);
        await director.workThrough([deployment(scene), killedLeader(scene, random.pick(BROKER_GROUPS))]);
        await untilIdle(scene);

        await passDays(scene);
        assertTrimmed(scene, oldEntries);
        await application.disturb(() => restartEverything(scene));

        await afterDays();
        await director.untilQueuesAreEmpty();
      },
    });
  },
);
