/**
 * One run of the application. Every feature repeats its round in each of its queues, all at the same time, while the incidents happen. Then
 * the queues are left to become empty, and the account is judged. test/README.md says how to add a feature.
 */
import assert from 'node:assert/strict';
import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LedgerClient } from '../../../src/index.ts';
import { Prng } from '../../sim/prng.ts';
import { Account, type Job } from './account.ts';
import { clusterAgrees, eachJobEndsOnce, onlyFailuresUseAttempts, workersAreNotRefused } from './audits.ts';
import { Faults } from './faults.ts';
import type { Feature } from './feature.ts';
import { FEATURES } from './features.ts';
import { desertQueue, onlyDesertedQueueIsInTrouble } from './health.ts';
import { Incidents } from './incidents.ts';
import { JournalReader } from './journal.ts';
import { Production } from './production.ts';
import { QUEUES, type Queue } from './queues.ts';
import { type Application, Stage } from './stage.ts';
import { Workers } from './workers.ts';

const DEFAULT_PAUSE_MS = 8_000;

/** The promises that belong to no feature. */
export const GENERAL = {
  once: 'each job ends once',
  attempts: 'only a failure uses an attempt',
  agrees: 'the queues become empty, and the cluster says of each job what the account says',
  healthy: 'no process crashes, and no worker is refused',
  judged: 'in the end, only the queue without a worker is in trouble',
  definitions: 'the cluster still has its definitions',
};

export interface RunOptions {
  readonly directory: string;
  readonly seed: number;
  /** How many series of incidents happen. */
  readonly series: number;
  /** Of the archive. */
  readonly store: 'directory' | 's3';
  log(text: string): void;
}

export async function runApplication({ directory, seed, series, store, log }: RunOptions): Promise<Faults> {
  const faults = new Faults(log);
  const onCrash = (text: string): void => faults.add(GENERAL.healthy, text);
  await using production = await Production.start(directory, store, onCrash);
  const { setup } = production;
  const applied = await production.applyDefinitions();
  assert.equal(applied.exit, 0, applied.stderr);
  await desertQueue(production);

  using journal = new JournalReader(setup.path('journal'));
  using workers = new Workers(setup, onCrash);
  await using web = setup.connect('web');
  await using operator = setup.connect('operator');
  const account = new Account(journal);
  const incidents = new Incidents(production, workers, account);
  const application: Application = { setup, account, web, operator, calmly: (work) => incidents.alone(work) };
  const random = new Prng(seed);
  const stageOf = (queue: Queue, tag: string): Stage => new Stage(application, queue, tag, random.fork());
  const places = await stageOf(QUEUES[0] as Queue, '').operate(() => placesOfQueues(operator));
  const plays = FEATURES.flatMap((feature) =>
    QUEUES.filter(({ kind }) => feature.queues.includes(kind)).map((queue) => ({ feature, queue })),
  );
  await workers.start();

  const over = new AbortController();
  setMaxListeners(plays.length, over.signal);
  const whileAway = (brokerName: string): Promise<unknown> =>
    Promise.all(
      plays
        .filter(({ feature, queue }) => feature.whileOtherGroupIsAway !== undefined && !places.get(queue)?.includes(brokerName))
        .map(({ feature, queue }) =>
          faults.collect(feature.promise, queue.name, () => feature.whileOtherGroupIsAway?.(stageOf(queue, feature.name))),
        ),
    );
  const happening = incidents.run(series, new Prng(seed), whileAway, log).finally(() => over.abort());
  const rounds = plays.map(({ feature, queue }) =>
    faults.collect(feature.promise, queue.name, () => repeatRounds(feature, stageOf(queue, feature.name), over.signal)),
  );
  await Promise.all([happening, ...rounds]);

  const jobsOf = (queue: Queue): Job[] => account.jobs.filter((job) => job.queue === queue.name);
  // A round that has failed leaves jobs behind, for which this would wait in vain.
  const settling = faults.isEmpty ? QUEUES : [];
  await Promise.all(
    settling.map((queue) => faults.collect(GENERAL.agrees, queue.name, () => clusterAgrees(stageOf(queue, ''), jobsOf(queue)))),
  );
  if (faults.isEmpty)
    await faults.collect(GENERAL.judged, 'cluster check', () => onlyDesertedQueueIsInTrouble(production, stageOf(QUEUES[0] as Queue, '')));
  await faults.collect(GENERAL.healthy, 'at the end', () => workers.stop());
  account.update();
  const excused = account.excuseCutOffRuns();
  log(
    `${account.jobs.length} jobs; ${account.errors.length} errors of workers; ${account.longOutages.length} long outages excuse ${excused} runs`,
  );
  for (const queue of QUEUES) {
    await faults.collect(GENERAL.once, queue.name, () => eachJobEndsOnce(jobsOf(queue)));
    await faults.collect(GENERAL.attempts, queue.name, () => onlyFailuresUseAttempts(jobsOf(queue)));
  }
  for (const { feature, queue } of plays) await faults.collect(feature.promise, queue.name, () => feature.audit?.(jobsOf(queue)));
  await faults.collect(GENERAL.healthy, 'workers', () => workersAreNotRefused(account));
  await faults.collect(GENERAL.definitions, 'apply', async () =>
    assert.equal((await production.applyDefinitions()).stdout, 'no changes\n'),
  );
  return faults;
}

/** The broker groups of each queue. The definitions leave the choice to the product, unless the queue is spread. */
async function placesOfQueues(operator: LedgerClient): Promise<Map<Queue, string[]>> {
  const places = new Map<Queue, string[]>();
  for (const queue of QUEUES) {
    const brokerNames = [...new Set((await operator.pullConsumer().queues(queue.name)).map(({ brokerName }) => brokerName))];
    assert.equal(brokerNames.length, queue.isSpread ? 3 : 1, `the broker groups of ${queue.name}`);
    places.set(queue, brokerNames);
  }
  return places;
}

/** There is at least one round, and each is completed. */
async function repeatRounds(feature: Feature, stage: Stage, over: AbortSignal): Promise<void> {
  const { pauseMs = DEFAULT_PAUSE_MS } = feature;
  const pause = (mostMs: number): Promise<unknown> => sleep(stage.random.between(0, mostMs), null, { signal: over }).catch(() => null);
  await pause(pauseMs / 2);
  do {
    await feature.round(stage);
    await pause(2 * pauseMs);
  } while (!over.aborted);
}
