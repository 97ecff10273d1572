import { createRequire } from 'node:module';
import type { Calls, Queue } from './queue.ts';

interface BullQueue {
  add(name: string, data: unknown, options: object): Promise<{ waitUntilFinished(events: object): Promise<unknown> }>;
  setMaxListeners(count: number): this;
  addBulk(jobs: readonly object[]): Promise<unknown>;
}

const bullmq = createRequire(import.meta.url)('bullmq') as {
  Queue: new (name: string, options: object) => BullQueue;
  QueueEvents: new (name: string, options: object) => object;
  Worker: new <Data>(
    name: string,
    handler: (job: { data: Data }) => Promise<unknown>,
    options: object,
  ) => { close(): Promise<void> };
};

function connectionTo(address: string): object {
  const { hostname, port } = new URL(address);
  return { host: hostname, port: Number(port), maxRetriesPerRequest: null };
}

export async function openQueue<Data>(address: string, name: string): Promise<Queue<Data>> {
  const connection = connectionTo(address);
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

export async function openCalls<Data, Result>(address: string, name: string): Promise<Calls<Data, Result>> {
  const connection = connectionTo(address);
  const queue = new bullmq.Queue(name, { connection }).setMaxListeners(0);
  // Only the process of the callers reads the events.
  let events: object | undefined;
  return {
    async call(data) {
      // From the first event on, because a job can end before this connection is open.
      events ??= new bullmq.QueueEvents(name, { connection, lastEventId: '0' });
      return (await (await queue.add('job', data, {})).waitUntilFinished(events)) as Result;
    },
    serve: async (handler, concurrency) =>
      new bullmq.Worker<Data>(name, async ({ data }) => handler(data), { connection, concurrency }),
  };
}
