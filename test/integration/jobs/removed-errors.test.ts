/** The last error of a group's handlers may quote a job, so it must not outlast the job's removal. */
import { expect, test } from 'vitest';
import { openCore } from '../../../src/client/open-core.ts';
import { answerAction } from '../../../src/dashboard/answers/dispatch.ts';
import { clusterOf } from '../../../src/dashboard/cluster.ts';
import { sourcesOf } from '../../../src/dashboard/sources.ts';
import { type AddedJob, type JobQueue, type LedgerClient, NonRetryableError } from '../../../src/index.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { type Cluster, simulate } from './cluster.ts';

const QUIET = { retryBackoffBaseMs: 60_000, onError: () => {} };

interface Scene {
  readonly app: LedgerClient;
  readonly mails: JobQueue;
  readonly job: AddedJob;
}

/** One job has failed in `mails`, and one in `texts`. */
async function sceneOf({ client, sleep }: Cluster, error: Error): Promise<Scene> {
  const app = client();
  const fail = async (queue: JobQueue): Promise<AddedJob> => {
    await queue.create();
    const job = await queue.add('x', { keys: ['ann'], dedupKey: 'ann' });
    const worker = await queue.work(() => Promise.reject(error), QUIET);
    await sleep(2_000);
    await worker.close();
    return job;
  };
  const mails = app.jobs('mails');
  await fail(app.jobs('texts'));
  return { app, mails, job: await fail(mails) };
}

async function groupsWithErrors({ core }: JobQueue): Promise<string[]> {
  const { handlerErrors = [] } = (await core.askLeader('a', Op.diagnose, {})).body;
  return handlerErrors.map(({ group }) => group);
}

async function finish({ mails, job }: Scene): Promise<void> {
  await mails.retry(job);
  await mails.work(() => {});
  await mails.idle();
}

const RETRIED = new Error('ann@example.com');
const FATAL = new NonRetryableError('ann@example.com');

test.each<[string, Error, (scene: Scene) => Promise<unknown>]>([
  ['remove() of a retry', RETRIED, ({ mails, job }) => mails.remove(job)],
  ['removeAll() of retries', RETRIED, ({ mails }) => mails.removeAll({ key: 'ann' })],
  ['removeAll() by force', RETRIED, ({ mails }) => mails.removeAll({ key: 'ann', force: true })],
  ['a replacement', RETRIED, ({ mails }) => mails.add('y', { dedupKey: 'ann', replace: true })],
  ['remove() of a dead letter', FATAL, ({ mails, job }) => mails.remove(job)],
  ['removeAll() of dead letters', FATAL, ({ mails }) => mails.removeAll({ state: 'deadLetter' })],
  [
    'the removal of a letter',
    FATAL,
    ({ app }) => app.admin().deadLetters('mails').remove({ brokerName: 'a', offset: 0 }),
  ],
  ['a purge', FATAL, ({ mails }) => mails.core.askLeader('a', Op.deadLettersPurge, { group: 'mails' })],
  [
    'an erasure by id',
    FATAL,
    (scene) => finish(scene).then(() => scene.mails.remove(scene.job, { state: 'finished' })),
  ],
  [
    'an erasure by key',
    FATAL,
    (scene) => finish(scene).then(() => scene.mails.removeAll({ state: 'finished', key: 'ann' })),
  ],
])('%s drops the last error of its group', (_, error, remove) =>
  simulate(1, ['a'], async (cluster) => {
    const scene = await sceneOf(cluster, error);
    await scene.mails.removeAll({ all: true, dryRun: true });
    expect(await groupsWithErrors(scene.mails)).toEqual(['texts', 'mails']);

    await remove(scene);
    expect(await groupsWithErrors(scene.mails)).toEqual(['texts']);
  }),
);

test('a handler that fails after the removal of its job leaves no error', () =>
  simulate(1, ['a'], async ({ client, sleep }) => {
    const mails = client().jobs('mails');
    await mails.create();
    const job = await mails.add('x');
    await mails.work(() => sleep(5_000).then(() => Promise.reject(RETRIED)), QUIET);
    await sleep(1_000);

    await mails.remove(job, { force: true });
    await sleep(10_000);
    expect(await groupsWithErrors(mails)).toEqual([]);
  }));

test('the dashboard drops its copy of the error when its user removes a job', () =>
  simulate(1, ['a'], async (cluster) => {
    const { job } = await sceneOf(cluster, RETRIED);
    const sources = sourcesOf(clusterOf(openCore(cluster.options, 'dashboard'), []));
    const shown = async () => (await sources.lists.diagnosis.get()).value.handlerErrors.map(({ group }) => group);
    expect(await shown()).toEqual(['texts', 'mails']);

    await answerAction(sources, { act: 'removeJob', group: 'mails', topic: 'mails', msgId: job.msgId });
    expect(await shown()).toEqual(['texts']);
  }));
