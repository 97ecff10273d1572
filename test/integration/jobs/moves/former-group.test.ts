import { expect, test } from 'vitest';
import { openCore } from '../../../../src/client/open-core.ts';
import { answerAction } from '../../../../src/dashboard/answers/dispatch.ts';
import { ANSWER_MS, clusterOf } from '../../../../src/dashboard/cluster.ts';
import { sourcesOf } from '../../../../src/dashboard/sources.ts';
import { DAY_MS, inLab } from './lab.ts';

test("the dashboard's actions do not wait for the former broker group of a job queue", () =>
  inLab(async ({ app, queue, move, kill, sleep, nowMs, options }) => {
    const early = await queue.add('early', { delayMs: DAY_MS });
    const removed = await queue.add('removed', { delayMs: DAY_MS });
    await queue.setSchedule('digest', { everyMs: DAY_MS, job: { body: 'x' } });
    await move('b');
    kill('a');
    await sleep(5_000);
    const sources = sourcesOf(clusterOf(openCore(options, 'dashboard'), []));
    const act = (act: string, fields: object) => answerAction(sources, { act, topic: 'q', ...fields });

    const beganMs = nowMs();
    await act('runJob', { group: 'q', msgId: early.msgId });
    await act('removeJob', { group: 'q', msgId: removed.msgId, isDelayed: true });
    await act('changeSchedule', { name: 'digest', change: 'pause' });
    expect(nowMs() - beganMs).toBeLessThan(ANSWER_MS);

    expect(await queue.state(early)).toMatchObject({ state: 'waiting' });
    expect(await queue.state(removed)).toMatchObject({ state: 'removed' });
    expect(await app.admin().schedule('q', 'digest')).toMatchObject({ state: 'paused' });
  }));
