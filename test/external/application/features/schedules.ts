import assert from 'node:assert/strict';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';
import type { Stage } from '../stage.ts';

const EVERY_MS = 1_000;
const dueMsOf = (id: string): number => Number(id.split('@')[1]);

/** Tells a schedule that stores nothing from jobs that no worker gets. */
async function describe(stage: Stage, name: string): Promise<string> {
  const { message: _, ...schedule } = (await stage.operate((queue) => queue.schedules())).find((each) => each.name === name) ?? {};
  return JSON.stringify({ schedule, counts: await stage.operate((queue) => queue.counts()) });
}

export const schedules: Feature = {
  name: 'schedule',
  promise: 'a schedule adds one job for each occurrence, also for those during an outage',
  queues: SHARED,
  async round(stage) {
    const name = stage.unique().replaceAll('.', '-');
    const schedule = { everyMs: EVERY_MS, missed: 'all', job: { body: { id: name }, tag: stage.tag } } as const;
    // Every process sets it at its start.
    for (let process = 0; process < 2; process++) await stage.operate((queue) => queue.setSchedule(name, schedule));
    const { account } = stage.application;
    const begun = (): number => account.jobs.filter(({ id }) => id.startsWith(`${name}@`)).length;
    await stage.until(
      async () => `15 jobs of ${name}, of which ${begun()} have begun: ${await describe(stage, name)}`,
      () => begun() >= 15,
      2_000,
    );
    assert.ok(await stage.operate(async (queue, isRepeated) => (await queue.removeSchedule(name)) || isRepeated));
  },
  audit(jobs) {
    const ids = jobs.filter(({ tag }) => tag === this.name).map(({ id }) => id);
    for (const [name, occurrences] of Map.groupBy(ids, (id) => id.split('@')[0])) {
      const times = occurrences.map(dueMsOf).sort((a, b) => a - b);
      assert.deepEqual(
        times,
        times.map((_, at) => (times[0] as number) + at * EVERY_MS),
        `${name} has gaps: ${times}`,
      );
    }
  },
};
