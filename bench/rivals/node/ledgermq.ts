import { LedgerClient } from '../../../src/index.ts';
import type { Queue } from './queue.ts';

export async function openQueue<Data>(address: string, name: string): Promise<Queue<Data>> {
  const jobs = new LedgerClient({ endpoints: address }).jobs<object>(name);
  await jobs.register();
  return {
    add: (data, dedupKey) => jobs.add(data as object, dedupKey === undefined ? undefined : { dedupKey }),
    async work(handler, concurrency) {
      const worker = await jobs.work(async ({ data }) => handler(data as Data), { concurrency });
      return () => worker.close();
    },
  };
}
