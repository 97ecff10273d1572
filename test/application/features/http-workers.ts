import assert from 'node:assert/strict';
import { parseReceipt } from '../../../src/gateway/http-jobs/workers/receipt.ts';
import { sleep } from '../../../src/io/waits.ts';
import { HttpWorker, SocketlessHttp } from '../../tools/support/http-jobs.ts';
import type { Feature } from '../feature.ts';
import type { Worker } from '../worker.ts';

interface Data {
  readonly failures: number;
  readonly words: number;
}

/** Longer than the time between two renewals. */
const WORK_MS = 3_000;

export const httpWorkers: Feature<Data> = {
  name: 'http-worker',
  promise: 'workers over HTTP retry a job, store its result, and pass it to the job that waits for it',
  queues: ['transcripts'],
  async round(stage) {
    const part = await stage.twin().add({ failures: 1, words: 3 }, { keepResult: true });
    const whole = await stage.add({ failures: 0, words: 4 }, { keepResult: true, after: [part.added] });
    assert.equal(await stage.resultOf(whole.added), 7);
  },
};

/**
 * The routes run in the worker's process, because the simulator has no HTTP. Its jobs are reserved for as long as a
 * Node worker's.
 */
export function workOverHttp({ client, name, journal, setup }: Worker, queue: string): HttpWorker {
  return new HttpWorker(
    new SocketlessHttp(client),
    queue,
    `worker=${name}&invisibleMs=70s`,
    async ({ receipt, body, attempt, earlier, tag = '' }) => {
      const { id, failures = 0, words = 0 } = JSON.parse(body);
      const end = journal.begin({
        id,
        queue,
        tag,
        brokerName: parseReceipt(receipt, queue).brokerName,
        attempt,
      });
      await sleep(setup.clock, WORK_MS);

      end(attempt <= failures ? 'failed' : 'finished');
      return attempt <= failures ? ['fail', 'no sound'] : ['finish', words + (earlier?.[0]?.result ?? 0)];
    },
  );
}
