/** A stream whose service stays down, so its messages wait for a retry through all incidents. */
import assert from 'node:assert/strict';
import type { Application } from '../application.ts';
import { DAY_MS } from '../times.ts';
import type { Workload } from '../workload.ts';

/** The topic, and its consumer group. */
export const REMINDERS = 'reminders';

const MESSAGES = 30;
/** Two hours, which is longer than the work of a day. */
const LAST_LEVEL = 18;

export function waitingRetries(application: Application): Workload {
  const admin = application.operator.admin();
  let haveFailed = false;

  /** @param waiting the others are due */
  async function assertCounted(waiting: number): Promise<void> {
    const { lag, retrying = 0 } = await application.repeat(() => admin.backlog(REMINDERS));
    assert.deepEqual({ lag, retrying }, { lag: MESSAGES - waiting, retrying: waiting });
    assert.equal((await application.repeat(() => admin.countJobs(REMINDERS, REMINDERS))).retrying, MESSAGES);
  }

  return {
    promise: "a stream's retries are counted until they have run",
    where: REMINDERS,
    pauseMs: 5_000,
    round: async () => (haveFailed ? assertCounted(MESSAGES) : undefined),
    async beforeDays() {
      await using producer = application.web.producer();
      await Promise.all(
        Array.from({ length: MESSAGES }, (_, i) => producer.send({ topic: REMINDERS, orderingKey: `${i}`, body: 'hello' })),
      );
      await failEachOnce(application);
      haveFailed = true;
      return async () => {
        await assertCounted(0);
        await failEachOnce(application);
      };
    },
  };
}

/** Half of the messages then wait in a delay level, and half for a time of their own. */
async function failEachOnce(application: Application): Promise<void> {
  await using client = application.setup.connect('worker');
  let failures = 0;
  const consumer = client.consumer({
    topic: REMINDERS,
    group: REMINDERS,
    consumeFromWhere: 'first',
    onError: () => {},
    handler: (_, context) => {
      if (failures++ % 2 === 0) context.delayLevelWhenNextConsume = LAST_LEVEL;
      else context.retryDelayMs = DAY_MS / 2;
      throw new Error('the gateway is down');
    },
  });
  await consumer.start();
  await application.until(
    () => `${MESSAGES} failures, after ${failures}`,
    () => failures === MESSAGES,
  );
}
