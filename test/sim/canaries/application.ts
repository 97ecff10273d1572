import { ClientCore } from '../../../src/client/client-core.ts';
import { Op, type RequestBody } from '../../../src/protocol/operations.ts';
import { GENERAL } from '../../application/director.ts';
import { bulks } from '../../application/features/bulks.ts';
import { longBatches } from '../../application/features/long-batches.ts';
import { outages } from '../../application/features/outages.ts';
import { cutOffWorkers, deployment } from '../../application/simulated/incidents.ts';
import { simulateApplication } from '../../application/simulated/run.ts';
import { type Canary, patch } from './canary.ts';

type Request = Parameters<ClientCore['askLeader']>;

/** The whole application with two of its features and one of its incidents, which takes a fraction of the time. */
async function cutOff(seed: number): Promise<void> {
  await simulateApplication(seed, {
    features: [{ ...bulks, pauseMs: 10_000 }, longBatches],
    story: (scene) => scene.director.workThrough([cutOffWorkers(scene)]),
  });
}

async function failTogether(seed: number): Promise<void> {
  await simulateApplication(seed, {
    features: [{ ...outages, pauseMs: 0 }],
    kinds: ['mails'],
    readers: [],
    hardware: { replicas: 1, hasStandby: false },
    story: (scene) => scene.director.workThrough([deployment(scene)]),
  });
}

const changeRequests = (change: (...request: Request) => Request): (() => void) =>
  patch(
    ClientCore.prototype,
    'askLeader',
    (original) =>
      function (this: ClientCore, ...request: Request) {
        return original.apply(this, change(...request));
      },
  );

export const APPLICATION_CANARIES: readonly Canary[] = [
  {
    name: "the application's workers do not ask for the jobs of a lost answer",
    breaks: GENERAL.attempts,
    caughtBy: [GENERAL.attempts],
    scenario: cutOff,
    plant: () =>
      changeRequests((brokerName, op, body, timeoutMs, { followUp: _, ...options } = {}) => [
        brokerName,
        op,
        body,
        timeoutMs,
        options,
      ]),
  },
  {
    name: "the application's workers reserve their jobs for 55 s, and not for 70",
    breaks: GENERAL.once,
    caughtBy: [GENERAL.once],
    scenario: cutOff,
    plant: () =>
      changeRequests((brokerName, op, body, ...rest) => {
        const reserves = 'invisibleMs' in body && body.invisibleMs === 70_000;
        return [brokerName, op, reserves ? { ...body, invisibleMs: 55_000 } : body, ...rest];
      }),
  },
  {
    name: 'jobs that fail together get the shortest of their delays',
    breaks: outages.promise,
    caughtBy: [outages.promise],
    scenario: failTogether,
    plant: () =>
      changeRequests((brokerName, op, body, ...rest) => {
        if (op !== Op.popRelease) return [brokerName, op, body, ...rest];
        const { jobs } = body as RequestBody<'popRelease'>;
        const invisibleMs = Math.min(...jobs.map((job) => job.invisibleMs));
        return [brokerName, op, { ...body, jobs: jobs.map((job) => ({ ...job, invisibleMs })) }, ...rest] as Request;
      }),
  },
];
