import type { LedgerClient } from '../../../src/index.ts';
import { until } from '../e2e/test-cluster.ts';

/**
 * Content of the directories that 0.7.0 and 0.8.0 wrote while their feature level was held. Each has the same work
 * several times, in a topic for each way in which a replica finds it again.
 */
export const HELD_LEVELS = [1, 6, 7, 8, 9, 10, 11, 12, 13] as const;

/** Its segment is deleted, so only the copies of its delayed messages are left. */
export const TRIMMED = 'trimmed';
/** The first is in the snapshot, and the second only in the log behind it. */
export const BUSY_TOPICS = ['saved', 'logged'] as const;
/** All delays, retries and reservations end within this time after the directory was written. */
export const LONGEST_WAIT_MS = 3 * 3_600_000;
export const COMMITTED = 2;
export const SENT = ['acknowledged', 'held', 'retried', 'dead', 'waiting'];
export const REASON = 'on purpose';

const WAIT_MS = 2 * 3_600_000;
/** The delay level of two hours. */
const WAIT_LEVEL = 18;

/** Level 1 has only topics, messages and offsets. */
export const hasDelays = (level: number): boolean => level > 1;

export const groupsOf = (topic: string) =>
  ({
    reader: `${topic}-reader`,
    slow: `${topic}-slow`,
    strict: `${topic}-strict`,
    workers: `${topic}-workers`,
    tills: `${topic}-tills`,
  }) as const;

export async function leaveMessages(client: LedgerClient, topic: string): Promise<void> {
  await client.admin().createTopic(topic, { queues: 1 });
  await client.producer().sendMany(SENT.map((body) => ({ topic, body, keys: [body] })));
  await client.admin().resetOffset(groupsOf(topic).reader, { topic, brokerName: 'a', queueId: 0 }, COMMITTED);
}

/** One cancelled message shares its batch with a delayed one, and another is alone. */
export async function leaveDelays(client: LedgerClient, topic: string): Promise<void> {
  const producer = client.producer();
  const deliverAt = Date.now() + WAIT_MS;
  const batch = await Promise.all(['delayed', 'cancelled'].map((body) => producer.send({ topic, body, deliverAt })));
  const alone = await producer.send({ topic, body: 'cancelled', deliverAt: deliverAt + 1_000 });
  for (const { msgId } of [...batch.slice(1), alone]) await client.admin().cancelDelayed(msgId, topic);
}

/** The caller must not close the client, which would give the held message back. */
export async function leaveWork(client: LedgerClient, topic: string): Promise<void> {
  const { slow, strict, tills } = groupsOf(topic);
  await failInStream(client, topic, slow, 'retried', 16);
  await failInStream(client, topic, strict, 'dead', 0);
  await leavePops(client, topic);
  await client
    .transactionProducer({ group: tills, checkLocalTransaction: async () => 'unknown' })
    .begin({ topic, body: 'half' });
}

async function failInStream(
  client: LedgerClient,
  topic: string,
  group: string,
  failing: string,
  maxReconsumeTimes: number,
): Promise<void> {
  let handled = 0;
  await using consumer = client.consumer({
    group,
    topics: [topic],
    consumeFromWhere: 'first',
    maxReconsumeTimes,
    handler: (message, context) => {
      handled++;
      context.delayLevelWhenNextConsume = WAIT_LEVEL;
      if (message.text() === failing) throw new Error(REASON);
    },
    onError: () => undefined,
  });
  await consumer.start();
  await until(`${group} is done`, async () => handled === SENT.length && (await client.admin().lag(group)) === 0);
}

async function leavePops(client: LedgerClient, topic: string): Promise<void> {
  const worker = client.popConsumer({
    group: groupsOf(topic).workers,
    topic,
    consumeFromWhere: 'first',
    invisibleMs: WAIT_MS,
  });
  const [acknowledged, , retried, dead] = await worker.pop(4);
  if (dead?.text() !== 'dead') throw new Error(`the pop of ${topic} lacks messages`);
  await acknowledged?.ack();
  await retried?.changeInvisibleTime(WAIT_MS);
  await dead.deadLetter(REASON);
}
