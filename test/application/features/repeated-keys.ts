import assert from 'node:assert/strict';
import type { Job } from '../account.ts';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';
import { DAY_MS } from '../times.ts';

/** Each round also repeats so many keys of earlier ones. */
const REPEATED = 3;

export const repeatedKeys: Feature = {
  name: 'repeated',
  promise: 'a key is stored once in its window, also after its queue has grown, moved or was drained',
  queues: SHARED,
  pauseMs: 15_000,
  async round(stage) {
    const { setup } = stage.application;
    // The account has the ordering key of each job, and so its deduplication key.
    const optionsOf = (key: string | undefined) => ({
      dedupKey: `${key}`,
      orderingKey: `${key}`,
      dedupWindowMs: DAY_MS,
    });
    const isInWindow = ({ tag, fate, msgId, addedMs }: Job): boolean =>
      tag === stage.tag && fate === 'finished' && msgId !== undefined && setup.nowMs() - addedMs < DAY_MS / 2;

    const job = await stage.add({}, optionsOf(stage.unique()));
    assert.equal(job.fate, 'finished');
    for (const first of stage.random.shuffle(stage.jobs.filter(isInWindow)).slice(0, REPEATED)) {
      const again = await stage.add({}, optionsOf(first.key));
      assert.deepEqual([again.fate, again.msgId], ['unstored', first.msgId]);
    }
    await stage.untilRun('finished', job);
  },
};
