import type * as ledgermq from '../../../src/index.ts';
import type { Queue } from './queue.ts';

/** ledgermq.sh names the checkout, which may be that of an earlier commit. */
const { LedgerClient } = (await import(`${process.env['CHECKOUT']}/src/index.ts`)) as typeof ledgermq;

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
