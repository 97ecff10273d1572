import type { LedgerClient } from '../../../src/index.ts';
import { SHIFT_STEP } from '../../../src/protocol/offset-fields.ts';

export const OLD_TOPIC = 'hooks';
export const OLD_QUEUE = { topic: OLD_TOPIC, brokerName: 'a', queueId: 0 };
export const JOB_COUNT = 30;
/** The first jobs share a batch. */
const BATCHED_JOBS = 12;
/** Offsets. Finished jobs lie before, between and behind them. */
export const OLD_JOBS = [2, 9, 10, 25];

/**
 * Fills a queue whose workers finish all jobs but OLD_JOBS, which wait an hour for their retry. Each body is the job's
 * offset.
 */
export async function leaveOldJobs(client: LedgerClient): Promise<void> {
  await client.admin().createTopic(OLD_TOPIC, { queues: 1 });
  const queue = client.jobs(OLD_TOPIC);
  await queue.addMany(Array.from({ length: BATCHED_JOBS }, (_, offset) => ({ body: `${offset}` })));
  for (let offset = BATCHED_JOBS; offset < JOB_COUNT; offset++) await queue.add(`${offset}`);

  const allBegun = Promise.withResolvers<void>();
  let runs = 0;
  const worker = await queue.work(
    ({ offset }, context) => {
      if (++runs === JOB_COUNT) allBegun.resolve();
      context.retryDelayMs = 3_600_000;
      if (OLD_JOBS.includes(offset)) throw new Error('the customer is down');
    },
    { onError: () => {} },
  );
  await allBegun.promise;
  await worker.close();
}

/** The bodies of all retained jobs. */
export async function pullAll(client: LedgerClient): Promise<number[]> {
  const reader = client.pullConsumer();
  const bodies: number[] = [];
  for (let offset = 0; offset % SHIFT_STEP < JOB_COUNT;) {
    const { messages, nextOffset } = await reader.pull(OLD_QUEUE, offset, { maxMessages: 2 });
    bodies.push(...messages.map((message) => Number(message.text())));
    offset = nextOffset;
  }
  return bodies;
}
