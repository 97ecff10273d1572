/** The client of 0.5.0 across a `cluster drain` without flags, against today's brokers in simulated time. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { DAY_MS, inLab, type Lab, range, unique } from '../jobs/moves/lab.ts';
import { clientOf, SIXTH_RELEASE, unpackBuild } from './builds.ts';

const dir = mkdtempSync(join(tmpdir(), 'drain-'));
afterAll(() => rmSync(dir, { recursive: true }));
const OlderClient = clientOf(unpackBuild(SIXTH_RELEASE, dir));

const LATER = { delayMs: DAY_MS };
const PATIENT = { timeoutMs: 90_000 };
const withOlder = (run: (lab: Lab) => Promise<void>) =>
  inLab((lab) => run({ ...lab, queue: new OlderClient(lab.options).jobs('q') }));

test('delayed jobs are found, removed and run, by id and by key', () =>
  withOlder(async ({ queue, topics, sleep }) => {
    const add = async (name: string) => (await queue.add(name, { delayMs: 20_000, ...unique(name) })).msgId;
    const [paid, early, due] = [await add('paid'), await add('early'), await add('due'), await add('cancelled')];
    const ran: string[] = [];
    await queue.work((job) => void ran.push(job.text()));
    await topics.drain('a');

    expect([await queue.state(due), await queue.get(due)]).toMatchObject([{ state: 'delayed' }, { state: 'delayed' }]);
    expect(await add('due')).toBe(due);
    expect([
      await queue.remove(paid),
      await queue.remove({ dedupKey: 'cancelled' }),
      await queue.runNow(early),
    ]).toEqual([true, true, true]);
    await sleep(30_000);
    expect(ran).toEqual(['early', 'due']);
  }));

test('reminders that are cancelled during the drain are gone', () =>
  withOlder(async ({ queue, topics, sleep, setRoundTrip, delayed }) => {
    const reminders = await queue.addMany(range(300).map((i) => ({ body: 'x', ...LATER, ...unique(`k${i}`) })));
    setRoundTrip('a', 10);
    const removals = reminders.map(({ msgId }, i) =>
      sleep(3 * i).then(() => queue.remove(i % 2 === 0 ? msgId : { dedupKey: `k${i}` })),
    );
    await topics.drain('a');

    expect((await Promise.all(removals)).filter((isRemoved) => !isRemoved)).toEqual([]);
    expect(await delayed()).toEqual([0, 0, 0]);
  }));

test.each([
  ['a window', { dedupKey: 'k' }],
  ['dedupUntil', unique('k')],
])('a job that is added again with %s has an outcome, and another can wait for it', (_, key) =>
  withOlder(async ({ queue, topics }) => {
    const first = await queue.add('part', { keepResult: true, ...key });
    await topics.drain('a');
    const again = await queue.add('part', { keepResult: true, ...key });
    const last = await queue.add('last', { keepResult: true, after: [first, again] });
    await queue.work((job) => job.text());

    const outcomes = await Promise.all([first, again, last].map((job) => queue.outcome(job, PATIENT)));
    expect(outcomes).toMatchObject([{ result: 'part' }, { result: 'part' }, { result: 'last' }]);
  }),
);

test('a delayed part keeps its outcome when the removal is tried too early', () =>
  withOlder(async ({ queue, topics }) => {
    const part = await queue.add('part', { keepResult: true, delayMs: 10_000 });
    const last = await queue.add('last', { keepResult: true, after: [part] });
    await topics.drain('a');
    await expect(topics.remove('a', false)).rejects.toThrow('is not empty');
    await queue.work((job) => job.text());

    expect([await queue.outcome(part, PATIENT), await queue.outcome(last, PATIENT)]).toMatchObject([
      { result: 'part' },
      { result: 'last' },
    ]);
  }));

test('jobs with keys are stored while the drained group is down', () =>
  withOlder(async ({ queue, topics, kill }) => {
    await queue.add('old', unique('old'));
    await topics.drain('a');
    await queue.add('new');
    kill('a');

    const { msgId } = await queue.add('new', unique('k'));
    expect(await queue.add('new', unique('k'))).toMatchObject({ duplicateOf: msgId });
  }));

test('adds, a schedule and workers with a limit go on through a drain and its undo', () =>
  withOlder(async ({ queue, topics, sleep, until }) => {
    await queue.limit({ concurrency: 2 });
    const ran: string[] = [];
    const running = { now: 0, most: 0 };
    await queue.work(async (job) => {
      running.most = Math.max(running.most, ++running.now);
      await sleep(100);
      running.now--;
      ran.push(job.text());
    });

    for (const step of ['drain', 'open'] as const) {
      await queue.setSchedule('tick', { everyMs: 2_000, skipIfUnfinished: true, job: { body: 'tick' } });
      const names = range(90).map((i) => `${step} ${i}`);
      const optionsOf = (i: number) =>
        [{}, { orderingKey: `k${i}` }, { delayMs: 3_000, dedupKey: `${step} ${i}` }][i % 3];
      await Promise.all([
        topics[step]('a'),
        ...names.map((name, i) => sleep(3 * i).then(() => queue.add(name, optionsOf(i)))),
      ]);
      await queue.limit({ concurrency: 2 });

      await until(() => names.every((name) => ran.includes(name)));
      expect(ran.splice(0).filter((name) => name !== 'tick')).toHaveLength(names.length);
      await until(() => ran.includes('tick'));
      expect(await queue.schedules()).toHaveLength(1);
    }
    expect(running.most).toBe(2);
  }));

test.each([true, 'key'] as const)('with the order %s, a job still gets the delayed part that it waits for', (ordered) =>
  withOlder(async ({ queue, topics }) => {
    await queue.work((job) => job.text(), { ordered });
    const part = await queue.add('part', { keepResult: true, delayMs: 10_000, orderingKey: 'a' });
    const last = await queue.add('last', { keepResult: true, after: [part], orderingKey: 'b' });
    expect(last.queueId).not.toBe(part.queueId);
    await topics.drain('a');

    expect(await queue.outcome(last, PATIENT)).toMatchObject({ result: 'last' });
  }),
);

test('a group with the setting for order by key finishes its older jobs first', () =>
  withOlder(async ({ app, queue, topics, sleep, until }) => {
    await app.admin().setGroupSettings('q', { order: 'key' });
    const add = (body: string) => queue.add(body, { orderingKey: 'k' });
    await Promise.all(['1', '2', '3'].map(add));
    await topics.drain('a');
    await add('4');
    await sleep(60_000);
    const ran: string[] = [];
    await queue.work((job) => sleep(100).then(() => void ran.push(job.text())), { ordered: 'key' });

    await until(() => ran.length === 4);
    expect(ran).toEqual(['1', '2', '3', '4']);
  }));

test.each([800, 2_100])(
  'a group with that setting goes on when the older jobs of %i keys wait for delayed parts',
  (count) =>
    withOlder(async ({ app, queue, topics, until }) => {
      await app.admin().setGroupSettings('q', { order: 'key' });
      const ran = new Set<string>();
      await queue.work((job) => void ran.add(job.text()), { ordered: 'key', concurrency: 64 });
      const parts = await queue.addMany(
        range(count).map((i) => ({ body: 'part', keepResult: true, ...LATER, orderingKey: `p${i}` })),
      );
      await queue.addMany(parts.map((part, i) => ({ body: 'last', after: [part], orderingKey: `l${i}` })));
      await topics.drain('a');
      await queue.addMany(range(300).map((i) => ({ body: `new ${i}`, orderingKey: `n${i}` })));

      await until(() => ran.size === 300);
    }),
);

test('a group with that setting goes on while the drained group is down', () =>
  withOlder(async ({ app, queue, topics, kill }) => {
    await app.admin().setGroupSettings('q', { order: 'key' });
    await queue.add('old', { orderingKey: 'k' });
    await topics.drain('a');
    const job = await queue.add('new', { orderingKey: 'k', keepResult: true });
    kill('a');
    await queue.work((job) => job.text(), { ordered: 'key' });

    expect(await queue.outcome(job, PATIENT)).toMatchObject({ result: 'new' });
  }));
