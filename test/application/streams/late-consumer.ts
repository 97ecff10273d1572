/** Events that are published for weeks before their first consumer is deployed. */
import assert from 'node:assert/strict';
import type { Application } from '../application.ts';
import type { Workload } from '../workload.ts';

/** The topic, and its consumer group. */
export const SIGNUPS = 'signups';

const MESSAGES = 40;

export function lateConsumer(application: Application): Workload {
  return {
    promise: 'an unread topic keeps its messages for its first consumer',
    where: SIGNUPS,
    pauseMs: 60_000,
    round: async () => undefined,
    async beforeDays() {
      const bodies = Array.from({ length: MESSAGES }, (_, i) => `customer ${i}`);
      await using producer = application.web.producer();
      await application.send(() =>
        Promise.all(bodies.map((body) => producer.send({ topic: SIGNUPS, orderingKey: body, body }))),
      );
      return async () => assert.deepEqual(await consumeAll(application), new Set(bodies));
    },
  };
}

async function consumeAll(application: Application): Promise<Set<string>> {
  await using client = application.setup.connect('worker');
  const received = new Set<string>();
  const consumer = client.consumer({
    topic: SIGNUPS,
    group: SIGNUPS,
    handler: (message) => void received.add(message.text()),
  });
  await consumer.start();
  await application.until(
    () => `${MESSAGES} signups, after ${received.size}`,
    () => received.size === MESSAGES,
  );
  return received;
}
