/** A stream whose service stays down, so its messages wait for a retry through all incidents. */
import assert from 'node:assert/strict';
import type { Application } from '../application.ts';
import { DAY_MS, DAYS } from '../times.ts';
import type { Workload } from '../workload.ts';

/** The topic, and its consumer group. */
export const REMINDERS = 'reminders';

const MESSAGES = 30;
/** Two hours, which is longer than the work of a day. */
const LAST_LEVEL = 18;

export function waitingRetries(application: Application): Workload {
  const admin = application.operator.admin();
  let waiting = 0;

  async function assertCounted(): Promise<void> {
    if (waiting === 0) return;
    const { lag, retrying } = await application.repeat(() => admin.backlog(REMINDERS));
    assert.deepEqual({ lag, retrying }, { lag: 0, retrying: waiting });
    assert.equal((await application.repeat(() => admin.countJobs(REMINDERS, REMINDERS))).retrying, waiting);
  }

  return {
    promise: "a stream's waiting retries are counted",
    where: REMINDERS,
    pauseMs: 5_000,
    round: assertCounted,
    async beforeDays() {
      await sendAndFail(application, 0);
      waiting += MESSAGES;
      return async () => {
        await assertCounted();
        await sendAndFail(application, LAST_LEVEL);
        waiting += MESSAGES;
      };
    },
  };
}

/** @param delayLevel 0: they wait for longer than the days, so retention must move their timers */
async function sendAndFail(application: Application, delayLevel: number): Promise<void> {
  await using producer = application.web.producer();
  await Promise.all(
    Array.from({ length: MESSAGES }, (_, i) => producer.send({ topic: REMINDERS, orderingKey: `${i}`, body: 'hello' })),
  );

  await using client = application.setup.connect('worker');
  let failures = 0;
  const consumer = client.consumer({
    topic: REMINDERS,
    group: REMINDERS,
    consumeFromWhere: 'first',
    reconsumeBackoff: 'exponential',
    reconsumeBackoffBaseMs: (DAYS + 5) * DAY_MS,
    reconsumeBackoffCapMs: (DAYS + 5) * DAY_MS,
    onError: () => {},
    handler: (_, context) => {
      failures++;
      context.delayLevelWhenNextConsume = delayLevel;
      throw new Error('the gateway is down');
    },
  });
  await consumer.start();
  await application.until(
    () => `${MESSAGES} failures, after ${failures}`,
    () => failures === MESSAGES,
  );
}
