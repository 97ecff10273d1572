import { execFileSync } from 'node:child_process';
import { DatabaseSync } from 'node:sqlite';
import { expect } from 'vitest';
import type { TopicState } from '../../../src/broker/admin/topics/state/topics.ts';
import type { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import { type JobHandler, type LedgerClient, SqliteOutcomes } from '../../../src/index.ts';
import { cli } from '../../tools/support/cli/run.ts';
import { drain, texts, until } from '../e2e/test-cluster.ts';
import type { PinnedBuild } from './builds.ts';
import { LEVEL_11_TOPICS } from './data-level-11.ts';
import { storedCommands, storedState } from './stored-state.ts';

/** What data directories have from feature level 14 on. */
export interface Level14Ids {
  readonly expiredJob: string;
  /** A dead letter that was removed, together with its original. */
  readonly removedLetter: string;
  /** They have failed twice, and came together for their second attempt. */
  readonly retryingJobs: readonly string[];
  /** The delayed job that was replaced, and the one that has its key now. */
  readonly replacedJob: string;
  readonly replacingJob: string;
  /** The fencing token of the last job before the directory was written. */
  readonly lastJobToken: number;
}

export const LEVEL_14_TOPICS = {
  ends: 'level-14-ends',
  gaps: 'level-14-gaps',
  imports: 'level-14-imports',
  lines: 'level-14-lines',
  order: 'level-14-order',
  replacements: 'level-14-replacements',
  retries: 'level-14-retries',
  runs: 'level-14-runs',
  unread: 'level-14-unread',
} as const;

/** A segment that was begun so long ago is ended early, and retention does not delete it yet. */
export const ENDED_AGE_MS = 10 * 3_600_000;
/** The transactions of one key, in the order of their line. */
export const LINE = ['undecided', 'held', 'passed'];

const HOUR_MS = 3_600_000;
const UNREAD = ['first', 'second', 'third'];
const WAITING_JOBS = ['kept 0', 'removed 1', 'removed 2', 'kept 3'];
const KEPT_JOBS = WAITING_JOBS.filter((body) => body.startsWith('kept'));
const REMINDER = { dedupKey: 'reminder-7', delayMs: 24 * HOUR_MS };
const IMPORTED = ['imported 0', 'imported 1'];
const IMPORT_LINES = IMPORTED.map((body) => `${JSON.stringify({ body })}\n`).join('');
const SCHEDULE = 'report';
const TELLERS = 'tellers';
const REASON = 'on purpose';
const COMMANDS = [
  'importRecord',
  'jobCopiesRemove',
  'jobsReplace',
  'offsetStart',
  'orderKeep',
  'popRelease',
  'popReviveMany',
  'scheduleSetBy',
  'topicPulled',
  'transactionJoin',
  'transactionPass',
];

const queueOf = (topic: string) => ({ topic, brokerName: 'a', queueId: 0 });

/**
 * Call it in the first segment. When retention deletes that, it copies the unread messages into one run, and makes a
 * gap of the removed jobs.
 */
export async function leaveLevel14(client: LedgerClient): Promise<void> {
  for (const topic of Object.values(LEVEL_14_TOPICS)) await client.admin().createTopic(topic, { queues: 1 });
  for (const body of UNREAD) await client.producer().send({ topic: LEVEL_14_TOPICS.unread, body });

  const queue = client.jobs(LEVEL_14_TOPICS.gaps);
  for (const body of WAITING_JOBS) {
    const added = await queue.add(body);
    if (!KEPT_JOBS.includes(body)) await queue.remove(added);
  }
}

/** The caller must not close the client, which would wait for the open transactions. */
export async function keepLevel14(client: LedgerClient, build: PinnedBuild, endpoint: string): Promise<Level14Ids> {
  const importing = [build.program, 'message', 'import', LEVEL_14_TOPICS.imports, '-', '--endpoint', endpoint];
  execFileSync(process.execPath, importing, { input: IMPORT_LINES });
  await drain(client, queueOf(LEVEL_14_TOPICS.imports));

  await keepExtraRun(client);
  await keepLine(client);
  return {
    ...(await keepEnds(client)),
    ...(await keepReplacement(client)),
    retryingJobs: await keepRetries(client),
    lastJobToken: await keepOrder(client),
  };
}

/** A paused schedule has an extra run, which no worker has taken. */
async function keepExtraRun(client: LedgerClient): Promise<void> {
  const topic = LEVEL_14_TOPICS.runs;
  const admin = client.admin();
  const schedule = { message: { topic, body: 'report' }, skipIfUnfinishedIn: topic };
  await client.jobs(topic).register();

  // The first pattern stores nothing before the pause.
  await admin.setSchedule(SCHEDULE, { ...schedule, cron: '0 5 29 2 *' });
  await admin.pauseSchedule(topic, SCHEDULE);
  await admin.setSchedule(SCHEDULE, { ...schedule, everyMs: 1_000 });
  await admin.runSchedule(topic, SCHEDULE);
  await until('the extra run is stored', async () => (await admin.lag(topic)) === 1);
}

/**
 * The database has committed the first transaction, and the broker has not heard of that. The second one is still
 * open, so the third has passed it, and is held behind the first.
 */
async function keepLine(client: LedgerClient): Promise<void> {
  const database = new DatabaseSync(':memory:');
  const producer = client.databaseProducer({
    group: TELLERS,
    store: new SqliteOutcomes(database),
    deliveryTimeoutMs: 10_000,
  });
  const messageOf = (body: string) => ({ topic: LEVEL_14_TOPICS.lines, orderingKey: 'account-7', body });
  const unchecked = { checkImmunityTimeInSeconds: 3_600 };

  /** @returns the statement of a transaction whose work never ends */
  const begin = (body: string): Promise<string> =>
    new Promise((resolve, reject) => {
      const work = producer.sendInOwnTransaction((prepare) => {
        resolve(prepare(messageOf(body), unchecked));
        return new Promise(() => undefined);
      });
      work.catch(reject);
    });

  database.exec(await begin('undecided'));
  await begin('passed');
  // It returns after deliveryTimeoutMs, while its message is still held.
  await producer.sendInTransaction(messageOf('held'), () => undefined, unchecked);
}

async function keepEnds(client: LedgerClient): Promise<Pick<Level14Ids, 'expiredJob' | 'removedLetter'>> {
  const queue = client.jobs(LEVEL_14_TOPICS.ends);
  const expired = await queue.add('expired', { ttlMs: 1 });
  const dead = await queue.add('dead');
  await until('the job has expired', async () => (await queue.state(expired))?.state === 'expired');

  const failing = (): never => {
    throw new Error(REASON);
  };
  await using _worker = await queue.work(failing, { maxAttempts: 1, onError: () => undefined });
  await until('the job is a dead letter', async () => (await queue.state(dead))?.state === 'deadLetter');
  await queue.remove(dead);
  return { expiredJob: expired.msgId, removedLetter: dead.msgId };
}

async function keepReplacement(client: LedgerClient): Promise<Pick<Level14Ids, 'replacedJob' | 'replacingJob'>> {
  const queue = client.jobs(LEVEL_14_TOPICS.replacements);
  const replaced = await queue.add('old', REMINDER);
  const replacing = await queue.add('new', { ...REMINDER, replace: true });
  return { replacedJob: replaced.msgId, replacingJob: replacing.msgId };
}

async function keepRetries(client: LedgerClient): Promise<string[]> {
  const queue = client.jobs(LEVEL_14_TOPICS.retries);
  const added = await queue.addMany(['a', 'b', 'c'].map((body) => ({ body })));

  let runs = 0;
  const failing: JobHandler = (_, context) => {
    runs++;
    context.retryDelayMs = context.attempt === 1 ? 100 : 2 * HOUR_MS;
    throw new Error(REASON);
  };
  await using _worker = await queue.work(failing, { retryJitter: false, onError: () => undefined });
  await until('each job has run twice', () => runs === 2 * added.length);
  return added.map(({ msgId }) => msgId);
}

/** A worker has asked for the order of keys, and has left. @returns the fencing token of its job */
async function keepOrder(client: LedgerClient): Promise<number> {
  const queue = client.jobs(LEVEL_14_TOPICS.order);
  await queue.add('finished', { orderingKey: 'a' });

  const token = Promise.withResolvers<number>();
  const worker = await queue.work((_, { fencingToken }) => token.resolve(fencingToken), { ordered: 'key' });
  await token.promise;
  await worker.close();

  await queue.addMany(['a1', 'a2', 'b1'].map((body) => ({ body, orderingKey: body.charAt(0) })));
  return await token.promise;
}

/** Without these, the other checks could pass on the commands and tables of earlier levels. */
export async function expectLevel14In(dataDir: string, { lastJobToken }: Level14Ids): Promise<void> {
  expect([...(await storedCommands(dataDir))]).toEqual(expect.arrayContaining(COMMANDS));

  const state = await storedState(dataDir);
  expectRetentionIn(state);
  expectJobsIn(state);
  expect(state.imports.pack()).toHaveLength(1);
  expect([...state.transactions.waitlists.all()]).toMatchObject([{ halves: { length: LINE.length }, heldCount: 1 }]);
  expect(lastJobToken).toBeGreaterThan(state.appliedIndex);
}

function expectRetentionIn(state: BrokerStateMachine): void {
  const { topics, readers } = state;
  const unread = topics.named(LEVEL_14_TOPICS.unread) as TopicState;
  expect(readers.isUnread(unread)).toBe(true);
  expect(readers.isUnread(topics.named(LEVEL_14_TOPICS.imports) as TopicState)).toBe(false);
  expect(unread.queues[0]?.retained).toMatchObject({ messages: UNREAD.length, units: { length: 1 } });
  expect(topics.named(LEVEL_14_TOPICS.gaps)?.queues[0]?.gaps.length).toBe(1);

  const start = state.startPosition();
  expect(state.logBytesFrom(start)).toBeLessThan(state.endPosition - start);
}

function expectJobsIn({ topics, pop, keptOrders, progressTopics, schedules }: BrokerStateMachine): void {
  const { ends, order, retries, runs } = LEVEL_14_TOPICS;
  const idOf = (topic: string): number => topics.named(topic)?.id as number;
  const ended = { group: ends, topicId: idOf(ends), queueId: 0 };
  expect([pop.skipped.jobs.has(ended, 0), pop.removed.has(ended, 1)]).toEqual([true, true]);

  // Only a shared release makes checkpoints with negative ids.
  const checkpoints = [...(pop.queue(retries, idOf(retries), 0)?.checkpoints.keys() ?? [])];
  expect(checkpoints.map(Math.sign)).toEqual([-1, -1, -1]);

  expect(keptOrders.of(order, idOf(order))).toBe('key');
  expect([LEVEL_11_TOPICS.parts, order].map((topic) => progressTopics.mayHave(idOf(topic)))).toEqual([true, false]);
  expect(schedules.get(idOf(runs), SCHEDULE)?.recentRuns).toHaveLength(1);
}

export async function checkLevel14(client: LedgerClient, endpoint: string, ids: Level14Ids): Promise<void> {
  const { ends, gaps, imports, replacements, retries } = LEVEL_14_TOPICS;
  expect(texts(await drain(client, queueOf(gaps)))).toEqual(KEPT_JOBS);
  expect(await client.jobs(ends).state(ids.expiredJob)).toMatchObject({ state: 'expired' });
  expect(await client.jobs(ends).state(ids.removedLetter)).toMatchObject({ state: 'removed' });

  for (const msgId of ids.retryingJobs) {
    const reason = expect.stringContaining(REASON);
    expect(await client.jobs(retries).state(msgId)).toMatchObject({ state: 'retrying', attempts: 2, reason });
  }

  const reminders = client.jobs(replacements);
  expect(await reminders.state(ids.replacedJob)).toMatchObject({ state: 'removed' });
  expect(await reminders.add('twice', REMINDER)).toMatchObject({ duplicateOf: ids.replacingJob });

  const imported = await cli(['message', 'import', imports, '-', '--endpoint', endpoint], {}, IMPORT_LINES);
  expect(imported).toMatchObject({ exit: 0, stderr: expect.stringContaining('nothing was sent') });
  expect(texts(await drain(client, queueOf(imports)))).toEqual(IMPORTED);
}

export async function finishLevel14(client: LedgerClient, { lastJobToken }: Level14Ids): Promise<void> {
  const { order, unread } = LEVEL_14_TOPICS;
  expect(texts(await drain(client, queueOf(unread)))).toEqual(UNREAD);

  // This worker asks for no order.
  await using worker = client.popConsumer({ group: order, topic: order });
  const popped = await worker.pop();
  expect(texts(popped)).toEqual(['a1', 'b1']);
  expect(popped[0]?.receipt.checkpoint).toBeGreaterThan(lastJobToken);

  await finishLine(client);
  await skipOccurrences(client);
}

async function finishLine(client: LedgerClient): Promise<void> {
  const admin = client.admin();
  const stored = async (): Promise<string[]> => texts(await drain(client, queueOf(LEVEL_14_TOPICS.lines)));
  const [undecided, passed, held] = await admin.pendingTransactions({ producerGroup: TELLERS });
  expect(held).toMatchObject({ heldBy: undecided?.transactionId });
  expect(await stored()).toEqual([]);

  for (const each of [passed, undecided]) await admin.endTransaction(each?.transactionId as string, 'commit');
  await expect.poll(stored).toEqual(LINE);
}

/** The extra run is unfinished, so the times of the resumed schedule pass without a job. */
async function skipOccurrences(client: LedgerClient): Promise<void> {
  const topic = LEVEL_14_TOPICS.runs;
  const admin = client.admin();
  const nextDueMs = async (): Promise<number> => (await admin.schedule(topic, SCHEDULE))?.nextDueAtMs[0] as number;

  await admin.resumeSchedule(topic, SCHEDULE);
  const firstDueMs = await nextDueMs();
  await expect.poll(nextDueMs).toBeGreaterThan(firstDueMs + 1_000);
  expect(await admin.lag(topic)).toBe(1);
}
