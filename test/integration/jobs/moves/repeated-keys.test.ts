import { describe, expect, test } from 'vitest';
import { assertApplied } from '../../../../src/client/admin/topics/topic-admin.ts';
import { NonRetryableError } from '../../../../src/client/attempts/non-retryable-error.ts';
import { DAY_MS, inLab, type Lab, range, unique } from './lab.ts';

const TOPIC = 'spread';
const KEYS = range(24).map((i) => `key-${i}`);

const addGroup = async ({ topics }: Lab) => assertApplied(await topics.update(TOPIC, { queues: 2 }, ['c']));
const addQueues = async ({ topics }: Lab) => assertApplied(await topics.update(TOPIC, { queues: 5 }));
const drain = async ({ topics }: Lab) => (await topics.drain('a')).forEach(assertApplied);
const undo = async ({ topics }: Lab) => (await topics.open('a')).forEach(assertApplied);
const spread = ({ create }: Lab) => create(TOPIC, ['a', 'b'], { queues: 2 });

describe.each([
  ['a window', { dedupWindowMs: DAY_MS }],
  ['an unfinished job', { dedupUntil: 'finished' }],
  ['a delayed job', { dedupUntil: 'started', delayMs: DAY_MS }],
  ['a consumer group', { dedupUntilFinishedBy: TOPIC, dedupWindowMs: DAY_MS }],
] as const)('a key that is taken by %s', (_, options) => {
  test.each([false, true])('stays taken through each change, and restarts; with an ordering key: %s', (isOrdered) =>
    inLab(async (lab) => {
      const queue = await spread(lab);
      const jobs: { body: string; dedupKey: string }[] = [];
      const ids: string[] = [];

      for (const [round, change] of [addGroup, addQueues, drain, undo].entries()) {
        const fresh = KEYS.map((key) => {
          const dedupKey = `${round}-${key}`;
          return { body: 'x', dedupKey, ...options, ...(isOrdered && { orderingKey: dedupKey }) };
        });
        jobs.push(...fresh);
        ids.push(...(await queue.addMany(fresh)).map(({ msgId }) => msgId));

        const holders = async () => (await queue.addMany(jobs)).map(({ duplicateOf }) => duplicateOf);
        await change(lab);
        expect(await holders(), change.name).toEqual(ids);

        const brokerName = ['a', 'b', 'c', 'a'][round] as string;
        lab.kill(brokerName);
        lab.start(brokerName);
        await lab.sleep(30_000);
        expect(await holders(), `${change.name}, later`).toEqual(ids);
      }
    }),
  );
});

test.each([
  ['windows', { dedupWindowMs: 60_000 }],
  ['jobs', { dedupUntil: 'finished' }],
] as const)('broker groups need each other only until the %s from before a change have ended', (_, options) =>
  inLab(async (lab) => {
    const queue = await spread(lab);
    await queue.addMany(KEYS.map((dedupKey) => ({ body: 'old', dedupKey, ...options })));
    await addGroup(lab);
    const inC = { topic: TOPIC, brokerName: 'c', queueId: 0 };
    const add = (dedupKey: string) => lab.app.producer().send({ topic: TOPIC, body: 'x', dedupKey, queue: inC });

    await lab.sleep(10_000);
    lab.kill('a');
    await expect(add('early')).rejects.toThrow(`broker group a may have deduplication keys of ${TOPIC}`);
    lab.start('a');

    // Newer keys are always taken in each group.
    await queue.work((job) => (job.text() === 'old' ? undefined : job.giveBack(DAY_MS)));
    for (const round of range(9)) {
      await lab.sleep(10_000);
      await queue.addMany(KEYS.map((key) => ({ body: 'new', dedupKey: `${round}-${key}`, ...options })));
    }
    lab.kill('a');
    expect(await add('late')).toMatchObject({ duplicate: false });
  }),
);

test('a duplicate has the result of its job in the former broker group, also for a job that waits for it', () =>
  inLab(async (lab) => {
    const queue = await spread(lab);
    const jobs = KEYS.map((dedupKey) => ({ body: dedupKey, dedupKey, keepResult: true as const }));
    await queue.addMany(jobs);
    await addGroup(lab);

    const duplicates = await queue.addMany(jobs);
    expect(duplicates.map(({ brokerName }) => brokerName)).toContain('c');
    const last = await queue.add('last', { after: duplicates, keepResult: true });
    await queue.work((job) => job.text());
    expect(await Promise.all([...duplicates, last].map((job) => queue.result(job)))).toEqual([...KEYS, 'last']);
  }));

test('the retry of a dead letter whose key has moved never runs beside another job with that key', () =>
  inLab(async (lab) => {
    const queue = await spread(lab);
    const jobs = KEYS.map((key) => ({ body: 'x', ...unique(key) }));
    const dead = await queue.addMany(jobs);
    const worker = await queue.work(() => Promise.reject(new NonRetryableError('no')), { onError() {} });
    await queue.idle();
    await worker.close();
    await addGroup(lab);
    await lab.sleep(30_000);

    const newer = await queue.addMany(jobs);
    const at = newer.findIndex(({ brokerName }) => brokerName === 'c');
    const [letter, job] = [dead[at], newer[at]] as [(typeof dead)[number], (typeof newer)[number]];
    await expect(queue.retry(letter)).rejects.toThrow(`job ${job.msgId} has its key`);

    await queue.remove(job);
    expect(await queue.retry(letter)).toBe(true);
    await lab.sleep(30_000);
    expect(await queue.add('x', unique(KEYS[at] as string))).toMatchObject({ duplicateOf: letter.msgId });
  }));

test('the removal of a broker group waits for the windows of a spread topic', () =>
  inLab(async (lab) => {
    const queue = await spread(lab);
    await queue.work(() => undefined);
    await queue.addMany(KEYS.map((dedupKey) => ({ body: 'x', dedupKey, dedupWindowMs: 60_000 })));
    await queue.idle();
    await drain(lab);
    await expect(lab.topics.remove('a', false)).rejects.toThrow(
      `deduplication keys of ${TOPIC} whose windows are open`,
    );

    await lab.sleep(65_000);
    await lab.topics.remove('a', false);
  }));

test.each([false, true])('reminders are replaced after each change; with an ordering key: %s', (isOrdered) =>
  inLab(async (lab) => {
    const queue = await spread(lab);
    const reminders = KEYS.map((dedupKey) => ({
      body: 'x',
      dedupKey,
      delayMs: DAY_MS,
      ...(isOrdered && { orderingKey: dedupKey }),
    }));
    await queue.addMany(reminders);

    for (const change of [addGroup, addQueues, drain, undo]) {
      await change(lab);
      const added = await queue.addMany(reminders.map((reminder) => ({ ...reminder, replace: true })));
      const { jobs } = await queue.list({ state: 'delayed' });
      expect(jobs.map(({ msgId }) => msgId).sort(), change.name).toEqual(added.map(({ msgId }) => msgId).sort());

      const holders = (await queue.addMany(reminders)).map(({ duplicateOf }) => duplicateOf);
      expect(holders, change.name).toEqual(added.map(({ msgId }) => msgId));
    }
  }),
);
