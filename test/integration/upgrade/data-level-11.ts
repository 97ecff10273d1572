import { expect } from 'vitest';
import type { LedgerClient } from '../../../src/index.ts';
import { until } from '../e2e/test-cluster.ts';

/** What data directories have from feature level 11 on. */
export interface Level11Ids {
  /** The part that has a result. */
  readonly finishedPart: string;
  /** The part that has stored its progress, and was given back. */
  readonly begunPart: string;
  /** The job that waits for both parts. */
  readonly waitingJob: string;
}

export const LEVEL_11_TOPICS = { mails: 'level-11-mails', parts: 'level-11-parts' } as const;
const RESULT = { file: 'report-ann.csv' };
const PROGRESS = { page: 7 };

/**
 * A flow that is half done. A worker has seen the first part finished, and has stored that the job waits for the
 * second.
 */
export async function keepLevel11(client: LedgerClient): Promise<Level11Ids> {
  for (const topic of Object.values(LEVEL_11_TOPICS)) await client.admin().createTopic(topic, { queues: 1 });
  const parts = client.jobs(LEVEL_11_TOPICS.parts, { keepResult: true });
  const mails = client.jobs(LEVEL_11_TOPICS.mails, { keepResult: true });
  const finished = await parts.add('ann');
  const begun = await parts.add('bob');
  const waiting = await mails.add('mail', { after: [finished, begun] });

  await using consumer = client.popConsumer({ group: LEVEL_11_TOPICS.parts, topic: LEVEL_11_TOPICS.parts });
  const [first, second] = await consumer.pop(2);
  await first?.ack(RESULT);
  await second?.setProgress(PROGRESS);
  await until('the progress is stored', async () => (await parts.state(begun.msgId))?.progress !== undefined);
  await second?.giveBack();

  await using _worker = await mails.work(() => 'too early');
  // Unlike state(), the list names a part only once a worker has returned the job.
  const awaitedPart = async () => (await mails.list({ state: 'waiting' })).jobs[0]?.waitsFor?.next.msgId;
  await until('the job waits for its second part', async () => (await awaitedPart()) === begun.msgId);
  return { finishedPart: finished.msgId, begunPart: begun.msgId, waitingJob: waiting.msgId };
}

export async function checkLevel11(
  client: LedgerClient,
  { finishedPart, begunPart, waitingJob }: Level11Ids,
): Promise<void> {
  const parts = client.jobs(LEVEL_11_TOPICS.parts);
  expect(await parts.outcome(finishedPart)).toMatchObject({ state: 'finished', result: RESULT });
  expect(await parts.state(begunPart)).toMatchObject({ progress: PROGRESS });
  expect(await client.jobs(LEVEL_11_TOPICS.mails).state(waitingJob)).toMatchObject({
    state: 'waiting',
    waitsFor: { jobs: 2, ended: 1, next: { msgId: begunPart } },
  });
}

/** The second part continues from its progress. Then the waiting job runs with the results of both. */
export async function finishLevel11(client: LedgerClient, { begunPart, waitingJob }: Level11Ids): Promise<void> {
  const mails = client.jobs(LEVEL_11_TOPICS.mails);
  const parts = client.jobs(LEVEL_11_TOPICS.parts);
  await using _partWorker = await parts.work(async (job) => ({ resumedAt: await job.lastProgress() }));
  // Below feature level 12, a worker that found the part unfinished would check again only after 30 s.
  await parts.outcome(begunPart);

  await using _mailWorker = await mails.work(async (job) => (await job.earlier()).map(({ result }) => result));
  expect(await mails.outcome(waitingJob)).toMatchObject({
    state: 'finished',
    result: [RESULT, { resumedAt: PROGRESS }],
  });
}
