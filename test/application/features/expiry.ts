import { assertNone } from '../audits.ts';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';
import { CLOCKS_MS, HOUR_MS } from '../times.ts';

const TTL_MS = 2_000;

export const expiry: Feature<{ readonly isPostponed: boolean }> = {
  name: 'expiry',
  promise: 'no attempt begins after the time to live, and the job is then expired',
  queues: SHARED,
  async round(stage) {
    const lasting = await stage.add({ isPostponed: false }, { ttlMs: HOUR_MS });
    const expiring = await stage.add({ isPostponed: true }, { ttlMs: TTL_MS });
    const expiredMs = stage.application.setup.nowMs() + TTL_MS + CLOCKS_MS;
    expiring.fate = 'expired';
    await stage.untilRun('finished', lasting);
    await stage.untilState(expiring, 'expired');
    stage.application.account.update();
    assertNone([expiring], 'began after their time to live', ({ runs }) =>
      runs.some(({ beganMs }) => beganMs > expiredMs),
    );
  },
  async handle(job, { noteReturn }) {
    if (!job.data.isPostponed) return;
    noteReturn();
    await job.giveBack(TTL_MS + 500);
  },
};
