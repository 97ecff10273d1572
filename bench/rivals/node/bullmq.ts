import { createRequire } from 'node:module';
import type { Queue } from './queue.ts';

interface BullQueue {
  add(name: string, data: unknown, options: object): Promise<unknown>;
  addBulk(jobs: readonly object[]): Promise<unknown>;
}

const bullmq = createRequire(import.meta.url)('bullmq') as {
  Queue: new (name: string, options: object) => BullQueue;
  Worker: new <Data>(name: string, handler: (job: { data: Data }) => Promise<void>, options: object) => { close(): Promise<void> };
};

export async function openQueue<Data>(address: string, name: string): Promise<Queue<Data>> {
  const { hostname, port } = new URL(address);
  const connection = { host: hostname, port: Number(port), maxRetriesPerRequest: null };
  const queue = new bullmq.Queue(name, { connection, defaultJobOptions: { removeOnComplete: true } });
  return {
    add: (data, jobId) => queue.add('job', data, { jobId }),
    addBulk: (jobs) => queue.addBulk(jobs.map(({ data, ...opts }) => ({ name: 'job', data, opts }))),
    async work(handler, concurrency) {
      const worker = new bullmq.Worker<Data>(name, async ({ data }) => handler(data), { connection, concurrency });
      return () => worker.close();
    },
  };
}
