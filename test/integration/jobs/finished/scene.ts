import type { JobQuery, JobQueue, ListedJob, PoppedMessage } from '../../../../src/index.ts';
import type { Cluster } from '../cluster.ts';

const DAY_MS = 24 * 3_600_000;

export const bodyOf = ({ bodyStart }: ListedJob): string => Buffer.from(bodyStart).toString();

/** The finished jobs of all pages. */
export const finishedIn = (queue: JobQueue, query: Omit<JobQuery, 'state'> = {}): Promise<ListedJob[]> =>
  Array.fromAsync(queue.listAll({ state: 'finished', ...query }));

export const bodiesIn = async (queue: JobQueue, query?: Omit<JobQuery, 'state'>): Promise<string[]> =>
  (await finishedIn(queue, query)).map(bodyOf);

/** Runs a worker until the queue is idle. */
export async function drain(queue: JobQueue, handler: (job: PoppedMessage) => unknown = () => {}): Promise<void> {
  const worker = await queue.work(handler, { onError: () => {} });
  await queue.idle({ timeoutMs: 600_000 });
  await worker.close();
}

/** @returns a function that lets eight days pass, in which retention deletes all that has ended in the group `a` */
export function weeksIn({ setClockAhead, sleep }: Cluster): () => Promise<void> {
  let aheadMs = 0;
  return async () => {
    for (const days of [1, 7]) {
      aheadMs += days * DAY_MS;
      for (const machine of ['a', 'application']) setClockAhead(machine, aheadMs);
      // Log time follows a jump of the clocks slowly.
      await sleep(90_000);
    }
  };
}
