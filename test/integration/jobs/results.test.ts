import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import type { ClientCore } from '../../../src/client/client-core.ts';
import { withNoteProperties } from '../../../src/client/results/result-options.ts';
import { defineTopic, type LedgerError, NonRetryableError, type PoppedMessage } from '../../../src/index.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { SocketlessHttp } from '../../tools/support/http-jobs.ts';
import { type Cluster, simulate as simulateWith } from './cluster.ts';

const simulate = (brokerNames: string[], application: (cluster: Cluster) => Promise<void>) =>
  simulateWith(1, brokerNames, application, { autoCreateTopics: true });

const KEEP = { keepResult: true };
const QUIET = { onError: () => {} };
const codeOf = (promise: Promise<unknown>) => promise.then(String, (error: LedgerError) => error.code);
const range = (count: number) => Array.from({ length: count }, (_, i) => i);

async function isMarkedIn(core: ClientCore, brokerName: string): Promise<boolean> {
  const { body } = await core.askLeader(brokerName, Op.moveStatus, { topic: 'T' });
  return body.workers.some(({ isMarked }) => isMarked);
}

describe('outcome()', () => {
  test('resolves as soon as the handler has returned, and later in another client by the id', () =>
    simulate(['a', 'b'], async ({ client, sleep, nowMs, warnings }) => {
      const jobs = client().jobs<{ n: number }>('T');
      let endedMs = 0;
      await jobs.work(async ({ data }) => {
        await sleep(3_100);
        endedMs = nowMs();
        return { twice: 2 * data.n };
      });
      const added = await jobs.add({ n: 4 }, KEEP);
      const finished = { msgId: added.msgId, state: 'finished', result: { twice: 8 } };
      expect(await jobs.outcome(added)).toEqual(finished);
      expect(nowMs() - endedMs).toBeLessThan(200);
      expect(await client().jobs('T').outcome(added.msgId.toLowerCase())).toEqual(finished);
      expect(await jobs.state(added.msgId)).toEqual({ group: 'T', state: 'finished', result: { twice: 8 } });
      expect(warnings).toEqual([]);
    }));

  test('tells every kind of end', () =>
    simulate(['a'], async ({ client, sleep }) => {
      const app = client();
      const jobs = app.jobs('T', KEEP);
      const passed = await jobs.add('passed');
      await app.admin().skipAccumulatedMessages('T', 'T');
      const [removed, cancelled, expired] = [
        await jobs.add('x'),
        await jobs.add('x', { delayMs: 1_000 }),
        await jobs.add('x', { ttlMs: 5 }),
      ];
      const [dead, empty] = [await jobs.add('dead'), await jobs.add('empty')];
      await Promise.all([removed, cancelled].map(({ msgId }) => jobs.remove(msgId)));
      await sleep(5_000);
      await jobs.work(
        (job) => (job.text() === 'dead' ? Promise.reject(new NonRetryableError('no such user')) : undefined),
        QUIET,
      );
      await jobs.idle();
      const outcomes = await Promise.all(
        [passed, removed, cancelled, expired, dead, empty, 'A'.repeat(16) + '0'.repeat(16)].map((job) =>
          jobs.outcome(job),
        ),
      );
      expect(outcomes.map(({ state }) => state)).toEqual([
        'skipped',
        'skipped',
        'skipped',
        'skipped',
        'deadLetter',
        'finished',
        'unknown',
      ]);
      expect(outcomes[4]?.reason).toContain('no such user');
      await app.admin().deleteTopic('T');
      expect((await jobs.outcome(empty)).state).toBe('unknown');
    }));

  test('agrees with state(), which is not `finished` for a job that was passed without a run', () =>
    simulate(['a'], async ({ client, sleep }) => {
      const app = client();
      const jobs = app.jobs('T', { ...KEEP, group: 'audit', consumeFromWhere: 'first' });
      const skipped = await jobs.add('x');
      await app.admin().skipAccumulatedMessages('audit', 'T');
      const expired = await jobs.add('x', { ttlMs: 5, keepResult: 'state' });
      const filtered = await jobs.add('x', { tag: 'other' });
      const plain = await jobs.add('x', { ttlMs: 5, keepResult: false });
      const inTime = await jobs.add('x', { tag: 'mine', ttlMs: 5_000, keepResult: 'state' });
      await sleep(100);
      await jobs.work(() => {}, { filter: 'mine' });
      await sleep(10_000);

      const all = [skipped, expired, filtered, plain, inTime];
      const states = await Promise.all(all.map(async (job) => (await jobs.state(job))?.state));
      expect(states).toEqual(['unknown', 'expired', 'unknown', 'expired', 'finished']);
      expect(await jobs.get(expired)).toMatchObject({ state: 'expired' });
      expect((await new SocketlessHttp(app).call(`GET T/jobs/${expired.msgId}?group=audit`)).json).toMatchObject({
        state: 'expired',
      });
    }));

  test('is not needed for `finished` in groups that store no results', () =>
    simulate(['a'], async ({ client, sleep }) => {
      const app = client();
      const added = await app.jobs('T', KEEP).add('x');
      await app.jobs('T', { group: 'copies', consumeFromWhere: 'first' }).work(() => {});
      await app.consumer({ group: 'T', topic: 'T', handler: () => {} }).start();
      await sleep(10_000);

      expect((await app.admin().jobStates('T', added))?.groups.map(({ state }) => state)).toEqual([
        'finished',
        'finished',
      ]);
    }));

  test('refuses a job without keepResult, and ends at its timeout or signal without affecting the job', () =>
    simulate(['a'], async ({ client, sleep }) => {
      const jobs = client().jobs('T', KEEP);
      const [plain, kept] = [await jobs.add('x', { keepResult: false }), await jobs.add('x')];
      for (const job of [plain, plain.msgId])
        await expect(jobs.outcome(job)).rejects.toThrow('was added without keepResult');
      await expect(jobs.add('x', { after: [plain] })).rejects.toThrow('was added without keepResult');
      expect(await codeOf(jobs.outcome(kept, { timeoutMs: 700 }))).toBe('DEADLINE_EXCEEDED');
      const controller = new AbortController();
      void sleep(100).then(() => controller.abort(new Error('the user has left')));
      await expect(jobs.outcome(kept, { signal: controller.signal })).rejects.toThrow('the user has left');
      await jobs.work(() => 1);
      expect((await jobs.outcome(kept)).result).toBe(1);
    }));

  test('waits through an outage of its broker group, which is no unknown outcome', () =>
    simulate(['a', 'b'], async ({ client, sleep, kill, start }) => {
      const jobs = client().jobs('T', KEEP);
      const added = await jobs.add('x');
      kill(added.brokerName);
      const outcomes = Promise.all([added, added.msgId].map((job) => jobs.outcome(job, { timeoutMs: 600_000 })));
      await sleep(120_000);
      start(added.brokerName);
      await jobs.work(() => 'done', QUIET);
      expect((await outcomes).map(({ result }) => result)).toEqual(['done', 'done']);
    }));

  test('an attempt that has lost its reservation stores neither result nor progress', () =>
    simulate(['a'], async ({ client, sleep }) => {
      const app = client();
      const jobs = app.jobs('T', KEEP);
      const added = await jobs.add('x');
      const errors: unknown[] = [];
      const worker = app.popConsumer({
        group: 'T',
        topic: 'T',
        invisibleMs: 1_000,
        onError: (error) => errors.push(error),
      });
      const [late] = await worker.pop(1);
      await sleep(1_500);
      const [current] = await worker.pop(1);
      await current?.setProgress('current');
      expect(await codeOf(late?.setProgress('late') as Promise<void>)).toBe('RECEIPT_EXPIRED');
      expect(
        await Promise.all([
          codeOf(late?.ack('late') as Promise<void>),
          codeOf(current?.ack('current') as Promise<void>),
        ]),
      ).toEqual(['RECEIPT_EXPIRED', 'undefined']);
      expect(await jobs.state(added.msgId)).toMatchObject({ progress: 'current', result: 'current' });
      expect(errors).toMatchObject([{ code: 'RECEIPT_EXPIRED' }]);
    }));

  test.each([
    ['is too large', 'x'.repeat(70_000), 'can have 65536 bytes'],
    ['is no JSON', new Map([[1, 2]]), 'can be stored as JSON'],
  ])('a result that %s makes a dead letter after one attempt', (_, value, reason) =>
    simulate(['a'], async ({ client }) => {
      const jobs = client().jobs('T', KEEP);
      let attempts = 0;
      await jobs.work(() => ++attempts && value, QUIET);
      expect(await jobs.outcome(await jobs.add('x'))).toMatchObject({
        state: 'deadLetter',
        reason: expect.stringContaining(reason),
      });
      expect(attempts).toBe(1);
    }),
  );

  test('a batch gives each job its result, and one that has expired in it is skipped', () =>
    simulate(['a'], async ({ client }) => {
      const jobs = client().jobs('T', KEEP);
      await jobs.work({
        batchWaitMs: 2_000,
        batchHandler: (all) => Promise.all(all.map((job) => job.ack(job.text().repeat(60_000)))),
      });
      const added = await jobs.addMany([{ body: 'a' }, { body: 'b', ttlMs: 1_000 }, { body: 'c' }, { body: 'd' }]);
      const outcomes = await Promise.all(added.map((job) => jobs.outcome(job)));
      expect(outcomes.map(({ state, result }) => (result as string | undefined)?.[0] ?? state)).toEqual([
        'a',
        'skipped',
        'c',
        'd',
      ]);
    }));

  test('the reply schema of a typed topic checks and converts results', () =>
    simulate(['a'], async ({ client }) => {
      const jobs = client().jobs(defineTopic('T', z.string(), { reply: z.object({ at: z.coerce.date() }) }), KEEP);
      await jobs.work(({ data }) => ({ at: data }), QUIET);
      expect((await jobs.outcome(await jobs.add('2026-01-02'))).result?.at).toEqual(new Date('2026-01-02'));
      expect((await jobs.outcome(await jobs.add('soon'))).state).toBe('deadLetter');
    }));

  test("a handle's keepResult also holds for its schedules, unless their job says otherwise", () =>
    simulate(['a'], async ({ client, sleep }) => {
      const app = client();
      const jobs = app.jobs('T', KEEP);
      await jobs.setSchedule('kept', { everyMs: 1_000 });
      await jobs.setSchedule('plain', { everyMs: 1_000, job: { keepResult: false } });
      const ids = new Map<string | undefined, string>();
      const worker = await jobs.work(({ schedule, msgId }) => ids.set(schedule?.name, msgId).size > 0);
      await sleep(1_500);
      expect(await jobs.outcome(ids.get('kept') as string)).toMatchObject({ state: 'finished', result: true });
      expect(await codeOf(jobs.outcome(ids.get('plain') as string))).toBe('BAD_REQUEST');
      await worker.close();
      expect(await isMarkedIn(app.core as ClientCore, 'a')).toBe(true);
    }));

  test('another group of the topic stores no result, and does not wait', () =>
    simulate(['a'], async ({ client }) => {
      const app = client();
      const jobs = app.jobs('T', KEEP);
      const first = await jobs.add('first', { delayMs: 9e6 });
      const second = await jobs.add('second', { after: [first] });
      const copies = app.jobs('T', { group: 'copies', consumeFromWhere: 'first' });
      await copies.work(() => 1);
      await copies.idle();
      expect(await copies.state(second.msgId)).toEqual({ group: 'copies', state: 'finished' });
      expect(await codeOf(copies.outcome(second.msgId))).toBe('BAD_REQUEST');
    }));
});

test('a job in an open transaction has not ended, and one that was rolled back is skipped', () =>
  simulate(['a'], async ({ client, sleep }) => {
    const app = client();
    const jobs = app.jobs('T', KEEP);
    await jobs.work(() => 'done');
    const producer = app.transactionProducer({ group: 'p', checkLocalTransaction: () => 'UNKNOW' });
    const begin = () => producer.begin(withNoteProperties({ topic: 'T', body: 'x' }, 'T', 'T', true, 0));
    const [kept, undone] = [await begin(), await begin()];
    const outcomes = Promise.all([kept, undone].map(({ msgId }) => jobs.outcome(msgId)));
    await sleep(5_000);
    await Promise.all([kept.commit(), undone.rollback()]);
    expect((await outcomes).map(({ state }) => state)).toEqual(['finished', 'skipped']);
  }));

describe('progress', () => {
  test('lasts through a retry, a shutdown, a restart of the broker and the retry of a dead letter', () =>
    simulate(['a'], async ({ client, sleep, kill, start }) => {
      const jobs = client().jobs('T');
      const { msgId } = await jobs.add('x');
      const seen: unknown[] = [];
      const work = () =>
        jobs.work(
          async (job, { closing }) => {
            const step = ((await job.lastProgress<number>()) ?? 0) + 1;
            seen.push(step);
            for (const value of ['replaced', 'replaced, too', step]) void job.setProgress(value);
            if (step === 2) await new Promise((_, reject) => closing.addEventListener('abort', reject));
            if (step < 4) throw step === 1 ? new Error('again') : new NonRetryableError('given up');
          },
          { retryBackoffBaseMs: 1, ...QUIET },
        );
      const first = await work();
      await sleep(1_000);
      await first.close();
      kill('a');
      start('a');
      await work();
      await jobs.idle();
      expect(await jobs.state(msgId)).toMatchObject({ state: 'deadLetter', progress: 3 });
      await jobs.retry(msgId);
      await jobs.idle();
      expect(seen).toEqual([1, 2, 3, 4]);
      expect(await jobs.state(msgId)).toEqual({ group: 'T', state: 'finished', progress: 4 });
    }));

  test('ends a loop whose job was removed, and harms no handler that does not await it', () =>
    simulate(['a'], async ({ client, sleep }) => {
      const jobs = client().jobs('T');
      const ends: string[] = [];
      const errors: string[] = [];
      const loop = async (job: PoppedMessage): Promise<void> => {
        for (let step = 0; step < 500; step++) {
          const stored = job.setProgress(step);
          if (job.text() === 'awaits') await stored;
          await sleep(10);
        }
      };
      await jobs.work(async (job) => void ends.push(await codeOf(loop(job))), {
        onError: (error) => void errors.push(String(error)),
      });
      const added = await jobs.addMany([{ body: 'awaits' }, { body: 'ignores' }]);
      await sleep(500);
      for (const { msgId } of added) await jobs.remove(msgId, { force: true });
      await sleep(1_000);
      expect(ends).toEqual(['RECEIPT_EXPIRED']);
      await sleep(5_000);
      expect(ends).toEqual(['RECEIPT_EXPIRED', 'undefined']);
      expect(errors).toEqual([]);
    }));

  test('a loop that awaits each value is not slowed to five steps a second', () =>
    simulate(['a'], async ({ client, sleep, nowMs }) => {
      const jobs = client().jobs('T', KEEP);
      await jobs.work(async (job) => {
        expect(() => job.setProgress('x'.repeat(5_000))).toThrow('can have 4096 bytes');
        const beganMs = nowMs();
        for (const row of range(1_000)) await job.setProgress(row).then(() => sleep(1));
        return nowMs() - beganMs;
      });
      const added = await jobs.add('x');
      expect((await jobs.outcome(added)).result).toBeLessThan(5_000);
      expect((await jobs.state(added.msgId))?.progress).toBe(999);
    }));
});

describe('after', () => {
  test('waits for jobs of several queues and broker groups, without an attempt, and gets their outcomes in order', () =>
    simulate(['a', 'b'], async ({ client, sleep, warnings }) => {
      const app = client();
      await app.admin().createTopic('parts', { queues: 2 });
      const [parts, slow, albums] = [app.jobs('parts', KEEP), app.jobs('slow', KEEP), app.jobs('albums', KEEP)];
      const added = await parts.addMany(range(300).map((n) => ({ body: String(n), dedupKey: `k${n}` })));
      const last = await slow.add('300');
      const album = await albums.add('x', { after: [...added, last] });
      await albums.work(
        async (job, { attempt }) => ({ attempt, all: (await job.earlier()).map(({ result }) => result) }),
        {
          maxAttempts: 1,
        },
      );
      await parts.work((job) => Number(job.text()));
      await sleep(20_000);
      const waitsFor = { jobs: 301, ended: 300, next: { topic: 'slow', group: 'slow', msgId: last.msgId } };
      expect(await albums.state(album.msgId)).toMatchObject({ state: 'waiting', waitsFor });
      await slow.work((job) => Number(job.text()));
      expect((await albums.outcome(album)).result).toEqual({ attempt: 1, all: range(301) });
      expect(new Set(added.map(({ brokerName }) => brokerName)).size).toBe(2);
      expect((await albums.outcome(await albums.add('x', { after: [] }))).result).toEqual({ attempt: 1, all: [] });
      expect(warnings).toEqual([]);
    }));

  test('a failure passes along a chain, which waits again when it is retried', () =>
    simulate(['a'], async ({ client, sleep }) => {
      const jobs = client().jobs('T', KEEP);
      const [ran, mended] = [[] as string[], { is: false }];
      const [fine, broken] = await jobs.addMany([{ body: 'fine' }, { body: 'broken' }]);
      const second = await jobs.add('second', { after: [fine, broken].flatMap((job) => job ?? []) });
      const third = await jobs.add('third', { after: [second] });
      await jobs.work(async (job) => {
        if (job.text() === 'broken' && !mended.is) throw new NonRetryableError('disk on fire');
        if (job.text() === 'broken') await sleep(5_000);
        ran.push(job.text());
      }, QUIET);
      expect((await jobs.outcome(third)).state).toBe('deadLetter');
      const reason = `1 of the 2 jobs before it did not finish. The first, ${broken?.msgId} of T, is a dead letter: NonRetryableError: disk on fire`;
      expect((await jobs.outcome(second)).reason).toContain(reason);
      mended.is = true;
      expect(await jobs.retryAll()).toEqual({ retried: 3, refused: [] });
      expect((await jobs.outcome(third)).state).toBe('finished');
      expect(ran).toEqual(['fine', 'broken', 'second', 'third']);
    }));

  test('a dead letter that is retried while its job still waits for others is waited for again', () =>
    simulate(['a'], async ({ client, sleep }) => {
      const jobs = client().jobs('T', KEEP);
      const ran: string[] = [];
      const parts = [await jobs.add('flaky'), await jobs.add('late', { delayMs: 10_000 })];
      const last = await jobs.add('last', { after: parts, afterFailures: 'run' });
      await jobs.work(async (job) => {
        if (job.text() === 'flaky' && job.property('DLQ_ORIGIN_TOPIC') === undefined) throw new NonRetryableError('no');
        if (job.text() === 'flaky') await sleep(20_000);
        ran.push(job.text());
      }, QUIET);
      await sleep(5_000);
      await jobs.retry(parts[0]?.msgId as string);
      await jobs.outcome(last, { timeoutMs: 60_000 });
      expect(ran).toEqual(['late', 'flaky', 'last']);
    }));

  test("a removed part is no finished one, and afterFailures: 'run' shows it to the handler", () =>
    simulate(['a'], async ({ client }) => {
      const jobs = client().jobs('T', KEEP);
      const after = [await jobs.add('x'), await jobs.add('x')];
      await jobs.remove(after[0]?.msgId as string);
      const [strict, lenient] = [await jobs.add('x', { after }), await jobs.add('x', { after, afterFailures: 'run' })];
      await jobs.work(async (job) => (await job.earlier()).map(({ state }) => state), QUIET);
      expect((await jobs.outcome(strict)).reason).toContain('was skipped');
      expect((await jobs.outcome(lenient)).result).toEqual(['skipped', 'finished']);
    }));

  test('keeps waiting while the broker group of a part is down', () =>
    simulate(['a', 'b'], async ({ client, sleep, kill, start }) => {
      const app = client();
      await app.admin().createTopic('parts', {}, ['a']);
      await app.admin().createTopic('albums', {}, ['b']);
      const part = await app.jobs('parts', KEEP).add('x');
      kill('a');
      const albums = app.jobs('albums', KEEP);
      const album = await albums.add('x', { after: [part], afterFailures: 'run' });
      await client()
        .jobs('albums')
        .work(async (job) => (await job.earlier())[0]?.result, { maxAttempts: 1, ...QUIET });
      await sleep(300_000);
      start('a');
      await app.jobs('parts').work(() => 'done', QUIET);
      expect((await albums.outcome(album, { timeoutMs: 120_000 })).result).toBe('done');
    }));

  test("a look is no part of the handler's time limit, which begins behind it", () =>
    simulate(['a', 'b'], async ({ client, sleep, kill, start }) => {
      const app = client();
      await app.admin().createTopic('parts', {}, ['a']);
      await app.admin().createTopic('albums', {}, ['b']);
      const after = [await app.jobs('parts', KEEP).add('x')];
      const albums = app.jobs('albums', KEEP);
      const added = await albums.addMany(['quick', 'slow'].map((body) => ({ body, after })));
      kill('a');
      await albums.work((job) => sleep(job.text() === 'slow' ? 2_000 : 0), {
        maxAttempts: 1,
        consumeTimeoutMs: 1_000,
        ...QUIET,
      });
      await sleep(20_000);
      start('a');
      await app.jobs('parts').work(() => 'done', QUIET);
      const [quick, slow] = await Promise.all(added.map((job) => albums.outcome(job)));
      expect([quick?.state, slow?.reason]).toEqual(['finished', expect.stringContaining('consumeTimeoutMs 1000')]);
    }));

  test('waits for a part that turns out to be the duplicate of a job without keepResult', () =>
    simulate(['a'], async ({ client, sleep }) => {
      const jobs = client().jobs('T', KEEP);
      await jobs.add('part', { dedupKey: 'k', keepResult: false });
      const last = await jobs.add('last', { after: [await jobs.add('part', { dedupKey: 'k' })], afterFailures: 'run' });
      const ran: string[] = [];
      await jobs.work(async (job) => {
        if (job.text() === 'part') await sleep(5_000);
        ran.push(job.text());
        return job.earlier();
      });
      expect((await jobs.outcome(last)).result).toMatchObject([
        { state: 'unknown', reason: 'it was added without keepResult' },
      ]);
      expect(ran).toEqual(['part', 'last']);
    }));

  test.each([
    ['group', { messages: 1, perMs: 1_000 }],
    ['key', { perKey: { messages: 1, perMs: 1_000 } }],
  ])('looks do not use up the rate of the %s', (_, limit) =>
    simulate(['a'], async ({ client, sleep }) => {
      const app = client();
      const never = await app.jobs('other', KEEP).add('x');
      const jobs = app.jobs('T');
      await jobs.limit(limit);
      await jobs.addMany(range(40).map((n) => ({ body: 'x', orderingKey: 'k', ...(n < 20 && { after: [never] }) })));
      let ran = 0;
      await jobs.work(() => void ran++);
      await sleep(15_000);
      expect(ran).toBeGreaterThanOrEqual(11);
      expect(ran).toBeLessThanOrEqual(16);
    }),
  );

  test('a broker group that was down at the first job with keepResult marks the queue before it gets one', () =>
    simulate(['a', 'b'], async ({ client, sleep, kill, start }) => {
      const app = client();
      await app.admin().createTopic('T');
      const jobs = app.jobs('T', KEEP);
      await jobs.register();
      kill('b');
      await jobs.add('x');
      start('b');
      const core = app.core as ClientCore;
      while (core.router.leader('b')?.ready !== true) await sleep(10);
      await jobs.add('x', { queue: { topic: 'T', brokerName: 'b', queueId: 0 } });
      expect(await isMarkedIn(core, 'b')).toBe(true);
    }));

  test('so does a broker group that the queue gets later', () =>
    simulate(['a', 'b'], async ({ client, sleep }) => {
      const app = client();
      await app.admin().createTopic('T', {}, ['a']);
      const jobs = app.jobs('T', KEEP);
      await jobs.add('x');
      await app.admin().updateTopic('T', { queues: 1 }, ['b']);
      const core = app.core as ClientCore;
      while (core.router.topic('T')?.route.placement.length !== 2) await sleep(10);
      await jobs.add('x', { queue: { topic: 'T', brokerName: 'b', queueId: 0 } });
      await jobs.register();
      expect(await isMarkedIn(core, 'b')).toBe(true);
    }));

  test('an invalid job marks nothing', () =>
    simulate(['a'], async ({ client }) => {
      const app = client();
      const jobs = app.jobs('T', KEEP);
      const invalid = [{ delayMs: 4e11 }, { deliverAt: 9e12 }, { priority: 1 }, { dedupWindowMs: 5 }];
      const codes = await Promise.all(invalid.map((options) => codeOf(jobs.add('x', options))));
      expect(codes).toEqual(['BAD_DELAY', 'BAD_DELAY', 'BAD_REQUEST', 'BAD_REQUEST']);
      await jobs.register();
      expect(await isMarkedIn(app.core as ClientCore, 'a')).toBe(false);
    }));

  test('an ordered pop() lets no job overtake one that waits', () =>
    simulate(['a'], async ({ client }) => {
      const app = client();
      await app.admin().createTopic('T', { queues: 1 });
      const after = [await app.jobs('parts').add('part', KEEP)];
      await app.jobs('T').addMany([{ body: 'first' }, { body: 'waiting', after }, { body: 'last' }]);
      const worker = app.popConsumer({ group: 'T', topic: 'T', ordered: true });
      const ran: string[] = [];
      const work = async () => {
        for (const _ of range(3)) for (const job of await worker.pop(10, 2_000)) await job.ack(ran.push(job.text()));
        return ran;
      };
      expect(await work()).toEqual(['first']);
      await app.jobs('parts').work(() => {});
      expect(await work()).toEqual(['first', 'waiting', 'last']);
    }));

  test('pop() holds a waiting job back', () =>
    simulate(['a'], async ({ client }) => {
      const app = client();
      const jobs = app.jobs('T', KEEP);
      await jobs.add('second', { after: [await jobs.add('first')] });
      const worker = app.popConsumer({ group: 'T', topic: 'T' });
      const popped = await worker.pop(10);
      expect(popped.map((job) => job.text())).toEqual(['first']);
      await popped[0]?.ack(7);
      const [second] = await worker.pop(10, 5_000);
      expect(await second?.earlier()).toMatchObject([{ state: 'finished', result: 7 }]);
    }));

  test('with order by key, a job that stands before its retried part becomes a dead letter, and lets the part run', () =>
    simulate(['a'], async ({ client, sleep }) => {
      const jobs = client().jobs('T', KEEP);
      let isMended = false;
      const handlers = {
        part: () => (isMended ? 1 : Promise.reject(new NonRetryableError('no source'))),
        slow: () => sleep(5_000),
        sum: () => 2,
      };
      await jobs.work(handlers, { ...QUIET, ordered: 'key' });
      const part = await jobs.add('x', { tag: 'part', orderingKey: 'k' });
      const slow = await jobs.add('x', { tag: 'slow', orderingKey: 'other' });
      const sum = await jobs.add('x', { tag: 'sum', orderingKey: 'k', after: [part, slow] });
      await sleep(1_000);
      isMended = true;
      await jobs.retry(part.msgId);
      expect(await jobs.outcome(sum)).toMatchObject({
        state: 'deadLetter',
        reason: expect.stringContaining(`${part.msgId}, which has`),
      });
      expect(await jobs.outcome(part)).toMatchObject({ state: 'finished' });
      await jobs.retry(sum.msgId);
      expect(await jobs.outcome(sum)).toMatchObject({ state: 'finished', result: 2 });
    }));

  test.each([false, true, 'key'] as const)(
    'waits for slow and failing parts with its own key (ordered: %s)',
    (ordered) =>
      simulate(['a'], async ({ client, sleep }) => {
        const jobs = client().jobs('T', KEEP);
        const parts = await jobs.addMany(range(3).map(() => ({ body: 'part', orderingKey: 'k' })));
        const sum = await jobs.add('sum', { orderingKey: 'k', after: parts });
        const handler = async (job: PoppedMessage): Promise<void> => {
          await sleep(500);
          if (job.text() === 'part' && job.attempts === 0) throw new Error('once more');
        };
        await jobs.work(handler, { ...QUIET, ordered, retryBackoffBaseMs: 500 });
        expect(await jobs.outcome(sum)).toMatchObject({ state: 'finished' });
      }),
  );

  test('refuses what could never start, and mistyped options', () =>
    simulate(['a'], async ({ client }) => {
      const jobs = client().jobs('T', KEEP);
      const delayed = await jobs.add('x', { delayMs: 1_000, orderingKey: 'k' });
      await expect(jobs.add('x', { after: [delayed], orderingKey: 'k' })).rejects.toThrow('has the same orderingKey');
      await expect(jobs.add('x', { after: [delayed.msgId] as never })).rejects.toThrow(
        'after[0] must be a result of add()',
      );
      await expect(jobs.add('x', { after: Array(10_001).fill(delayed) })).rejects.toThrow('after can name 10000 jobs');
      await expect(jobs.add('x', { afterFailures: 'run' })).rejects.toThrow('afterFailures needs after');
      expect((await jobs.counts()).waiting).toBe(0);
    }));
});

describe('one job', () => {
  test('idle() waits for retries and for jobs that handlers add, but not for delayed ones', () =>
    simulate(['a'], async ({ client }) => {
      const jobs = client().jobs('T');
      await jobs.idle();
      await jobs.addMany([{ body: '3' }, { body: '0', delayMs: 9e6 }]);
      await expect(jobs.idle({ timeoutMs: 500 })).rejects.toThrow('job queue T still has 1 waiting');
      const ran: string[] = [];
      await jobs.work(async (job, { attempt }) => {
        if (attempt === 1) throw new Error('again');
        if (ran.push(job.text()) < 3) await jobs.add(String(Number(job.text()) - 1));
      }, QUIET);
      await jobs.idle();
      expect(ran).toEqual(['3', '2', '1']);
    }));

  test('a job that waits for another is removed, also while a worker looks at it', () =>
    simulate(['a'], async ({ client, sleep }) => {
      const jobs = client().jobs('T', KEEP);
      const ran: string[] = [];
      await jobs.work((job) => void ran.push(job.text()));
      const part = await jobs.add('part', { delayMs: 60_000 });
      for (const _ of range(10))
        expect(await jobs.remove((await jobs.add('behind', { after: [part] })).msgId)).toBe(true);
      await sleep(120_000);
      expect(ran).toEqual(['part']);
    }));

  test('a running job is removed by force: its signal is aborted, and it does not come again', () =>
    simulate(['a'], async ({ client, sleep }) => {
      const jobs = client().jobs('T', KEEP);
      const added = await jobs.addMany([{ body: 'removed' }, { body: 'kept' }]);
      const signals: AbortSignal[] = [];
      await jobs.work((_, { signal }) => sleep(signals.push(signal) && 50_000), QUIET);
      await sleep(1_000);
      const msgId = added[0]?.msgId as string;
      expect(await codeOf(jobs.remove(msgId))).toBe('JOB_RUNNING');
      expect(await jobs.remove(msgId, { force: true })).toBe(true);
      await sleep(200_000);
      expect(signals.map(({ aborted }) => aborted)).toEqual([true, false]);
      expect(await Promise.all(added.map(async (job) => (await jobs.outcome(job)).state))).toEqual([
        'skipped',
        'finished',
      ]);
    }));

  test('get() returns the whole job with its state', () =>
    simulate(['a', 'b'], async ({ client }) => {
      const jobs = client().jobs(defineTopic('T', z.object({ text: z.string(), at: z.coerce.date() })));
      const text = 'x'.repeat(5_000);
      const { msgId } = await jobs.add({ text, at: '2026-01-02' }, { tag: 'mail', dedupKey: 'k', delayMs: 60_000 });
      const job = await jobs.get({ dedupKey: 'k' });
      expect(job).toMatchObject({ msgId, state: 'delayed' });
      expect([job?.message.tag, job?.message.data]).toEqual(['mail', { text, at: new Date('2026-01-02') }]);
      expect(await jobs.get('0'.repeat(32))).toBeNull();
    }));
});
