import assert from 'node:assert/strict';
import { Violation } from '../sim/checkers/violation.ts';
import type { Prng } from '../sim/prng.ts';
import type { Application } from './application.ts';
import type { AfterDays, Feature } from './feature.ts';
import { BROKER_GROUPS, QUEUES, type Queue } from './queues.ts';
import { Stage } from './stage.ts';

const DEFAULT_PAUSE_MS = 30_000;

/** One feature in one queue, or in a stream. Feature describes the members. */
export interface Workload {
  readonly promise: string;
  /** The queue or topic. */
  readonly where: string;
  readonly pauseMs: number;
  round(): Promise<void>;
  whileGroupIsAway?(brokerName: string): Promise<void>;
  beforeDays?(): Promise<AfterDays | undefined>;
  throughout?(): Promise<AfterDays | undefined>;
  audit?(): void;
}

/** @throws Violation of this promise, for any error of `work` */
export async function checkPromise<T>(
  { promise, where }: Pick<Workload, 'promise' | 'where'>,
  work: () => T | Promise<T>,
): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw error instanceof Violation ? error : new Violation(promise, `${where}: ${(error as Error).stack}`);
  }
}

export async function workloadsOf(
  application: Application,
  features: readonly Feature[],
  random: Prng,
): Promise<Workload[]> {
  const workloads: Workload[] = [];
  for (const feature of features) {
    for (const queue of queuesOf(feature, random)) {
      const brokerNames = await brokerNamesOf(application, queue);
      const stage = new Stage(application, queue, feature.name, random.fork(), feature.isKeyless);
      workloads.push({
        promise: feature.promise,
        where: queue.name,
        pauseMs: feature.pauseMs ?? DEFAULT_PAUSE_MS,
        round: async () => feature.round?.(stage),
        whileGroupIsAway: async (brokerName) =>
          brokerNames.has(brokerName) ? undefined : feature.whileOtherGroupIsAway?.(stage),
        beforeDays: async () => feature.beforeDays?.(stage),
        throughout: async () => feature.throughout?.(stage),
        audit: () => feature.audit?.(stage.jobs, application.account),
      });
    }
  }
  return workloads;
}

/**
 * The seed chooses a spread queue and another one. Many short runs find more than a few that have every combination.
 */
function queuesOf({ queues, avoidsSpread, whileOtherGroupIsAway }: Feature, random: Prng): Queue[] {
  const all = QUEUES.filter(({ kind }) => queues.includes(kind));
  const spread = all.filter(({ isSpread }) => isSpread);
  const others = all.filter(({ isSpread }) => !isSpread);
  if (avoidsSpread === true) return others;
  // A single one might be in the broker group that is away.
  return [random.pick(spread), ...(whileOtherGroupIsAway === undefined ? [random.pick(others)] : others)];
}

async function brokerNamesOf(application: Application, { name, isSpread }: Queue): Promise<Set<string>> {
  const places = await application.repeat(() => application.operator.pullConsumer().queues(name));
  const brokerNames = new Set(places.map(({ brokerName }) => brokerName));
  assert.equal(brokerNames.size, isSpread ? BROKER_GROUPS.length : 1, `the broker groups of ${name}`);
  return brokerNames;
}
