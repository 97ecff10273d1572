/** The whole application in simulated time. The seed decides everything, so a run can be repeated exactly. */

import type { Io } from '../../../src/io/io.ts';
import { ADMIN } from '../../../src/protocol/access/user.ts';
import { HEALTH_STEP_MS } from '../../../src/protocol/operations/job-health.ts';
import { withShiftOf } from '../../sim/shift.ts';
import { Application } from '../application.ts';
import { Director } from '../director.ts';
import type { Feature } from '../feature.ts';
import { FEATURES } from '../features.ts';
import { QUEUES, type Queue, type QueueKind } from '../queues.ts';
import type { Rewind } from '../streams/audits.ts';
import { ACCOUNTING, READERS, type Reader } from '../streams/readers.ts';
import { streamReminders, streamWorkloads, untilRead } from '../streams/workloads.ts';
import { workloadsOf } from '../workload.ts';
import { Administrator } from './administrator.ts';
import { assertTrimmed, logEnds, passDays, restartEverything, untilIdle } from './days.ts';
import { firstStart } from './first-start.ts';
import { deployment, type Halves, outages, promotion } from './incidents.ts';
import { type Hardware, Production } from './production.ts';
import type { Scene } from './scene.ts';
import { Workers } from './workers.ts';

/**
 * Work under half of the incidents, weeks with trims, a restart, and work under the other half.
 * @param check runs before the second half
 */
export async function wholeStory(
  scene: Scene,
  [firstHalf, secondHalf]: Halves = outages(scene),
  check?: () => Promise<void>,
): Promise<void> {
  const { production, application, director } = scene;
  const inBothHalves = [deployment(scene), promotion(scene)];
  const unpaused = READERS.filter((reader) => reader !== ACCOUNTING);

  const afterDays = await director.begin('beforeDays');
  const atLast = await director.begin('throughout');
  const oldEntries = logEnds(scene);
  const firstDayMs = production.nowMs;
  await director.workThrough([...inBothHalves, ...firstHalf]);
  await untilRead(application, unpaused);
  await untilIdle(scene);
  await director.lookUpJobs(firstDayMs);

  await passDays(scene);
  assertTrimmed(scene, oldEntries);
  await application.disturb(() => restartEverything(scene));

  const lastDayMs = production.nowMs;
  await afterDays();
  await check?.();
  await director.workThrough([...inBothHalves, ...secondHalf]);
  await application.calmly(atLast);
  await director.untilQueuesAreEmpty();
  await director.lookUpJobs(lastDayMs);
}

export interface RunOptions {
  /** Default: all. */
  readonly features?: readonly Feature[];
  /** The kinds of job queues. Each feature must have one of them. Default: all. */
  readonly kinds?: readonly QueueKind[];
  /** Of the stream. Default: all. */
  readonly readers?: readonly Reader[];
  /** The stream also gets delayed events. */
  readonly hasStreamReminders?: boolean;
  /** Default: three replicas, and a standby. */
  readonly hardware?: Hardware;
  /** What happens between the start of the workers and the final checks. */
  readonly story?: (scene: Scene) => Promise<void>;
}

/**
 * @returns the times of the incidents, and a hash of the run
 * @throws Violation, or the error of a process. Its message ends with those times
 */
export function simulateApplication(seed: number, options: RunOptions = {}): Promise<string> {
  return withShiftOf(seed, () => simulate(seed, options));
}

async function simulate(seed: number, options: RunOptions): Promise<string> {
  const { kinds, readers = READERS, hasStreamReminders = false } = options;
  const { hardware = { replicas: 3, hasStandby: true }, story = wholeStory } = options;
  const isUsed = (kind: QueueKind): boolean => kinds?.includes(kind) !== false;
  const queues = QUEUES.filter(({ kind }) => isUsed(kind));
  const features = (options.features ?? FEATURES).map((each) => ({ ...each, queues: each.queues.filter(isUsed) }));

  using production = new Production(seed, hardware);
  const { sites } = production;
  const timeline: string[] = [];
  const log = (text: string): void => void timeline.push(`${Math.round(production.nowMs)}: ${text}`);
  try {
    await production.install();
    await sites.runProgram('web', async (io) => {
      const administer = async <T>(work: (administrator: Administrator) => Promise<T>): Promise<T> => {
        await using administrator = new Administrator(production.clientOptions(io, ADMIN));
        return await work(administrator);
      };
      await administer((administrator) => administrator.define(queues));
      await firstStart(queues, (user) => production.clientOptions(io, user));
      const definitions = await administer((administrator) => administrator.definitions());
      const scene = await begin(production, io, { features, queues, readers, hasStreamReminders }, log);

      await story(scene);

      await untilSettled(scene);
      await administer((administrator) => administrator.check(definitions, scene.application));
      await scene.workers.stop();
      await scene.director.audit();
    });
  } catch (error) {
    log('the run has failed');
    (error as Error).message += `\n${timeline.join('\n')}`;
    throw error;
  }
  log(`the hash of all events is ${sites.scheduler.trace.hash()}`);
  return timeline.join('\n');
}

/** What the application consists of in one run. */
interface Parts {
  readonly features: readonly Feature[];
  readonly queues: readonly Queue[];
  readonly readers: readonly Reader[];
  readonly hasStreamReminders: boolean;
}

async function begin(
  production: Production,
  io: Io,
  { features, queues, readers, hasStreamReminders }: Parts,
  log: Scene['log'],
): Promise<Scene> {
  const workers = new Workers(production, features, queues, readers);
  await workers.start();

  const random = production.sites.prng.fork();
  const application = new Application(production.setupOf(io), readers);
  const rewinds: Rewind[] = [];
  const workloads = [
    ...(await workloadsOf(application, features, random)),
    ...streamWorkloads(application, rewinds, random),
    ...(hasStreamReminders ? [streamReminders(application, random.fork())] : []),
  ];
  return {
    production,
    workers,
    application,
    director: new Director(application, workloads, random.fork(), log, queues),
    queues,
    rewinds,
    random,
    log,
  };
}

async function untilSettled(scene: Scene): Promise<void> {
  await scene.director.untilQueuesAreEmpty();
  await untilRead(scene.application);
  // A leader that was just elected needs two readings to judge the health of a queue.
  await scene.application.sleep(2 * HEALTH_STEP_MS);
  await untilIdle(scene);
}
