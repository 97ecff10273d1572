import { expect, test } from 'vitest';
import { defineJobs, NonRetryableError } from '../../../src/index.ts';
import { type Cluster, simulate as simulateWith } from './cluster.ts';

const simulate = (application: (cluster: Cluster) => Promise<void>) =>
  simulateWith(1, ['a'], application, { autoCreateTopics: true });
const QUIET = { onError: () => {} };

test('a queue from defineJobs() is the queue of that name', () =>
  simulate(async ({ client }) => {
    const sums = client().jobs(defineJobs<{ twice: { data: { n: number }; result: number } }>('sums'), {
      keepResult: true,
    });
    await sums.work({ twice: ({ data }) => 2 * data.n });
    const added = await sums.add({ n: 4 }, { tag: 'twice' });
    expect([added.topic, (await sums.outcome(added)).result]).toEqual(['sums', 8]);
  }));

test("a tag has its own attempts, delays and time limit, and the others keep the worker's", () =>
  simulate(async ({ client, nowMs }) => {
    const jobs = client().jobs('T', { keepResult: true });
    const starts: Record<string, number[]> = { few: [], many: [], hangs: [], plain: [] };
    const handler = ({ tag = '' }: { tag: string | undefined }): Promise<void> => {
      starts[tag]?.push(nowMs());
      return tag === 'hangs' ? new Promise(() => {}) : Promise.reject(new Error('no'));
    };
    await jobs.work(
      {
        few: { handler, maxAttempts: 2, retryBackoffBaseMs: 8_000 },
        many: { handler, maxAttempts: 5 },
        hangs: { handler, consumeTimeoutMs: 3_000 },
        plain: handler,
      },
      { maxAttempts: 3, retryBackoffBaseMs: 1_000, retryBackoffCapMs: 1_000, retryJitter: false, ...QUIET },
    );
    await jobs.addMany(Object.keys(starts).map((tag) => ({ body: 'x', tag })));
    await jobs.idle();
    const gaps = Object.values(starts).map((times) =>
      times.slice(1).map((ms, at) => Math.round((ms - (times[at] as number)) / 1_000)),
    );
    expect(gaps).toEqual([[8], [1, 1, 1, 1], [4, 4], [1, 1]]);
    expect((await jobs.counts()).deadLetter).toBe(4);
  }));

test('the options of a tag are checked', () =>
  simulate(async ({ client }) => {
    const work = (options: object) =>
      client()
        .jobs('T')
        .work({ code: options as never });
    await expect(work({ handler() {}, attempts: 2 })).rejects.toThrow(
      'handlers.code.attempts: options of a tag have no such field; use maxAttempts',
    );
    await expect(work({ maxAttempts: 2 })).rejects.toThrow('handlers.code.handler must be a function');
  }));

test("a schedule's job needs no body, and goes to the handler with its name unless it has a tag", () =>
  simulate(async ({ client, sleep }) => {
    const jobs = client().jobs('T');
    const seen = new Set<string>();
    await jobs.setSchedule('stock', { everyMs: 1_000 });
    await jobs.setSchedule('sales', { everyMs: 1_000, job: { tag: 'report' } });
    const handler = (name: string) => (job: { text(): string; schedule: { name: string } | undefined }) =>
      seen.add(`${name} ${job.schedule?.name} ${job.text()}`);
    await jobs.work({ stock: handler('stock'), sales: handler('sales'), report: handler('report') });
    await sleep(3_000);
    expect([...seen].sort((a, b) => a.localeCompare(b))).toEqual(['report sales {}', 'stock stock {}']);
  }));

test('occurrences are skipped while the last one waits, runs or waits for a retry, also across a restart', () =>
  simulate(async ({ client, sleep, kill, start, nowMs }) => {
    const jobs = client().jobs('T');
    expect(await jobs.setSchedule('sync', { everyMs: 2_000, skipIfUnfinished: true, missed: 'all' })).toMatchObject({
      skipIfUnfinishedIn: 'T',
    });
    await sleep(20_000);
    kill('a');
    await sleep(10_000);
    start('a');
    await sleep(10_000);
    expect((await jobs.counts()).waiting).toBe(1);
    const events: string[] = [];
    const endsMs: number[] = [];
    await jobs.work(
      async (_, { attempt }) => {
        events.push(`begin ${attempt}`);
        await sleep(events.length < 6 ? 5_000 : 0);
        events.push('end');
        endsMs.push(nowMs());
        if (events.length === 2) throw new Error('again');
        if (events.length === 6) throw new NonRetryableError('given up');
      },
      { retryBackoffBaseMs: 5_000, retryJitter: false, ...QUIET },
    );
    await sleep(40_000);
    expect(events.slice(0, 8)).toEqual(['begin 1', 'end', 'begin 2', 'end', 'begin 1', 'end', 'begin 1', 'end']);
    // Quick jobs skip nothing.
    expect(Math.round(((endsMs.at(-1) as number) - (endsMs.at(-6) as number)) / 1_000)).toBe(10);
  }));

test("a filter is refused in the queue's own group, and a further group may have one", () =>
  simulate(async ({ client }) => {
    const app = client();
    const own = app.jobs('notes');
    await own.create();
    await own.addMany(['mail', 'text'].map((tag) => ({ body: 'x', tag })));
    for (const options of [{ filter: 'mail' }, { filter: () => false }, { sql: "TAGS = 'mail'" }])
      await expect(own.work(() => {}, options)).rejects.toThrow('a handler for each tag');

    const script = { group: 'notes', subscriptions: [{ topic: 'notes', filter: 'mail' }] };
    expect(() => app.popConsumer(script)).toThrow('a handler for each tag');
    const onlyGroup = app.jobs('letters', { group: 'senders' });
    await expect(onlyGroup.work(() => {}, { filter: 'mail' })).rejects.toThrow('a handler for each tag');

    const ran: unknown[] = [];
    const audit = app.jobs('notes', { group: 'audit', consumeFromWhere: 'first' });
    await audit.work(({ tag }) => void ran.push(tag), { filter: 'mail' });
    await audit.idle();
    expect([ran, (await own.counts()).waiting]).toEqual([['mail'], 2]);
    await own.work(() => {}, { filter: '*' });
  }));
