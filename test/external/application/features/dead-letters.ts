import assert from 'node:assert/strict';
import { NonRetryableError } from '../../../../src/index.ts';
import { countOf, describeJob } from '../account.ts';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';

export const deadLetters: Feature<{ readonly account: string }> = {
  name: 'dead-letter',
  promise: 'a dead letter keeps its reason until an operator retries or removes it',
  queues: SHARED,
  async round(stage) {
    const account = stage.unique();
    const reason = `${account} is closed`;
    const add = () => stage.add({ account });
    const [single, removed, ...others] = await Promise.all([add(), add(), add(), add()]);
    await stage.untilRun('failed', single, removed, ...others);
    for (const job of [single, removed, ...others]) {
      assert.match((await stage.untilState(job, 'deadLetter')).reason ?? '', new RegExp(reason));
      assert.ok(countOf(job, 'failed') === 1 || job.runs.some((run) => stage.application.account.isCutOff(run)), describeJob(job));
    }

    stage.application.setup.setFlag(account);
    removed.fate = 'removed';
    assert.ok(await stage.operate(async (queue, isRepeated) => (await queue.remove(removed.msgId as string)) || isRepeated));
    assert.ok(await stage.operate(async (queue, isRepeated) => (await queue.retry(single.msgId as string)) || isRepeated));
    await stage.operate(async (queue, isRepeated) => {
      const { retried, refused } = await queue.retryAll({ filter: (letter) => letter.reason?.includes(reason) === true });
      if (refused[0] !== undefined) throw refused[0].error;
      if (!isRepeated) assert.equal(retried, others.length);
    });
    await stage.untilRun('finished', single, ...others);
  },
  handle({ data }, { setup }) {
    if (!setup.hasFlag(data.account)) throw new NonRetryableError(`${data.account} is closed`);
  },
};
