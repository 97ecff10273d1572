import type * as ledgermq from '../../../src/index.ts';
import type { Calls, Queue } from './queue.ts';

const KEYS_PER_JOB = 8;
const JOBS_PER_CALL = 10_000;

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

export async function openCalls<Data, Result>(address: string, name: string): Promise<Calls<Data, Result>> {
  const client = new LedgerClient({ endpoints: address });
  const jobs = client.jobs<object>(name, { keepResult: true });
  await jobs.register();
  return {
    async call(data) {
      const outcome = await jobs.outcome(await jobs.add(data as object));
      if (outcome.state !== 'finished') throw new Error(`a job has ended as ${outcome.state}`);
      return outcome.result as Result;
    },
    serve: (handler, concurrency) => jobs.work(async ({ data }) => handler(data as Data), { concurrency }),
    // A search key takes the same item in the index as a result, and is far quicker to write.
    async age(results) {
      let keys = 0;
      const job = () => ({ body: '0', keys: Array.from({ length: KEYS_PER_JOB }, () => (keys++).toString(36)) });
      while (keys < results) await client.jobs('keys').addMany(Array.from({ length: JOBS_PER_CALL }, job));
    },
  };
}
