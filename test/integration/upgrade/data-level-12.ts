import { expect } from 'vitest';
import type { LedgerClient } from '../../../src/index.ts';
import { LARGE_RESULTS_TOPIC, RESULTS_TOPIC } from '../../../src/protocol/names.ts';
import { drain, texts, until } from '../e2e/test-cluster.ts';
import { hasFirstSegment } from './data-level-9.ts';
import { storedState } from './stored-state.ts';

/** What data directories have from feature level 12 on. */
export interface Level12Ids {
  /** The jobs whose results are packed, in the order of RESULTS. */
  readonly packed: readonly string[];
}

export const LEVEL_12_TOPICS = { gaps: 'level-12-gaps', results: 'level-12-results' } as const;
const GAP_QUEUE = { topic: LEVEL_12_TOPICS.gaps, brokerName: 'a', queueId: 0 };
const JOB_COUNT = 12;
/** The first jobs share a batch. */
const BATCHED_JOBS = 6;
/**
 * The offsets, and the bodies, of the jobs that wait for their retry. One gap lies within a batch, and one spans
 * several.
 */
const OLD_JOBS = [1, 4, 9];
/** One for each topic of results. */
const RESULTS = ['small', 'large '.repeat(500)];

/**
 * Call it in the first segment. When retention deletes that, it makes the gaps, and only the packed results are left.
 */
export async function leaveLevel12(client: LedgerClient): Promise<Level12Ids> {
  for (const topic of Object.values(LEVEL_12_TOPICS)) await client.admin().createTopic(topic, { queues: 1 });

  const hooks = client.jobs(LEVEL_12_TOPICS.gaps);
  await hooks.addMany(Array.from({ length: BATCHED_JOBS }, (_, offset) => ({ body: `${offset}` })));
  for (let offset = BATCHED_JOBS; offset < JOB_COUNT; offset++) await hooks.add(`${offset}`);

  let runs = 0;
  await using _failing = await hooks.work(
    ({ offset }, context) => {
      runs++;
      context.retryDelayMs = 3_600_000;
      if (OLD_JOBS.includes(offset)) throw new Error('on purpose');
    },
    { onError: () => undefined },
  );
  await until('each job has run', () => runs === JOB_COUNT);

  const reports = client.jobs(LEVEL_12_TOPICS.results, { keepResult: true });
  const added = await reports.addMany(RESULTS.map((_, at) => ({ body: `${at}` })));
  await using _reporting = await reports.work((job) => RESULTS[Number(job.text())]);
  for (const job of added) await reports.outcome(job);
  return { packed: added.map(({ msgId }) => msgId) };
}

/** Without these, the other checks could pass on whole queues, and on the notes of the results. */
export async function expectLevel12In(dataDir: string): Promise<void> {
  const { topics } = await storedState(dataDir);
  expect(hasFirstSegment(dataDir)).toBe(false);
  expect(topics.named(LEVEL_12_TOPICS.gaps)?.queues[0]?.gaps.length).toBeGreaterThanOrEqual(2);

  // The results of the flow of level 11 are packed, too.
  const packed = topics.hidden().map(({ name, queues }) => [name, queues[0]?.messageCount]);
  expect(Object.fromEntries(packed)).toEqual({ [RESULTS_TOPIC]: 2, [LARGE_RESULTS_TOPIC]: 1 });
}

export async function checkLevel12(client: LedgerClient, { packed }: Level12Ids): Promise<void> {
  const stored = await drain(client, GAP_QUEUE);
  expect(stored.map(({ offset }) => offset)).toEqual(OLD_JOBS);
  expect(texts(stored)).toEqual(OLD_JOBS.map(String));

  const reports = client.jobs(LEVEL_12_TOPICS.results);
  expect(await Promise.all(packed.map((msgId) => reports.result(msgId)))).toEqual(RESULTS);
}

/** The worker gets the jobs before and between the gaps, and then one behind them. */
export async function finishLevel12(client: LedgerClient): Promise<void> {
  const topic = LEVEL_12_TOPICS.gaps;
  await client.jobs(topic).add(`${JOB_COUNT}`);
  await using worker = client.popConsumer({ group: topic, topic });

  const bodies: number[] = [];
  while (bodies.length <= OLD_JOBS.length) {
    const popped = await worker.pop();
    bodies.push(...popped.map((job) => Number(job.text())));
    await Promise.all(popped.map((job) => job.ack()));
  }
  expect(bodies.toSorted((a, b) => a - b)).toEqual([...OLD_JOBS, JOB_COUNT]);
  expect(await client.admin().lag(topic)).toBe(0);
}
