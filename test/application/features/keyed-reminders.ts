import type { Feature } from '../feature.ts';
import { fencingLosesNoWrite } from '../fencing.ts';

const CUSTOMERS = Array.from({ length: 6 }, (_, at) => `subscriber-${at + 1}`);
/** Longer than a change, so that reminders wait before it, and become due during and after it. */
const MAX_DELAY_MS = 25_000;

/** Its jobs write the same rows as the reminders, so a token from a wrong queue loses a write of either. */
export const keyedReminders: Feature = {
  name: 'keyed-reminder',
  promise: 'a reminder follows its key, so fencing refuses neither it nor the jobs after it',
  queues: ['tracking'],
  pauseMs: 1_500,
  async round(stage) {
    const { random } = stage;
    await stage.add({}, { orderingKey: random.pick(CUSTOMERS) });
    await stage.add({}, { orderingKey: random.pick(CUSTOMERS), delayMs: random.between(1, MAX_DELAY_MS) });
  },
  audit(jobs) {
    fencingLosesNoWrite(jobs.filter(({ tag }) => tag === keyedReminders.name));
  },
};
