import { afterEach, expect, test, vi } from 'vitest';
import { LeaderNotes } from '../../../../src/routing/leader-notes.ts';
import { seedsOr } from '../../../tools/seeds/chosen.ts';
import { GROUPS, type Handle, inLab, type Lab, range } from './lab.ts';

afterEach(() => void vi.restoreAllMocks());

/** A job runs for `ms`, and fails its first `failures` attempts. */
async function open(lab: Lab, limit: object, homes = ['a']) {
  await lab.app.admin().createTopic('calls', { queues: 2 }, homes);
  const jobs = lab.app.jobs('calls');
  await jobs.register();
  await jobs.limit(limit);
  await lab.app.admin().setGroupSettings('calls', { retryDelaysMs: [7_000] });
  const seen = { running: 0, most: 0, startsMs: [] as number[], finished: new Map<string, string>() };
  const handler: Handle = async ({ data, msgId, brokerName }, { reconsumeTimes }) => {
    const { ms, failures } = data as { ms: number; failures: number };
    seen.most = Math.max(seen.most, ++seen.running);
    seen.startsMs.push(lab.nowMs());
    await lab.sleep(ms);
    seen.running--;
    if (reconsumeTimes < failures) throw new Error('not yet');
    seen.finished.set(msgId, brokerName);
  };
  for (const _ of range(2))
    await lab
      .client()
      .jobs('calls')
      .work(handler, { concurrency: 8, onError: () => {} });
  const add = (count: number, ms = 100, failures = 0) =>
    jobs.addMany(range(count).map(() => ({ body: { ms, failures }, orderingKey: 'k' })));
  const shortestGapMs = () => Math.min(...seen.startsMs.slice(1).map((atMs, i) => atMs - (seen.startsMs[i] as number)));
  return {
    jobs,
    seen,
    add,
    shortestGapMs,
    finish: (count: number, withinMs?: number) => lab.until(() => seen.finished.size === count, withinMs),
  };
}

test.each([{ concurrency: 1 }, { perKey: { concurrency: 1 } }])(
  'a moved queue with %j runs one job at a time, the old ones first',
  (limit) =>
    inLab(1, async (lab) => {
      const { seen, add, finish } = await open(lab, limit);
      await add(30);
      await lab.move('calls', 'b');
      await add(30);
      await lab.sleep(1_000);
      const cause = await lab.explain('calls', ['a', 'b']);
      expect(cause).toContain('in broker group b wait while a uses the limit');
      expect(cause?.includes('even urgent jobs wait')).toBe('perKey' in limit);
      await finish(60, 9_000);
      expect([seen.most, [...seen.finished.values()].join('')]).toEqual([1, 'a'.repeat(30) + 'b'.repeat(30)]);
    }),
);

const grow = (lab: Lab) => lab.topics.update('calls', { queues: 5 });

test.each([
  ['', () => {}],
  [', also behind a move that is not finished', (lab: Lab) => lab.move('calls', 'b')],
])('a key keeps its concurrency when queues are added%s', (_, move) =>
  inLab(6, async (lab) => {
    const { seen, add, finish } = await open(lab, { perKey: { concurrency: 1 } });
    await add(1, 100, 2);
    await move(lab);
    await add(20);
    await lab.topics.update('calls', { queues: 5 }, [(await add(1))[0]?.brokerName ?? '']);
    await add(20);
    await finish(42);
    expect(seen.most).toBe(1);
  }),
);

test.each([
  ['queues are added', grow],
  ['its queue moves', (lab: Lab) => lab.move('calls', 'b')],
])('a key keeps its rate when %s', (_, change) =>
  inLab(7, async (lab) => {
    const { add, finish, shortestGapMs } = await open(lab, { perKey: { messages: 1, perMs: 3_000 } });
    await add(3, 1);
    await change(lab);
    await add(3, 1);
    await finish(6, 20_000);
    expect(shortestGapMs()).toBeGreaterThan(2_900);
  }),
);

test('a key keeps its rate and goes on at a seal, while another is unfinished', () =>
  inLab(9, async (lab) => {
    const jobs = lab.app.jobs('calls');
    await lab.app.admin().createTopic('calls', { queues: 2 }, ['a']);
    await jobs.limit({ perKey: { messages: 1, perMs: 3_000 } });
    const startsMs = range(8).map((): number[] => []);
    const add = () => jobs.addMany(range(24).map((i) => ({ body: String(i % 8), orderingKey: `k${i % 8}` })));
    const handler: Handle = async (job) =>
      job.text() === 'slow' ? lab.sleep(600_000) : void startsMs[Number(job.text())]?.push(lab.nowMs());
    await jobs.work(handler, { concurrency: 16 });
    await jobs.add('slow', { orderingKey: 'slow' });
    await add();
    await grow(lab);
    await add();
    await lab.until(() => startsMs.flat().length === 48, 25_000);
    expect(
      Math.min(...startsMs.flatMap((own) => own.slice(1).map((atMs, i) => atMs - (own[i] as number)))),
    ).toBeGreaterThan(2_900);
  }));

test('a timer and a retry in the old broker group get the rate when they are due', () =>
  inLab(8, async (lab) => {
    const { jobs, finish } = await open(lab, { messages: 10, perMs: 1_000 });
    await jobs.add({ ms: 1_000, failures: 1 }, { delayMs: 2_000 });
    await lab.move('calls', 'b');
    await finish(1, 13_000);
  }));

test('a retry in the old broker group neither stops the queue nor exceeds its limit', () =>
  inLab(2, async (lab) => {
    const { seen, add, finish } = await open(lab, { concurrency: 1 });
    await add(1, 100, 2);
    await lab.move('calls', 'b');
    await add(200);
    await finish(201, 30_000);
    expect(seen.most).toBe(1);
    expect([...seen.finished.values()].join('')).toMatch(/^b{50,}ab{20,}$/);
  }));

test('a long job in the old broker group takes one place of the limit, not all', () =>
  inLab(3, async (lab) => {
    const { seen, add, finish } = await open(lab, { concurrency: 3 });
    await add(1, 600_000);
    await lab.move('calls', 'b');
    await add(40);
    await finish(40, 10_000);
    expect(seen.most).toBe(3);
  }));

test('a moved queue has its whole rate, also when the limit is set again and the old broker group is down', () =>
  inLab(4, async (lab) => {
    const { jobs, add, finish, shortestGapMs } = await open(lab, { messages: 2, perMs: 1_000 });
    await add(10, 1);
    await lab.move('calls', 'b');
    await add(10, 1);
    await finish(20, 12_000);
    await jobs.limit({ messages: 2, perMs: 1_000 });
    lab.kill('a');
    await add(20, 1);
    await finish(40, 12_000);
    expect(shortestGapMs()).toBeGreaterThan(450);
  }));

test('a drained broker group without jobs gives up its share of a spread queue, and an undo returns it', () =>
  inLab(5, async (lab) => {
    const { seen, add, finish } = await open(lab, { concurrency: 6 }, GROUPS);
    await lab.topics.drain('a');
    await add(30);
    await finish(30);
    expect(seen.most).toBe(3);
    await lab.topics.open('a');
    seen.most = 0;
    await add(30);
    await finish(60);
    expect(seen.most).toBe(2);
  }));

test.each([
  ['a drain', { concurrency: 2 }, 'a'],
  ['a drain', { messages: 2, perMs: 1_000 }, 'a'],
  ['a drain', { perKey: { concurrency: 1 } }, 'a'],
  ['its undo', { concurrency: 2 }, 'b'],
])('after %s, a queue with %j waits while its former broker group is down with the limit', (_, limit, down) =>
  inLab(10, async (lab) => {
    await lab.topics.drain('c');
    const { seen, add } = await open(lab, limit);
    if (down === 'b') await lab.topics.drain('a');
    await add(10, 600_000);
    await (down === 'b' ? lab.topics.open('a') : lab.topics.drain('a'));
    lab.kill(down);
    await add(5);
    await lab.sleep(30_000);
    expect(seen.finished.size).toBe(0);
  }),
);

test('a drained broker group keeps the limit through a long backlog, and borrows it again after a failure', () =>
  inLab(12, async (lab) => {
    const { seen, add, finish } = await open(lab, { concurrency: 1 });
    await add(60, 1_000);
    await lab.topics.drain('a');
    await add(60, 1_000);
    await finish(30);
    expect(new Set(seen.finished.values())).toEqual(new Set(['a']));

    await lab.restart('a', 20_000);
    expect(seen.finished.size).toBeLessThan(35);
    await finish(120, 200_000);
    expect(seen.most).toBe(1);
  }));

test('after a move, the limit stays with a broker group that is down', () =>
  inLab(13, async (lab) => {
    const { seen, add } = await open(lab, { concurrency: 1 });
    await add(2, 600_000);
    await lab.move('calls', 'b');
    lab.kill('a');
    await add(1);
    await lab.sleep(30_000);
    expect(seen.most).toBe(1);
  }));

test('a drain leaves the limit of a spread queue with a group that is down', () =>
  inLab(14, async (lab) => {
    await lab.topics.drain('c');
    const { seen, add } = await open(lab, { concurrency: 2 });
    await lab.topics.drain('a');
    await lab.topics.open('a');
    await lab.topics.update('calls', { queues: 2 }, ['b']);
    await lab.sleep(3_000);
    const queue = { topic: 'calls', brokerName: 'b', queueId: 0 };
    const producer = lab.app.producer({ messageQueueSelector: () => queue });
    for (const _ of range(6))
      await producer.send({ topic: 'calls', body: { ms: 600_000, failures: 0 }, delayMs: 5_000 });
    await lab.topics.drain('b');
    await lab.until(() => seen.running === 2);

    lab.kill('b');
    await add(5, 600_000);
    await lab.sleep(30_000);
    expect(seen.most).toBe(2);
  }));

test.each(seedsOr([1, 2, 3, 4]))(
  'a limit holds through moves, restarts, and lost, late and repeated notes, seed %i',
  (seed) =>
    inLab(seed, async (lab) => {
      const { random } = lab.options.io;
      const { listen } = LeaderNotes.prototype;
      const heard = new Map<string, unknown[]>();
      vi.spyOn(LeaderNotes.prototype, 'listen').mockImplementation(function (this: LeaderNotes, kind, listener) {
        const earlier = heard.get(kind + starting) ?? [];
        heard.set(kind + starting, earlier);
        listen.call(this, kind, (note) => {
          earlier.push(note);
          if (random.unit() < 0.7) listener(note);
          listener(lab.any(earlier.slice(-20)) as typeof note);
        });
      });
      let starting = '';
      const restart = async (brokerName: string) => {
        starting = brokerName;
        await lab.restart(brokerName);
        await lab.sleep(3_000);
      };
      for (const brokerName of GROUPS) await restart(brokerName);

      const concurrency = 1 + (seed % 3);
      const { seen, add, finish } = await open(lab, { concurrency });
      for (const to of ['b', 'c', 'a', 'b']) {
        await Promise.all([add(12, 400), add(3, 700, 2)]);
        await lab.move('calls', to);
        await add(5);
        await lab.sleep(random.u32() % 2_000);
        await restart(lab.any(GROUPS));
      }
      await finish(80, 600_000);
      expect(seen.most).toBe(concurrency);
    }),
);
