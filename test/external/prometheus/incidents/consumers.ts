/* What goes wrong in an application's consumers, and what only looks so. */

import type { ReceivedMessage } from '../../../../src/client/messages/message.ts';
import { NonRetryableError } from '../../../../src/index.ts';
import { fail, HOUR, type Incident, type Scene, type Subject } from './incident.ts';
import { MINUTE, type Stage } from './stage.ts';

const retriesEvery = (ms: number) => ({
  maxAttempts: 24,
  retryBackoffBaseMs: ms,
  retryBackoffCapMs: ms,
  retryJitter: false,
});
const PATIENT = { consumeTimeoutMs: 2 * HOUR };
const IN_TROUBLE = { jobs: ['ConsumerLag'], stream: ['StreamFails'] };
const HEALTHY = { alerts: [], health: /^Healthy$/ };
const DYING = { alerts: ['DeadLetters'], health: /New dead letters/, problem: /New dead letters/ };

const oneIn = (many: number) => (count: number) => ({ tag: count % many === 0 ? 'bad' : 'good' });
const ifBad = (act: () => void | Promise<void>) => (message: ReceivedMessage) =>
  message.tag === 'bad' ? act() : undefined;

function reportProgress({ name }: Subject, { client, sleep }: Stage, steps: number, stepMs: number): Promise<unknown> {
  return client.jobs(name).work(
    async (job) => {
      for (let step = 0; step < steps; step++) await job.setProgress(step).then(() => sleep(stepMs));
    },
    { concurrency: 2, ...PATIENT },
  );
}

const allFail: Incident = {
  alerts: IN_TROUBLE,
  health: /(Jobs|Messages) fail/,
  cause: /status 503/,
  problem: /(Jobs|Messages) fail/,
  finishedPerMin: 0,
  begin: (it) => it.consume(fail, { maxAttempts: 100 }).then(() => it.flow(undefined, 10_000)),
};

const oneTagFails: Incident = {
  alerts: IN_TROUBLE,
  health: /Retries pile up/,
  cause: /keep failing.*status 503/,
  problem: /Retries pile up/,
  begin: (it) => it.consume(ifBad(fail), retriesEvery(HOUR)).then(() => it.flow(oneIn(3))),
};

const scheduledJobHangs: Incident = {
  only: 'jobs',
  alerts: ['ConsumerLag'],
  health: /Schedule skips/,
  cause: /skips every occurrence/,
  problem: /Schedule skips/,
  schedule: /skips every occurrence/,
  async begin(it, { client, sleep }) {
    await it.consume(() => sleep(HOUR), PATIENT);
    await client.jobs(it.name).setSchedule('stock', { everyMs: 15_000, skipIfUnfinished: true });
  },
};

const allSucceed: Incident = { ...HEALTHY, begin: (it) => it.consume(() => {}).then(() => it.flow()) };

export const SICK: Scene = {
  minutes: 14,
  incidents: {
    allFail,
    oneTagFails,
    scheduledJobHangs,
    scheduledJobFails: {
      alerts: IN_TROUBLE,
      health: /Schedule skips/,
      problem: /Schedule skips/,
      async begin(it, { client }) {
        await it.consume(fail, retriesEvery(HOUR));
        await client.admin().setSchedule('stock', {
          everyMs: 15_000,
          skipIfUnfinishedIn: it.name,
          message: { topic: it.name, body: 'x' },
        });
      },
    },
    aRareTagFails: {
      ...oneTagFails,
      begin: (it) => it.consume(ifBad(fail), retriesEvery(45_000)).then(() => it.flow(oneIn(14), 2_000)),
    },
    allMatchesFail: {
      ...allFail,
      only: 'stream',
      begin: (it) => it.consume(fail, { filter: 'bad', ...retriesEvery(HOUR) }).then(() => it.flow(oneIn(4))),
    },
    lastAttemptsFail: {
      ...DYING,
      begin: (it) => it.consume(ifBad(fail), { maxAttempts: 2 }).then(() => it.flow(oneIn(10))),
    },
    someAreNotRetryable: {
      ...DYING,
      cause: /new dead letters/,
      begin: (it) =>
        it.consume(ifBad(() => Promise.reject(new NonRetryableError('declined')))).then(() => it.flow(oneIn(10))),
    },
    someTimeOut: {
      ...DYING,
      async begin(it, { sleep }) {
        await it.consume(
          ifBad(() => sleep(3_000)),
          { maxAttempts: 1, consumeTimeoutMs: 1_000 },
        );
        it.flow(oneIn(10));
      },
    },
    oneDies: {
      health: /^Has dead letters$/,
      alerts: ['DeadLetters'],
      ends: ['DeadLetters'],
      begin: (it) => it.consume(fail, { maxAttempts: 1 }).then(() => it.send()),
    },
    mostExpire: {
      alerts: IN_TROUBLE,
      health: /(Jobs|Messages) expire/,
      cause: /ttlMs/,
      problem: /expire/,
      finishedPerMin: 4,
      begin: (it, { sleep }) =>
        it.consume(() => sleep(20_000), { concurrency: 1 }).then(() => it.flow(() => ({ ttlMs: 10_000 }))),
    },
    handlersAreTooSlow: {
      alerts: ['ConsumerLag'],
      health: /Behind/,
      begin: (it, { sleep }) => it.consume(() => sleep(30_000), { concurrency: 1 }).then(() => it.flow()),
    },
    handlersHang: {
      alerts: ['ConsumerLag'],
      health: /Stalled/,
      begin: (it, { sleep }) =>
        it.consume(() => sleep(HOUR), { concurrency: 1, ...PATIENT }).then(() => it.flow(undefined, MINUTE)),
    },
    longJobsPileUp: {
      only: 'jobs',
      alerts: ['ConsumerLag'],
      health: /Behind/,
      begin: (it, stage) => reportProgress(it, stage, 120, 30_000).then(() => it.flow(undefined, 20_000)),
    },
    consumersAreGone: {
      alerts: ['ConsumerLag', 'ConsumersGone'],
      health: /No (worker|consumer)/,
      problem: /No (worker|consumer)/,
      demand: 1,
      begin: (it) => it.desert().then(() => it.send()),
    },
  },
};

export const WELL: Scene = {
  minutes: 14,
  incidents: {
    allSucceed,
    nothingWaits: { ...HEALTHY, begin: (it) => it.desert() },
    oneWaitsForItsRetry: {
      ...HEALTHY,
      begin: (it) => it.consume(ifBad(fail), retriesEvery(HOUR)).then(() => it.flow(oneIn(1_000))),
    },
    allRetriesSucceed: {
      ...HEALTHY,
      begin: (it) =>
        it
          .consume(({ reconsumeTimes }) => (reconsumeTimes === 0 ? fail() : undefined), retriesEvery(10_000))
          .then(() => it.flow()),
    },
    aBurstHasFailed: {
      ...HEALTHY,
      begin: (it) =>
        it
          .consume(ifBad(fail), retriesEvery(HOUR))
          .then(() => it.flow((count) => ({ tag: count < 20 ? 'bad' : 'good' }))),
    },
    aFewExpire: {
      ...HEALTHY,
      begin: (it) => it.consume(() => {}).then(() => it.flow((count) => (count % 5 === 0 ? { ttlMs: 1 } : {}))),
    },
    slowHandlersKeepUp: {
      ...HEALTHY,
      begin: (it, { sleep }) => it.consume(() => sleep(30_000), { concurrency: 10 }).then(() => it.flow()),
    },
    delaysPass: {
      ...HEALTHY,
      begin: (it) => it.consume(() => {}).then(() => it.flow(() => ({ delayMs: 6 * MINUTE }), MINUTE)),
    },
    longJobsReportProgress: {
      ...HEALTHY,
      only: 'jobs',
      cause: /report their progress/,
      demand: 6,
      async begin(it, stage) {
        await reportProgress(it, stage, 120, 30_000);
        for (let job = 0; job < 6; job++) await it.send();
      },
    },
    scheduledJobsOverlap: {
      alerts: [],
      only: 'jobs',
      async begin(it, { client, sleep }) {
        await it.consume(() => sleep(3 * MINUTE), PATIENT);
        await client.jobs(it.name).setSchedule('stock', { everyMs: 5_000, skipIfUnfinished: true });
      },
    },
    pausedBeforeItsFirstJob: {
      alerts: [],
      only: 'jobs',
      health: /^Paused$/,
      demand: 0,
      async begin(it, { client }) {
        await client.jobs(it.name).register();
        await client.admin().pauseGroup(it.name);
        await it.send();
      },
    },
  },
};

export const CHANGING_LEADERS: Scene = {
  minutes: 13,
  groups: { a: 3 },
  incidents: { allFail, oneTagFails, scheduledJobHangs, allSucceed },
  begin: ({ client, every }) => every(230_000, () => client.admin().transferLeadership('a')),
};
