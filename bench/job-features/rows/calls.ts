/** Callers add a job or a chain, and await its result: the number of jobs that have led to it. */
import assert from 'node:assert/strict';
import type { AddedJob } from '../../../src/index.ts';
import { type Row, WARM_UP_SIZE } from '../row.ts';
import { bodyOf, rateOfLoops } from '../work.ts';

const STEPS = 10;
/** A step with this body has no part. */
const FIRST = bodyOf(0);
const LATER = bodyOf(1);

const calling = (name: string, title: string, callers: number, steps: number, size: number): Row => ({
  name,
  title,
  size,
  async ours(ours, calls) {
    const queue = await ours.newQueue();
    await using _ = await queue.work(async (job) => {
      const [part] = job.text() === FIRST ? [] : await job.earlier<number>();
      return 1 + (part?.result ?? 0);
    });

    return await rateOfLoops(callers, calls, async () => {
      let last: AddedJob = await queue.add(FIRST, { keepResult: true });
      for (let step = 1; step < steps; step++) last = await queue.add(LATER, { keepResult: true, after: [last] });
      assert.equal(await queue.result(last), steps);
    });
  },
  async bullmq(bull, calls) {
    const { library, connection } = bull;
    const queue = (await bull.newQueue()).setMaxListeners(0);
    const flows = bull.keep(new library.FlowProducer({ connection }));
    // From the first event on, because a job can end before this connection is open.
    const events = bull.keep(new library.QueueEvents(queue.name, { connection, lastEventId: '0' }));
    events.setMaxListeners(0);
    const worker = bull.work(queue, async (job) => {
      const [part = 0] = job.data === FIRST ? [] : Object.values(await job.getChildrenValues());
      return 1 + part;
    });
    const chainOf = (length: number): object => ({
      name: 'job',
      queueName: queue.name,
      ...(length === 1 ? { data: FIRST } : { data: LATER, children: [chainOf(length - 1)] }),
    });

    const rate = await rateOfLoops(callers, calls, async () => {
      const job =
        steps === 1
          ? await queue.add('job', FIRST, { removeOnComplete: false })
          : (await flows.add(chainOf(steps))).job;
      assert.equal(await job.waitUntilFinished(events), steps);
    });
    await worker.close();
    return rate;
  },
});

const warmUp = calling('warm-callers', 'the warm-up of all callers', 64, 1, WARM_UP_SIZE);

export const CALL_ROWS: readonly Row[] = [
  calling('callers-64', '64 callers add a job and await its result', 64, 1, 6_000),
  calling('caller', 'one such caller', 1, 1, 400),
  calling('chains-16', `chains of ${STEPS} steps, 16 at once`, 16, STEPS, 300),
  calling('chain', `chains of ${STEPS} steps, one at a time`, 1, STEPS, 40),
].map((row) => ({ ...row, warmUp }));
