import { randomBytes } from 'node:crypto';
import { expect } from 'vitest';
import { MAX_DELAY_MS } from '../../../src/base/delay-table.ts';
import { bucketOf } from '../../../src/broker/sending/delay/state/timer-wheel.ts';
import type { LedgerClient } from '../../../src/index.ts';
import { until } from '../e2e/test-cluster.ts';
import { storedState } from './stored-state.ts';

/** What data directories have from feature level 13 on. */
export interface Level13Ids {
  /** In the order of REMINDERS. */
  readonly reminders: readonly string[];
  /** The time from which the delays of the reminders count. */
  readonly remindedFromMs: number;
  /** In the order of DYING_JOBS. */
  readonly slicedLetters: readonly string[];
}

export const LEVEL_13_TOPICS = { letters: 'level-13-letters', reminders: 'level-13-reminders' } as const;
const DAY_MS = 86_400_000;

/** Those with the same delay share a batch, which retention cuts into two slices. */
const REMINDERS = [
  { body: 'first of the batch', days: 100, isCancelled: false },
  { body: 'cancelled in the batch', days: 100, isCancelled: true },
  { body: 'third of the batch', days: 100, isCancelled: false },
  { body: 'last of the batch', days: 100, isCancelled: false },
  { body: 'cancelled alone', days: 500, isCancelled: true },
  { body: 'in ten years', days: 3_650, isCancelled: false },
];
const WAITING = REMINDERS.filter(({ isCancelled }) => !isCancelled);
/** All reminders are due so long after `remindedFromMs`. */
export const LONGEST_DELAY_MS = Math.max(...REMINDERS.map(({ days }) => days)) * DAY_MS;

const BATCHED_JOBS = 6;
/** The offsets, and the bodies, of the jobs that become dead letters. */
const DYING_JOBS = [1, 4];
/** The other jobs of their batch have so many random bytes, so a copy of the whole batch is larger. */
const NEIGHBOUR_BYTES = 4_096;

/** Call it in the first segment. When retention deletes that, it copies only slices of these batches. */
export async function leaveLevel13(client: LedgerClient): Promise<Level13Ids> {
  for (const topic of Object.values(LEVEL_13_TOPICS)) await client.admin().createTopic(topic, { queues: 1 });
  const remindedFromMs = Date.now();
  return {
    reminders: await leaveReminders(client, remindedFromMs),
    remindedFromMs,
    slicedLetters: await leaveLetters(client),
  };
}

async function leaveReminders(client: LedgerClient, fromMs: number): Promise<string[]> {
  const topic = LEVEL_13_TOPICS.reminders;
  const added = await client
    .jobs(topic)
    .addMany(REMINDERS.map(({ body, days }) => ({ body, deliverAt: fromMs + days * DAY_MS })));

  for (const [at, { msgId }] of added.entries())
    if (REMINDERS[at]?.isCancelled) await client.admin().cancelDelayed(msgId, topic);
  return added.map(({ msgId }) => msgId);
}

async function leaveLetters(client: LedgerClient): Promise<string[]> {
  const queue = client.jobs(LEVEL_13_TOPICS.letters);
  const bodyAt = (offset: number) => (DYING_JOBS.includes(offset) ? `${offset}` : randomBytes(NEIGHBOUR_BYTES));
  const added = await queue.addMany(Array.from({ length: BATCHED_JOBS }, (_, offset) => ({ body: bodyAt(offset) })));

  await using _worker = await queue.work(
    ({ offset }) => {
      if (DYING_JOBS.includes(offset)) throw new Error('on purpose');
    },
    { maxAttempts: 1, concurrency: 1, onError: () => undefined },
  );
  await queue.idle();
  return DYING_JOBS.map((offset) => added[offset]?.msgId as string);
}

/** Without these, the other checks could pass on copies of whole batches. @param level of the directory */
export async function expectLevel13In(dataDir: string, { remindedFromMs }: Level13Ids, level: number): Promise<void> {
  const { timers, topics } = await storedState(dataDir);
  const letters = topics.named(`%DLQ%${LEVEL_13_TOPICS.letters}`)?.queues[0]?.retained;
  expect(letters?.messages).toBe(DYING_JOBS.length);
  expect(letters?.bytes).toBeLessThan(NEIGHBOUR_BYTES);

  const farBuckets = timers.wheel.buckets(bucketOf(remindedFromMs + MAX_DELAY_MS));
  expect(farBuckets.map((bucket) => timers.wheel.pendingIn(bucket))).toEqual([2, 1]);
  // From level 14 on, a later segment has a delayed job that was replaced.
  expect(timers.cancelled.messages).toBe(level >= 14 ? 1 : 0);
}

export async function checkLevel13(client: LedgerClient, ids: Level13Ids): Promise<void> {
  const reminders = client.jobs(LEVEL_13_TOPICS.reminders);
  const states = await Promise.all(ids.reminders.map((msgId) => reminders.state(msgId)));
  expect(states).toMatchObject(
    REMINDERS.map(({ days, isCancelled }) =>
      isCancelled ? null : { state: 'delayed', dueAtMs: ids.remindedFromMs + days * DAY_MS },
    ),
  );

  const letters: unknown[] = [];
  for await (const { msgId, message, reason } of client.admin().deadLetters(LEVEL_13_TOPICS.letters))
    letters.push([msgId, message.text(), reason]);
  expect(letters).toEqual(
    DYING_JOBS.map((offset, at) => [ids.slicedLetters[at], `${offset}`, expect.stringContaining('on purpose')]),
  );
}

/** Retries the dead letters. Each must come with its own body. */
export async function finishLevel13(client: LedgerClient, { slicedLetters }: Level13Ids): Promise<void> {
  const queue = client.jobs(LEVEL_13_TOPICS.letters);
  for (const msgId of slicedLetters) await queue.retry(msgId);
  expect(await runAll(client, LEVEL_13_TOPICS.letters, DYING_JOBS.length)).toEqual(new Set(DYING_JOBS.map(String)));
}

/** Call it when all reminders are due. */
export async function expectReminded(client: LedgerClient): Promise<void> {
  const topic = LEVEL_13_TOPICS.reminders;
  expect(await runAll(client, topic, WAITING.length)).toEqual(new Set(WAITING.map(({ body }) => body)));
  expect(await client.admin().topics([topic])).toMatchObject([{ queues: [{ maxOffset: WAITING.length }] }]);
}

/** @returns the bodies of the jobs */
async function runAll(client: LedgerClient, topic: string, count: number): Promise<Set<string>> {
  const bodies = new Set<string>();
  await using _worker = await client.jobs(topic).work((job) => void bodies.add(job.text()));
  await until(`the jobs of ${topic} have run`, () => bodies.size >= count, 30_000);
  return bodies;
}
