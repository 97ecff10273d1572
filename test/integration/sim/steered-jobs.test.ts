import { test } from 'vitest';
import { homeOf } from '../../../src/client/admin/topics/topic-home.ts';
import type { Incident } from '../../application/director.ts';
import type { Feature } from '../../application/feature.ts';
import { cancelling } from '../../application/features/cancelling.ts';
import { expiry } from '../../application/features/expiry.ts';
import { histories } from '../../application/features/histories.ts';
import { nextJobs } from '../../application/features/next-jobs.ts';
import { ownLimits } from '../../application/features/own-limits.ts';
import { postponing } from '../../application/features/postponing.ts';
import { removal } from '../../application/features/removal.ts';
import { BROKER_GROUPS, SHARED } from '../../application/queues.ts';
import { assertTrimmed, logEnds, passDays, restartEverything, untilIdle } from '../../application/simulated/days.ts';
import { deployment, killedLeader } from '../../application/simulated/incidents.ts';
import { Interruptions } from '../../application/simulated/interruptions.ts';
import { assertEqualJournals, replacedReplica, restoreGroup } from '../../application/simulated/journals.ts';
import { move } from '../../application/simulated/rescaling.ts';
import { simulateApplication } from '../../application/simulated/run.ts';
import type { Scene } from '../../application/simulated/scene.ts';
import { ACCOUNTING } from '../../application/streams/readers.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

const twoKills = (scene: Scene): Incident[] =>
  scene.random
    .shuffle(BROKER_GROUPS)
    .slice(0, 2)
    .map((brokerName) => killedLeader(scene, brokerName));

/** Each seed has one of these stories, after a first period of work. Only the first one needs three replicas. */
const STORIES: readonly ((scene: Scene, kind: string) => Promise<void>)[] = [
  async function failovers(scene) {
    await scene.director.workThrough([...twoKills(scene), replacedReplica(scene, scene.random.pick(BROKER_GROUPS))]);
  },

  async function trims(scene) {
    const { application, director, production } = scene;
    const afterDays = await director.begin('beforeDays');
    const oldEntries = logEnds(scene);
    await director.workThrough([...twoKills(scene), deployment(scene)]);
    await untilIdle(scene);
    await passDays(scene);
    assertTrimmed(scene, oldEntries);
    await application.disturb(() => restartEverything(scene));

    const lastDayMs = production.nowMs;
    await afterDays();
    await director.workThrough([]);
    await director.untilQueuesAreEmpty();
    await director.lookUpJobs(lastDayMs);
  },

  async function restore(scene) {
    await scene.director.workThrough([...twoKills(scene), deployment(scene)]);
    await scene.director.untilQueuesAreEmpty();
    await scene.application.disturb(() => restoreGroup(scene, scene.random.pick(BROKER_GROUPS)));
    await scene.director.workThrough([]);
  },

  async function moves(scene, kind) {
    const home = homeOf(kind, BROKER_GROUPS);
    const away = scene.random.pick(BROKER_GROUPS.filter((brokerName) => brokerName !== home));
    for (const to of [away, home]) {
      const happen = (): Promise<void> => new Interruptions(scene, 0.1).run(move(kind, to));
      await scene.director.workThrough([{ title: `${kind} moves to ${to}`, happen }, killedLeader(scene, to)]);
    }
  },
];

test.for(seedsOr([1, 2, 3, 4]))(
  'steered jobs obey, and the events of each job fold into its state on all replicas, seed %i',
  { timeout: 300_000 },
  async (seed) => {
    const story = STORIES[seed % STORIES.length] as (typeof STORIES)[number];
    const turn = Math.floor(seed / STORIES.length);
    const kind = SHARED[turn % SHARED.length] as (typeof SHARED)[number];
    // The retry of a dead letter is refused if its key has left its broker group.
    const isKeyless = story.name === 'moves';
    const recorded = [{ ...histories, isKeyless }, removal, expiry, postponing];
    const features: Feature[] = [
      ...recorded.map((each) => ({ ...each, queues: [kind] })),
      ownLimits,
      nextJobs,
      cancelling,
    ];

    await simulateApplication(seed, {
      features: features.map((feature) => ({ ...feature, pauseMs: 9_000 })),
      kinds: [kind, 'hooks', 'documents', turn % 3 === 0 ? 'scans' : 'uploads'],
      // The days expect the reader that is paused for them.
      readers: story.name === 'trims' ? [ACCOUNTING] : [],
      hardware: { replicas: story.name === 'failovers' ? 3 : 1, hasStandby: false },
      async story(scene) {
        await story(scene, kind);
        await scene.director.untilQueuesAreEmpty();
        if (story.name !== 'trims') await scene.director.lookUpJobs();
        await assertEqualJournals(scene);
      },
    });
  },
);
