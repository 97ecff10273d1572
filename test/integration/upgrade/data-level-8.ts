import type { LedgerClient } from '../../../src/index.ts';

/** What data directories have from feature level 8 on. */
export interface Level8Ids {
  /** When the directory was written. Its windows and leases are open only shortly after that. */
  readonly writtenAtMs: number;
  /** The message that has taken the deduplication key. */
  readonly deduplicated: string;
}

export const LEVEL_8_TOPICS = { jobs: 'level-8', keyed: 'level-8-keys', ranked: 'level-8-priorities' } as const;
export const SCHEDULE = { cron: '0 5 29 2 *', timeZone: 'Europe/Berlin' };
export const DEDUP = { dedupKey: 'order-4711/paid', dedupWindowMs: 7 * 86_400_000 };
export const CONTROLLED_GROUP = 'mailer';
export const GROUP_SETTINGS = { maxAttempts: 5, retryDelaysMs: [1_000, 10_000] };
export const LIMIT = { messages: 100, perMs: 60_000, concurrency: 5 };
export const BY_KEY = {
  group: 'by-key',
  topic: LEVEL_8_TOPICS.keyed,
  ordered: 'key',
  consumeFromWhere: 'first',
} as const;
/** For this time `a1` is with a consumer, and `a2` and `a3` wait for their key. */
export const LEASE_MS = 600_000;

/** The caller must not close the client, which would give the popped message back. */
export async function keepLevel8(client: LedgerClient): Promise<Level8Ids> {
  const { jobs, keyed, ranked } = LEVEL_8_TOPICS;
  const admin = client.admin();
  const producer = client.producer();
  for (const topic of [jobs, keyed]) await admin.createTopic(topic, { queues: 1 });
  await admin.setSchedule('leap-day', { ...SCHEDULE, message: { topic: jobs, body: 'scheduled' } });
  const { msgId } = await producer.send({ topic: jobs, body: 'once', ...DEDUP });
  await admin.setGroupSettings(CONTROLLED_GROUP, GROUP_SETTINGS);
  await admin.limitGroup(CONTROLLED_GROUP, jobs, LIMIT);
  await admin.pauseGroup(CONTROLLED_GROUP);

  await admin.createTopic(ranked, { priorities: 3 });
  for (const priority of [0, 2]) await producer.send({ topic: ranked, body: `priority ${priority}`, priority });

  await Promise.all(
    ['a1', 'a2', 'b1', 'a3'].map((body) => producer.send({ topic: keyed, body, orderingKey: body.charAt(0) })),
  );
  const [, second] = await client.popConsumer({ ...BY_KEY, invisibleMs: LEASE_MS }).pop();
  if (second?.text() !== 'b1') throw new Error('b1 has not passed the messages that wait for their key');
  await second.ack();
  return { writtenAtMs: Date.now(), deduplicated: msgId };
}
