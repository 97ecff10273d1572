import { describe, expect, test, vi } from 'vitest';
import { JobBatches } from '../../../src/broker/jobs/notes/job-batches.ts';
import { NoteService } from '../../../src/broker/jobs/notes/service.ts';
import { StoredEntries } from '../../../src/broker/storage/search/stored-entries.ts';
import { topicsOf } from '../../../src/client/admin/topics/topic-admin.ts';
import { openCore } from '../../../src/client/open-core.ts';
import { NonRetryableError, type PoppedMessage } from '../../../src/index.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { SocketlessHttp } from '../../tools/support/http-jobs.ts';
import { markRead } from '../../tools/support/mark-read.ts';
import { type Cluster, simulate } from './cluster.ts';

const DAY_MS = 24 * 3_600_000;
const QUIET = { onError: () => {} };
const FILLER = { topic: 'filler', brokerName: 'a', queueId: 0 };

async function sceneOf(cluster: Cluster, brokerNames: readonly string[]) {
  const app = cluster.client();
  const admin = app.admin();
  for (const topic of ['T', 'parts', 'approvals', 'filler']) await admin.createTopic(topic, { queues: 1 }, ['a']);
  await markRead(app, 'filler');
  const jobs = app.jobs('T');
  const http = new SocketlessHttp(cluster.client());

  /** Gives each job that is due to the handler. @returns the progress with which they have begun, by their bodies */
  const run = async (handler: (job: PoppedMessage) => unknown = () => {}): Promise<Record<string, unknown>> => {
    const begun: Record<string, unknown> = {};
    const worker = await jobs.work(async (job) => {
      begun[job.text()] = (await job.lastProgress()) ?? 'nothing';
      await handler(job);
    }, QUIET);
    await cluster.sleep(2_000);
    await worker.close();
    return begun;
  };

  let aheadMs = 0;
  /** Log time follows a jump of the clocks slowly. */
  const passDays = async (days: number): Promise<void> => {
    aheadMs += days * DAY_MS;
    for (const machine of [...brokerNames, 'application']) cluster.setClockAhead(machine, aheadMs);
    await cluster.sleep(90_000);
  };

  /** Lets eight days pass, in which retention deletes all that the log has now. */
  const passWeek = async (): Promise<void> => {
    const { offset } = await app.producer().send({ topic: 'filler', body: 'x' });
    for (const days of [1, 7]) await passDays(days);
    expect((await app.pullConsumer().range(FILLER)).minOffset).toBeGreaterThan(offset as number);
  };

  const take = async () => (await http.call('POST T/take', '', { headers: { prefer: 'wait=1' } })).json.jobs;
  const reset = () => admin.resetOffsets('T', 'T', 'first');
  return { ...cluster, app, admin, jobs, letters: admin.deadLetters('T'), http, run, passDays, passWeek, take, reset };
}

function scenario(
  title: string,
  play: (scene: Awaited<ReturnType<typeof sceneOf>>) => Promise<void>,
  { brokerNames = ['a'], settings = {} } = {},
): void {
  test(title, () => simulate(1, brokerNames, async (cluster) => play(await sceneOf(cluster, brokerNames)), settings));
}

async function dieAt60(job: PoppedMessage): Promise<never> {
  await job.setProgress(60);
  throw new NonRetryableError('the account is empty');
}

describe('progress', () => {
  scenario('lasts for weeks, unless its job has ended', async (scene) => {
    const { jobs, run, passWeek, app, spawn, sleep, kill, start } = scene;
    const names = ['dead', 'postponed', 'finished', 'removed'];
    const added = await jobs.addMany(names.map((body) => ({ body })));
    await run(async (job) => {
      await job.setProgress(job.text());
      if (job.text() === 'postponed') await job.giveBack(13 * DAY_MS);
      else if (job.text() !== 'finished') throw new NonRetryableError('no');
    });
    await jobs.remove(added[3]?.msgId as string);
    await jobs.add('crashed');
    spawn('worker', async (client, die) => void (await client.jobs('T').work((job) => job.setProgress(7).then(die))));
    await sleep(2_000);

    await passWeek();
    kill('a');
    start('a');
    await sleep(5_000);
    await passWeek();

    const stored = added.map(({ msgId: id }) =>
      app.jobs('T').core.askLeader('a', Op.jobNote, { topic: 'T', group: 'T', id, kind: 'progress' }),
    );
    expect((await Promise.all(stored)).map(({ body }) => body.json)).toEqual([
      '"dead"',
      '"postponed"',
      undefined,
      undefined,
    ]);
    await jobs.retryAll();
    expect(await run()).toEqual({ dead: 'dead', postponed: 'postponed', crashed: 7 });
  });

  scenario('ends with each kind of finish, and a reset leaves that of an unfinished job', async (scene) => {
    const { jobs, run, take, http, reset } = scene;
    await jobs.add('http');
    const [{ receipt }] = await take();
    for (const verb of ['renew', 'finish']) await http.call(`POST T/attempts/${receipt}/${verb}`, 1);

    const [plain] = await jobs.addMany([
      { body: 'plain' },
      { body: 'result', keepResult: true },
      { body: 'postponed' },
    ]);
    await run(async (job) => {
      await job.setProgress(1);
      if (job.text() === 'postponed') await job.giveBack(DAY_MS);
    });
    expect(await jobs.state(plain?.msgId as string)).toMatchObject({ state: 'finished', progress: 1 });

    await reset();
    expect(await jobs.state(plain?.msgId as string)).not.toHaveProperty('progress');
    expect(await run(dieAt60)).toEqual({ http: 'nothing', plain: 'nothing', result: 'nothing', postponed: 1 });
    await jobs.retryAll();
    expect(await run()).toEqual({ http: 60, plain: 60, result: 60, postponed: 60 });

    // These retries have finished at other offsets than their notes name.
    await reset();
    expect(new Set(Object.values(await run()))).toEqual(new Set(['nothing']));
  });

  scenario('ends with a replay that changes the body, for good', async ({ jobs, letters, run, passWeek }) => {
    await jobs.addMany([{ body: 'same' }, { body: 'old' }]);
    await run(dieAt60);
    for (const letter of (await letters.list()).letters)
      await letters.replay(letter, { body: letter.message.text().replace('old', 'new') });
    expect(await run((job) => job.deadLetter('again'))).toEqual({ same: 60, new: 'nothing' });

    await passWeek();
    await jobs.retryAll();
    expect(await run()).toEqual({ same: 60, new: 'nothing' });

    // The retried letters were copies of retention, and go with it.
    await passWeek();
    expect((await letters.list()).letters).toEqual([]);
  });

  scenario('of an earlier body is not shown when the replay has finished', async ({ jobs, letters, run }) => {
    const { msgId } = await jobs.add('old');
    await run(dieAt60);
    await letters.replay((await letters.list()).letters[0] as never, { body: 'new' });
    await run();
    expect(await jobs.state(msgId)).toEqual({ group: 'T', state: 'finished' });
  });

  scenario(
    'follows a replay to another broker group',
    async ({ jobs, letters, run, take, http, options }) => {
      await jobs.add('may', { orderingKey: 'k' });
      await run(dieAt60);
      await topicsOf(openCore(options, 'test')).move('T', 'b');
      expect(await letters.replay((await letters.list()).letters[0] as never)).toMatchObject({ brokerName: 'b' });

      const [job] = await take();
      expect(job.progress).toBe(60);
      await http.call(`POST T/attempts/${job.receipt}/fail?retry=false`, 'again');
      await jobs.retryAll();
      expect(await run((again) => again.setProgress(70).then(() => again.deadLetter('again')))).toEqual({ may: 60 });
      await jobs.retryAll();
      expect(await run()).toEqual({ may: 70 });
    },
    { brokerNames: ['a', 'b'] },
  );

  scenario(
    'that was brought from another broker group ends with a finish',
    async ({ jobs, letters, run, options, reset }) => {
      await jobs.add('may', { orderingKey: 'k' });
      await run(dieAt60);
      await topicsOf(openCore(options, 'test')).move('T', 'b');
      await letters.replay((await letters.list()).letters[0] as never);
      expect(await run()).toEqual({ may: 60 });

      await reset();
      const begun: unknown[] = [];
      await run(async (job) => job.brokerName === 'b' && begun.push(await job.lastProgress()));
      expect(begun).toEqual([undefined]);
    },
    { brokerNames: ['a', 'b'] },
  );

  scenario('of many letters and retries is copied with few reads for each', async ({ jobs, run, passWeek }) => {
    const bodies = Array.from({ length: 100 }, (_, at) => String(at));
    await jobs.addMany(bodies.map((body) => ({ body })));
    await run(dieAt60);
    const spies = [vi.spyOn(StoredEntries.prototype, 'at'), vi.spyOn(StoredEntries.prototype, 'referenceAt')];

    // The retries wait, and then die, without a note of their own.
    for (const step of [() => {}, () => jobs.retryAll(), () => run((job) => job.deadLetter('no'))]) {
      await step();
      for (const spy of spies) spy.mockClear();
      await passWeek();
      expect(spies.flatMap(({ mock }) => mock.calls).length).toBeLessThan(10 * bodies.length);
    }
    await jobs.retryAll();
    expect(await run()).toEqual(Object.fromEntries(bodies.map((body) => [body, 60])));
  });

  scenario('stays if its letter is retried while the leader looks for the job', async ({ jobs, run, passWeek }) => {
    await jobs.add('may');
    await run(dieAt60);
    await passWeek();

    const { of } = JobBatches.prototype;
    vi.spyOn(JobBatches.prototype, 'of').mockImplementationOnce(async function (this: JobBatches, ...job) {
      const batches = await of.apply(this, job);
      await jobs.retryAll();
      return batches;
    });
    await passWeek();
    expect(await run()).toEqual({ may: 60 });
  });

  scenario('that full disks refuse is reported to a worker over HTTP', async ({ jobs, take, http }) => {
    await jobs.add('may');
    const [{ receipt }] = await take();
    vi.spyOn(NoteService.prototype, 'write').mockImplementationOnce((session, id) =>
      session.refuse(id, 'DISK_FULL', 'full'),
    );
    const { status, headers } = await http.send(`POST T/attempts/${receipt}/renew`, 1);
    expect([status, headers['ledgermq-warning']]).toEqual([204, expect.stringContaining('progress was not stored')]);
  });

  scenario(
    'goes with its segment at feature level 14, and does not hold up retention',
    async ({ jobs, run, passWeek }) => {
      await jobs.add('may');
      await run(dieAt60);
      await passWeek();
      await jobs.retryAll();
      expect(await run()).toEqual({ may: 'nothing' });
    },
    { settings: { featureLevelAutoRaise: 'off' } },
  );

  scenario(
    'that was stored at feature level 14 lasts after the raise',
    async ({ app, jobs, run, passWeek }) => {
      await jobs.add('may');
      await run(dieAt60);
      await app.jobs('T').core.askLeader('a', Op.featureLevelRaise, { level: 15 });
      await passWeek();
      await jobs.retryAll();
      expect(await run()).toEqual({ may: 60 });
    },
    { settings: { featureLevelAutoRaise: 'off' } },
  );
});

describe('a job whose part has lost its result', () => {
  for (const worker of ['Node', 'HTTP']) {
    scenario(`becomes a dead letter at a worker in ${worker}, unless it runs after failures`, async (scene) => {
      const { app, admin, jobs, run, take, passDays, sleep } = scene;
      await admin.setRetention('%RESULTS%', { retentionMs: 1, maxBytes: 1 });
      const parts = app.jobs('parts', { keepResult: true });
      const approvals = app.jobs('approvals', { keepResult: true });
      await parts.work(() => 'done');
      const after = [await parts.add('x'), await approvals.add('x')];
      const strict = await jobs.add('strict', { after });
      await jobs.add('lenient', { after, afterFailures: 'run' });

      // Each look renews the note that the first part has finished, so that outlasts its result.
      for (let looks = 0; looks < 2; looks++) {
        expect(await run()).toEqual({});
        await passDays(2);
      }
      await approvals.work(() => 'yes');
      await sleep(1_000);

      const seen: unknown[] = [];
      // A handler that swallows the error must not finish the job.
      if (worker === 'Node') await run((job) => job.earlier().then((outcomes) => seen.push(outcomes), String));
      else for (let takes = 0; takes < 2; takes++) for (const job of await take()) seen.push(job.earlier);

      expect(seen).toMatchObject([[{ state: 'unknown' }, { result: 'yes' }]]);
      expect(await jobs.state(strict)).toMatchObject({
        state: 'deadLetter',
        reason: expect.stringContaining('is gone'),
      });
    });
  }
});

scenario('a job keeps its key while it waits for a year', async ({ jobs, passDays }) => {
  const kinds = [{ dedupKey: 'plain' }, { dedupKey: 'export', dedupUntil: 'finished' }] as const;
  for (const options of kinds) await jobs.add('first', options);
  await passDays(365);
  for (const options of kinds) expect(await jobs.add('second', options)).toMatchObject({ duplicate: true });
});

scenario('a repeated retry() by a key with a window runs no older letter', async ({ jobs, run, passWeek }) => {
  for (const body of ['older', 'newer']) {
    await jobs.add(body, { dedupKey: 'k', dedupWindowMs: 500 });
    await run(dieAt60);
  }
  await passWeek();

  expect(await jobs.retry({ dedupKey: 'k' })).toBe(true);
  expect(await run()).toEqual({ newer: 60 });
  expect(await jobs.retry({ dedupKey: 'k' })).toBe(false);
});
