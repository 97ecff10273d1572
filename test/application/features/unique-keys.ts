import assert from 'node:assert/strict';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';
import { DAY_MS, DAYS, HOUR_MS } from '../times.ts';

export const uniqueKeys: Feature<{ readonly flag?: string }> = {
  name: 'unique',
  promise: 'a unique key is taken for as long as the guide says',
  queues: SHARED,
  async round(stage) {
    const dedupKey = stage.unique();
    const dedupUntil = stage.random.pick(['finished', 'started', undefined] as const);
    const options = {
      dedupKey,
      orderingKey: dedupKey,
      ...(dedupUntil === undefined ? { dedupWindowMs: HOUR_MS } : { dedupUntil }),
    };
    const first = await stage.add({ flag: dedupKey }, { ...options, delayMs: HOUR_MS });
    const duplicate = await stage.add({}, options);
    assert.deepEqual([first.fate, duplicate.fate], ['finished', 'unstored']);

    await stage.operate((queue) => queue.runNow({ dedupKey }));
    await stage.application.until(
      () => `${first.id} to begin`,
      () => first.runs.length > 0,
    );
    const during = await stage.add({}, options);
    // A deployment makes the job wait again, and then it has its key again.
    stage.application.account.update();
    const hasWaited = first.runs.some((run) => run.outcome !== null);
    stage.application.setup.flags.add(dedupKey);
    if (dedupUntil !== 'started' || !hasWaited)
      assert.equal(during.fate, dedupUntil === 'started' ? 'finished' : 'unstored');

    for (const job of [first, during]) if (job.fate === 'finished') await stage.untilState(job, 'finished');
    const after = await stage.add({}, options);
    assert.equal(after.fate, dedupUntil === undefined ? 'unstored' : 'finished');
    if (after.fate === 'finished') await stage.untilRun('finished', after);

    const replaced = await stage.add({}, { ...options, replace: true, delayMs: HOUR_MS });
    const next = await stage.add({}, { ...options, replace: true });
    replaced.fate = 'removed';
    assert.equal(next.fate, 'finished');
    await stage.untilRun('finished', next);
  },
  async beforeDays(stage) {
    const dedupKey = stage.unique();
    const options = { dedupKey, orderingKey: dedupKey, dedupUntil: 'finished' } as const;
    const reminder = await stage.add({}, { ...options, delayMs: 2 * DAYS * DAY_MS });
    return async () => {
      const duplicate = await stage.add({}, options);
      assert.deepEqual([duplicate.fate, duplicate.msgId], ['unstored', reminder.msgId]);
      await stage.operate((queue) => queue.runNow({ dedupKey }));
      await stage.untilRun('finished', reminder);
    };
  },
  handle: ({ data }, { waitForFlag }) => data.flag && waitForFlag(data.flag),
};
