import { expect, onTestFinished, test } from 'vitest';
import type { ReceivedMessage } from '../../../src/index.ts';
import { TestCluster, until } from './test-cluster.ts';

const HOUR_MS = 3_600_000;

test('a scheduled message with a priority and an expiry, on a paused group, over a failover', {
  timeout: 180_000,
}, async () => {
  const cluster = await TestCluster.start();
  onTestFinished(() => cluster.stop());
  const client = cluster.client();
  const admin = client.admin();
  const topic = 'jobs';
  await admin.createTopic(topic, { priorities: 4 });
  await admin.pauseGroup('workers');
  await client.producer().send({ topic, body: 'plain' });
  const times = { everyMs: 1_000, missed: 'all' } as const;
  await admin.setSchedule('urgent', { ...times, message: { topic, body: 'urgent', priority: 3, ttlMs: HOUR_MS } });
  await admin.setSchedule('stale', { ...times, message: { topic, body: 'stale', priority: 2, ttlMs: 1 } });
  const handled: ReceivedMessage[] = [];
  const expired: ReceivedMessage[] = [];
  const worker = {
    group: 'workers',
    topic,
    consumeFromWhere: 'first',
    concurrency: 1,
    onError: () => undefined,
  } as const;
  await client
    .popConsumer({
      ...worker,
      handler: (message) => void handled.push(message),
      onExpired: (message) => void expired.push(message),
    })
    .start();

  const lastDue = async (name: string): Promise<number> => (await admin.schedule(topic, name))?.lastDueAtMs ?? 0;
  await until('an occurrence', async () => (await lastDue('stale')) > 0, 60_000);
  await cluster.local.kill(await cluster.local.waitLeader());
  const beforeMs = await lastDue('stale');
  await until('an occurrence of the next leader', async () => (await lastDue('stale')) > beforeMs, 60_000);
  const staleMs = (await admin.pauseSchedule(topic, 'stale')).lastDueAtMs as number;
  // Its last message has expired when a later one is due.
  await until('a later occurrence', async () => (await lastDue('urgent')) > staleMs, 60_000);
  const urgentMs = (await admin.pauseSchedule(topic, 'urgent')).lastDueAtMs as number;
  expect([...handled, ...expired]).toEqual([]);

  await admin.resumeGroup('workers');
  await until('the plain message', () => handled.some((message) => message.text() === 'plain'), 60_000);
  expect(handled.pop()?.text()).toBe('plain');
  for (const [messages, priority, ttlMs, lastMs] of [
    [handled, 3, HOUR_MS, urgentMs],
    [expired, 2, 1, staleMs],
  ] as const) {
    const duesMs = messages.map((_, i) => lastMs - (messages.length - 1 - i) * 1_000);
    expect(messages[0]?.schedule?.previousDueAtMs).toBeNull();
    expect(messages.map((each) => [each.schedule?.dueAtMs, each.priority, each.expiresAtMs])).toEqual(
      duesMs.map((dueMs) => [dueMs, priority, dueMs + ttlMs]),
    );
  }
});
