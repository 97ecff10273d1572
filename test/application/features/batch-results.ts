import assert from 'node:assert/strict';
import type { PoppedMessage } from '../../../src/index.ts';
import type { Feature, Tools } from '../feature.ts';
import { PATIENCE_MS } from '../times.ts';

interface Link {
  readonly user: string;
  /** Its first attempt fails, and leaves a loop behind that reports progress. */
  readonly leavesLoop: boolean;
}

export const batchResults: Feature<Link> = {
  name: 'link',
  promise: 'each job of a batch gets its own result, and the progress loop of a failed attempt ends',
  queues: ['digests'],
  pauseMs: 5_000,
  async round(stage) {
    const request = async (leavesLoop: boolean): Promise<void> => {
      const user = stage.unique();
      const { msgId } = await stage.add({ user, leavesLoop }, { keepResult: true });
      const { result } = await stage.operate((queue) => queue.outcome(msgId as string, { timeoutMs: PATIENCE_MS }));
      assert.equal(result, `link of ${user}`);
    };
    await Promise.all([false, false, false].map(request));
    await request(true);
  },
  async handle(job, tools) {
    const { user, leavesLoop } = job.data;
    if (leavesLoop && job.attempts === 0) {
      // A failed assertion is unhandled, and so ends the run.
      void reportUntilRefused(job, tools);
      throw new Error('another branch of the handler has failed');
    }
    tools.flags.add(user);
    return `link of ${user}`;
  },
};

async function reportUntilRefused(job: PoppedMessage<Link>, { flags, sleep }: Tools): Promise<void> {
  for (let page = 1; ; page++) {
    const hasSuccessor = flags.has(job.data.user);
    const [{ status }] = await Promise.allSettled([job.setProgress(page)]);
    if (status === 'rejected') return;
    assert.ok(!hasSuccessor, `the loop of ${job.msgId} runs on after the next attempt`);
    await sleep(500);
  }
}
