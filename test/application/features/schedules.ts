import assert from 'node:assert/strict';
import { assertNone } from '../audits.ts';
import type { Feature } from '../feature.ts';
import { SHARED } from '../queues.ts';
import type { Stage } from '../stage.ts';
import { CLOCKS_MS, DAY_MS, DAYS } from '../times.ts';

/** The id of a job is `NAME@INTERVAL@DUE`. */
function occurrenceOf(id: string): { readonly name: string; readonly everyMs: number; readonly dueMs: number } {
  const [name = '', everyMs, dueMs] = id.split('@');
  return { name, everyMs: Number(everyMs), dueMs: Number(dueMs) };
}

/** Tells a schedule that stores nothing from jobs that no worker gets. */
async function describe(stage: Stage, name: string): Promise<string> {
  const { message: _, ...schedule } =
    (await stage.operate((queue) => queue.schedules())).find((each) => each.name === name) ?? {};
  return JSON.stringify({ schedule, counts: await stage.operate((queue) => queue.counts()) });
}

/** @returns a function that waits for so many jobs, and removes the schedule */
async function setSchedule(stage: Stage, everyMs: number, jobs: number): Promise<() => Promise<void>> {
  const name = stage.unique();
  const schedule = { everyMs, missed: 'all', job: { body: { id: `${name}@${everyMs}` }, tag: stage.tag } } as const;
  // Every process sets it at its start.
  for (let process = 0; process < 2; process++) await stage.operate((queue) => queue.setSchedule(name, schedule));

  const begun = () => stage.jobs.filter(({ id }) => id.startsWith(`${name}@`));
  return async () => {
    await stage.application.until(
      async () => `${jobs} jobs of ${name}, of which ${begun().length} have begun: ${await describe(stage, name)}`,
      () => begun().length >= jobs,
      2_000,
    );
    assert.ok(await stage.operate(async (queue, isRepeated) => (await queue.removeSchedule(name)) || isRepeated));

    const { setup } = stage.application;
    const offsetMs = setup.nowMs() - setup.clock.wallMs() - CLOCKS_MS;
    assertNone(begun(), 'were early', ({ id, runs }) =>
      runs.some(({ beganMs }) => beganMs < occurrenceOf(id).dueMs + offsetMs),
    );
  };
}

export const schedules: Feature = {
  name: 'schedule',
  promise: 'a schedule adds one job for each occurrence, also for those during an outage',
  queues: SHARED,
  round: (stage) => setSchedule(stage, 3_000, 5).then((end) => end()),
  beforeDays: (stage) => setSchedule(stage, DAY_MS, DAYS),
  audit(jobs) {
    const all = jobs.filter(({ tag }) => tag === this.name).map(({ id }) => occurrenceOf(id));
    for (const [name, occurrences] of Map.groupBy(all, ({ name }) => name)) {
      const times = occurrences.map(({ dueMs }) => dueMs).sort((a, b) => a - b);
      const expected = occurrences.map(({ everyMs }, at) => (times[0] as number) + at * everyMs);
      assert.deepEqual(times, expected, `${name} has gaps: ${times}`);
    }
  },
};
