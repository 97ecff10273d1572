import { expect, onTestFinished, test, vi } from 'vitest';
import { JournalReader } from '../../../../src/broker/jobs/events/journal-reader.ts';
import { StateLimits } from '../../../../src/broker/limits.ts';
import { GroupPort } from '../../../../src/client/admin/group-port.ts';
import { JobLists } from '../../../../src/client/admin/job-lists.ts';
import { openCore } from '../../../../src/client/open-core.ts';
import { type JobQuery, NonRetryableError } from '../../../../src/index.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { type Cluster, hostOf, simulate } from '../cluster.ts';
import { inLab, range } from '../moves/lab.ts';
import { bodiesIn, bodyOf, drain, finishedIn, weeksIn } from './scene.ts';

async function mailsIn({ client }: Cluster) {
  const app = client();
  const mails = app.jobs('mails');
  await mails.create();
  return { app, mails };
}

/** The seconds of the journal that lists read from now on. */
function secondsRead() {
  const items = vi.spyOn(JournalReader.prototype, 'items');
  onTestFinished(() => items.mockRestore());
  return items.mock.calls;
}

test('finished jobs are sorted by their ends, and narrowed by tag, keys and time', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails } = await mailsIn(cluster);
    await mails.add('3000', { tag: 'slow', keys: ['ann', 'eu'] });
    await mails.add('100', { dedupKey: 'ann', dedupUntil: 'finished' });
    await mails.add('2500', { orderingKey: 'bob', dedupKey: 'once a day' });
    await mails.add('200', { keys: ['ann'], delayMs: 1_000 });
    await mails.add('dies', { keys: ['ann'] });
    await mails.remove(await mails.add('removed', { keys: ['ann'] }));
    await cluster.sleep(500);
    await drain(mails, (job) => {
      if (job.text() === 'dies') throw new NonRetryableError('no address');
      return cluster.sleep(Number(job.text()));
    });

    const jobs = await finishedIn(mails, { limit: 1 });
    expect(jobs.map(bodyOf)).toEqual(['3000', '2500', '200', '100']);
    const roughly = (ms: number): unknown => expect.closeTo(ms, -2.5);
    expect(jobs[0]).toMatchObject({
      state: 'finished',
      attempts: 1,
      waitedMs: roughly(500),
      durationMs: roughly(3000),
    });
    expect(jobs[2]).toMatchObject({ waitedMs: roughly(0), durationMs: roughly(200) });

    const [, second = 0, third = 0] = jobs.map(({ sinceMs }) => sinceMs);
    const cases: [Omit<JobQuery, 'state'>, string[]][] = [
      [{ tag: 'slow' }, ['3000']],
      [{ key: 'ann' }, ['3000', '200', '100']],
      [{ key: 'eu' }, ['3000']],
      [{ key: 'once a day' }, ['2500']],
      [{ key: 'nobody' }, []],
      [{ orderingKey: 'bob' }, ['2500']],
      [{ untilMs: second }, ['2500', '200', '100']],
      [{ untilMs: new Date(second - 1) }, ['200', '100']],
      [{ sinceMs: third }, ['3000', '2500', '200']],
      [{ sinceMs: third + 1, untilMs: second }, ['2500']],
      [{ key: 'ann', sinceMs: third, untilMs: second }, ['200']],
    ];
    for (const [query, bodies] of cases)
      expect(await bodiesIn(mails, { ...query, limit: 1 }), JSON.stringify(query)).toEqual(bodies);
  }));

test('a list that cannot be right is refused', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, mails } = await mailsIn(cluster);
    const nowMs = cluster.options.io.clock.wallMs();
    const refusals: [JobQuery, RegExp][] = [
      [{ state: 'waiting', untilMs: nowMs }, /only finished jobs can be narrowed by time/],
      [{ state: 'deadLetter', sinceMs: nowMs }, /only finished jobs can be narrowed by time/],
      [{ state: 'finished', sinceMs: 3_600_000 }, /add the current time to a duration/],
      [{ state: 'finished', sinceMs: nowMs, untilMs: nowMs - 1 }, /exchange the times/],
      [{ state: 'finished', error: '503' }, /only retries and dead letters have an error/],
    ];
    for (const [query, cause] of refusals) await expect(mails.list(query)).rejects.toThrow(cause);

    await app.consumer({ group: 'audit', topic: 'mails', handler: () => {} }).start();
    await expect(app.admin().listJobs('audit', 'mails', { state: 'finished' })).rejects.toThrow(/as a stream/);

    const ofLastRelease = new GroupPort(openCore(cluster.options, 'test')).through(async (request, send) => {
      const reply = await send(request);
      return request.op === Op.jobList ? { ...reply, body: { jobs: [] } } : reply;
    });
    const list = new JobLists(ofLastRelease).list('mails', 'mails', { state: 'finished' });
    await expect(list).rejects.toThrow(/broker group a runs a release that .* upgrade it/);
  }));

test('after a reset, a job is listed only by its last run', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, mails } = await mailsIn(cluster);
    for (const body of ['finishes', 'dies']) await mails.add(body, { keys: ['k'] });
    await drain(mails);
    const [first] = await finishedIn(mails);

    await app.admin().resetOffsets('mails', 'mails', 'first');
    expect([await bodiesIn(mails), await bodiesIn(mails, { key: 'k' })]).toEqual([[], []]);

    await drain(mails, (job) => {
      if (job.text() === 'dies') throw new NonRetryableError('no address');
    });
    expect([await bodiesIn(mails), await bodiesIn(mails, { key: 'k' })]).toEqual([['finishes'], ['finishes']]);
    expect(await bodiesIn(mails, { untilMs: first?.sinceMs as number })).toEqual([]);
  }));

test('a retried dead letter is listed once, although a reset has run both of its messages', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, mails } = await mailsIn(cluster);
    const added = await mails.add('retried', { keys: ['k'] });
    await drain(mails, () => Promise.reject(new NonRetryableError('no address')));
    await mails.retry(added);
    await drain(mails);

    for (const delaysMs of [
      [100, 2_000],
      [2_000, 100],
    ]) {
      await app.admin().resetOffsets('mails', 'mails', 'first');
      await drain(mails, () => cluster.sleep(delaysMs.shift() as number));
      expect(delaysMs).toEqual([]);
      for (const query of [{}, { key: 'k' }])
        expect(await finishedIn(mails, query)).toMatchObject([{ durationMs: expect.closeTo(2_000, -2.5) }]);
    }
  }));

test('each key of a job finds and erases it, although the index has only the first eight', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails } = await mailsIn(cluster);
    await mails.add('many keys', { keys: range(12).map((i) => `k${i}`) });
    await mails.add('one key', { keys: ['k11'] });
    await mails.add('other keys', { keys: range(12).map((i) => `other${i}`) });
    await drain(mails);

    expect((await bodiesIn(mails, { key: 'k11' })).sort()).toEqual(['many keys', 'one key']);
    await mails.removeAll({ state: 'finished', key: 'k11' });
    expect(await bodiesIn(mails)).toEqual(['other keys']);
  }));

test('a dedupKey finds the job that another group has added', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, mails } = await mailsIn(cluster);
    const audit = app.jobs('mails', { group: 'audit', consumeFromWhere: 'first' });
    await audit.create();
    await mails.add('of mails', { dedupKey: 'ann', dedupUntil: 'finished' });
    await drain(mails);
    // The table of keys forgets a group some time after its last job.
    await cluster.sleep(120_000);
    await audit.add('of audit', { dedupKey: 'bob', dedupUntil: 'finished' });
    await drain(audit);

    expect(await bodiesIn(audit, { key: 'ann' })).toEqual(['of mails']);
  }));

test('a job stays listed, and can run again, when the table of skipped jobs has forgotten its end', () =>
  simulate(1, ['a'], async (cluster) => {
    const limit = vi.spyOn(StateLimits as { maxSkippedRuns: number }, 'maxSkippedRuns', 'get').mockReturnValue(2);
    onTestFinished(() => limit.mockRestore());
    const mails = cluster.client().jobs('mails');
    await mails.create({ queues: 1 });
    const [first] = await mails.addMany(range(10).map((i) => ({ body: `${i}` })));
    await drain(mails, (job) => {
      if (Number(job.text()) % 2 === 1) throw new NonRetryableError('no address');
    });

    expect((await bodiesIn(mails)).sort().join('')).toBe('02468');
    await mails.rerun(first?.msgId as string);
  }));

test('a finished job that was removed is not listed, has no time, and cannot run again', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails } = await mailsIn(cluster);
    const erased = await mails.add('erased', { tag: 'ann', keys: ['k'] });
    await mails.add('stays', { keys: ['k'] });
    await drain(mails);
    await mails.removeAll({ state: 'finished', tag: 'ann' });

    expect([await bodiesIn(mails), await bodiesIn(mails, { key: 'k' })]).toEqual([['stays'], ['stays']]);
    expect((await mails.times()).tags).toMatchObject([{ tag: undefined, jobs: 1 }]);
    await expect(mails.rerun(erased)).rejects.toThrow(/it was removed/);
  }));

test('a quiet queue reads only its own seconds, and a key reads none', () =>
  simulate(1, ['a'], async (cluster) => {
    const { app, mails } = await mailsIn(cluster);
    const busy = app.jobs('busy');
    await busy.create();
    for (const queue of [mails, busy]) await queue.work(() => {});
    for (const second of range(100)) {
      await busy.addMany(range(3).map(() => ({ body: `${second}`, keys: ['frequent', `k${second}`] })));
      if (second % 40 === 0) await mails.add(`${second}`);
      await cluster.sleep(1_000);
    }

    const read = secondsRead();
    expect(await bodiesIn(busy, { key: 'k7' })).toEqual(['7', '7', '7']);
    expect(read).toHaveLength(0);
    expect(await bodiesIn(mails)).toEqual(['80', '40', '0']);
    expect(read.length).toBeLessThan(8);
    expect(await bodiesIn(busy, { key: 'frequent' })).toEqual(range(300).map((i) => `${99 - Math.floor(i / 3)}`));
  }));

test('a cursor holds through a change of leader', () =>
  simulate(
    1,
    ['a'],
    async (cluster) => {
      const { mails } = await mailsIn(cluster);
      await mails.addMany(range(60).map((i) => ({ body: `${i}` })));
      await drain(mails, (job) => cluster.sleep(Number(job.text()) * 50));
      const all = await bodiesIn(mails);
      const { jobs, next } = await mails.list({ state: 'finished', limit: 25 });

      const { leader } = (await openCore(cluster.options, 'test').askLeader('a', Op.raftStatus, {})).body;
      cluster.kill(hostOf('a', leader));
      expect([...jobs.map(bodyOf), ...(await bodiesIn(mails, { cursor: next, limit: 7 }))]).toEqual(all);
      expect(all).toHaveLength(60);
    },
    {},
    [1, 2, 3],
  ));

test('the jobs of three broker groups are merged by time, also while further ones finish', () =>
  inLab(async ({ create, sleep }) => {
    const spread = await create('spread', ['a', 'b', 'c'], { queues: 1 });
    await spread.work(() => {});
    const finish = async (body: string, brokerName: string): Promise<void> => {
      await spread.add(body, { queue: { topic: 'spread', brokerName, queueId: 0 } });
      await sleep(400);
    };
    for (const [i, brokerName] of [...'abccbabca'].entries()) await finish(`${i}`, brokerName);

    const { jobs, next } = await spread.list({ state: 'finished', limit: 1 });
    for (const brokerName of 'abc') await finish('later', brokerName);
    expect([...jobs.map(bodyOf), ...(await bodiesIn(spread, { cursor: next, limit: 2 }))].join('')).toBe('876543210');
  }));

test('a queue that has moved lists the jobs of both broker groups', () =>
  inLab(async ({ queue, move, sleep }) => {
    await queue.work(() => {});
    await queue.add('before', { keys: ['k'] });
    await queue.add('carried', { dedupKey: 'k', delayMs: 60_000 });
    await move('b');
    await sleep(61_000);
    for (const query of [{}, { key: 'k' }])
      expect(await finishedIn(queue, query)).toMatchObject([{ brokerName: 'b' }, { brokerName: 'a' }]);
  }));

test('retention ends the list, and a job that it has kept for a week is found by its keys', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails } = await mailsIn(cluster);
    await mails.add('old', { keys: ['k'] });
    await drain(mails);
    await mails.add('kept', { keys: ['k'], dedupKey: 'd' });
    await mails.add('with a window', { dedupKey: 'w', dedupWindowMs: 1_000 });
    await cluster.sleep(2_000);
    await mails.add('with the same key', { dedupKey: 'w', dedupWindowMs: 1_000 });
    await weeksIn(cluster)();
    await drain(mails);

    expect((await bodiesIn(mails)).sort()).toEqual(['kept', 'with a window', 'with the same key']);
    expect([await bodiesIn(mails, { key: 'k' }), await bodiesIn(mails, { key: 'd' })]).toEqual([['kept'], ['kept']]);
    expect((await bodiesIn(mails, { key: 'w' })).sort()).toEqual(['with a window', 'with the same key']);
    expect((await finishedIn(mails))[0]?.waitedMs).toBeGreaterThan(7 * 24 * 3_600_000);
  }));
