import assert from 'node:assert/strict';
import { NonRetryableError } from '../../../src/index.ts';
import { countOf, describeJob, type Job } from '../account.ts';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';
import type { Stage } from '../stage.ts';

interface Booking {
  readonly account: string;
}

/** @returns what the operator does with them */
async function makeLetters(stage: Stage<Booking>): Promise<() => Promise<void>> {
  const account = stage.unique();
  const reason = `${account} is closed`;
  // Retention copies the letters without the finished jobs of their batch.
  const open = stage.unique();
  stage.application.setup.flags.add(open);
  const bulk = await stage.addMany(16, (at) => ({ account: at % 4 === 0 ? account : open }));
  const [single, removed, ...others] = bulk.filter((_, at) => at % 4 === 0) as [Job, Job, ...Job[]];
  await stage.untilRun('dead', single, removed, ...others);

  return async () => {
    for (const job of [single, removed, ...others]) {
      assert.match((await stage.untilState(job, 'deadLetter')).reason ?? '', new RegExp(reason));
      assert.equal(countOf(job, 'dead'), 1, describeJob(job));
    }

    stage.application.setup.flags.add(account);
    removed.fate = 'removed';
    assert.ok(
      await stage.operate(async (queue, isRepeated) => (await queue.remove(removed.msgId as string)) || isRepeated),
    );
    assert.ok(
      await stage.operate(async (queue, isRepeated) => (await queue.retry(single.msgId as string)) || isRepeated),
    );
    await stage.operate(async (queue, isRepeated) => {
      const { retried, refused } = await queue.retryAll({
        filter: (letter) => letter.reason?.includes(reason) === true,
      });
      if (refused[0] !== undefined) throw refused[0].error;
      if (!isRepeated) assert.equal(retried, others.length);
    });
    await stage.untilRun('finished', single, ...others);
  };
}

export const deadLetters: Feature<Booking> = {
  name: 'dead-letter',
  promise: 'a dead letter keeps its reason until an operator retries or removes it',
  queues: SHARED,
  round: (stage) => makeLetters(stage).then((mend) => mend()),
  beforeDays: makeLetters,
  handle({ data }, { flags }) {
    if (!flags.has(data.account)) throw new NonRetryableError(`${data.account} is closed`);
  },
};
