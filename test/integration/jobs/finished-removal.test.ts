/** remove() and removeAll() with the state `finished`, as an application sees them. */
import { inspect } from 'node:util';
import { expect, onTestFinished, test, vi } from 'vitest';
import { ResultPreserver } from '../../../src/broker/jobs/kept-results/service.ts';
import { StateLimits } from '../../../src/broker/limits.ts';
import { type AddedJob, NonRetryableError, type PoppedMessage } from '../../../src/index.ts';
import { SocketlessHttp } from '../../tools/support/http-jobs.ts';
import { markRead } from '../../tools/support/mark-read.ts';
import { type Cluster, simulate } from './cluster.ts';

const DAY_MS = 24 * 3_600_000;
const FINISHED = { state: 'finished' } as const;
const QUIET = { retryBackoffBaseMs: 10, onError: () => {} };

/** Quotes the body wherever a handler can. */
async function quote(job: PoppedMessage): Promise<string> {
  job.log('line of %s', job.text());
  await job.setProgress(`progress of ${job.text()}`);
  if (job.attempts === 0) throw new Error(`error of ${job.text()}`);
  return `result of ${job.text()}`.padEnd(job.tag === 'large' ? 5_000 : 0);
}

async function sceneOf(cluster: Cluster, brokerNames: readonly string[]) {
  const app = cluster.client();
  const admin = app.admin();
  await admin.createTopic('mails', { queues: 2 });
  await admin.createTopic('filler', { queues: 1 }, ['a']);
  await markRead(app, 'filler');
  const mails = app.jobs('mails', { keepResult: true });
  await mails.register();
  const http = new SocketlessHttp(cluster.client());
  const add = (name: string, options: object = {}) => mails.add(`${name}@example.com`, { keys: [name], ...options });

  const run = async (handler: (job: PoppedMessage) => unknown = quote): Promise<void> => {
    const worker = await mails.work(handler, QUIET);
    await mails.idle();
    await worker.close();
  };

  /** The names of the ways that return something of a job. */
  const readable = async (job: AddedJob, name: string): Promise<string[]> => {
    const ways = {
      state: () => mails.state(job),
      get: async () => (await mails.get(job))?.message.text(),
      outcome: () => mails.outcome(job),
      history: () => mails.history(job),
      list: async () => (await mails.list(FINISHED)).jobs.map(({ bodyStart }) => Buffer.from(bodyStart).toString()),
      lookup: async () => (await admin.message(job.msgId).catch(() => null))?.text(),
      search: async () => (await admin.queryMessages({ topic: 'mails', key: name })).messages.map((one) => one.text()),
      http: async () => (await http.call(`GET mails/jobs/${job.msgId}`)).json,
    };
    const found: string[] = [];
    for (const [way, read] of Object.entries(ways))
      if (inspect(await read(), { depth: 5 }).includes(`${name}@`)) found.push(way);
    return found;
  };

  let aheadMs = 0;
  /** Log time follows a jump of the clocks slowly. */
  const passDays = async (...steps: number[]): Promise<void> => {
    await app.producer().send({ topic: 'filler', body: 'x' });
    for (const days of steps) {
      aheadMs += days * DAY_MS;
      for (const machine of [...brokerNames, 'application']) cluster.setClockAhead(machine, aheadMs);
      await cluster.sleep(90_000);
    }
  };
  return { ...cluster, app, admin, mails, http, add, run, readable, passDays };
}

function scenario(
  title: string,
  play: (scene: Awaited<ReturnType<typeof sceneOf>>) => Promise<void>,
  brokerNames = ['a'],
): void {
  test(title, () => simulate(1, brokerNames, async (cluster) => play(await sceneOf(cluster, brokerNames))));
}

const EVERY_WAY = ['state', 'get', 'outcome', 'history', 'list', 'lookup', 'search', 'http'];

scenario('remove() hides all of a finished job, but only if the state is named', async (scene) => {
  const { app, mails, add, run, readable, kill, start } = scene;
  const { next: cursor } = await mails.events({});
  const ann = await add('ann');
  const bob = await add('bob');
  await run();
  expect(await mails.remove(ann)).toBe(false);
  expect(await readable(ann, 'ann')).toEqual(EVERY_WAY);

  expect([await mails.remove(ann, FINISHED), await mails.remove(ann, FINISHED)]).toEqual([true, true]);
  expect([await readable(ann, 'ann'), await readable(bob, 'bob')]).toEqual([[], EVERY_WAY]);
  expect(await mails.outcome(ann)).toMatchObject({ state: 'skipped', reason: 'it was removed' });
  expect((await mails.history(ann))?.events.at(-1)).toMatchObject({ type: 'removed', by: app.clientId });
  const events = inspect(await mails.events({ cursor, types: ['log', 'progress', 'failed', 'finished'] }), {
    depth: 5,
  });
  expect([events.includes('ann@'), events.includes('bob@')]).toEqual([false, true]);

  kill('a');
  start('a');
  expect([await readable(ann, 'ann'), (await mails.state(ann))?.state]).toEqual([[], 'removed']);
});

scenario('an erasure without a filter needs `all`', async ({ mails, http, add, run, readable }) => {
  const ann = await add('ann');
  await run();

  await expect(mails.removeAll(FINISHED)).rejects.toThrow(/^BAD_REQUEST: .*all: true/);
  const refused = await http.call('POST mails/remove?state=finished');
  expect([refused.status, inspect(refused.json)]).toEqual([400, expect.stringContaining('all=true')]);
  expect(await readable(ann, 'ann')).toEqual(EVERY_WAY);

  const waiting = await add('bob');
  expect((await http.call('POST mails/remove?state=finished&all=true')).json).toEqual({ removed: 1, running: 0 });
  expect([await readable(ann, 'ann'), (await mails.state(waiting))?.state]).toEqual([[], 'waiting']);
});

scenario('with that state, a job that has not finished stays', async ({ mails, http, add, run }) => {
  const dead = await add('dead');
  await run(() => Promise.reject(new NonRetryableError('no such mailbox')));
  const jobs = [dead, await add('waiting'), await add('delayed', { delayMs: DAY_MS })];

  for (const job of jobs) expect(await mails.remove(job, FINISHED)).toBe(false);
  expect((await http.call(`DELETE mails/jobs/${dead.msgId}?state=finished`)).status).toBe(404);
  expect((await mails.removeAll({ ...FINISHED, all: true })).removed).toBe(0);
  expect(await mails.counts()).toMatchObject({ deadLetter: 1, waiting: 1, delayed: 1 });
  await expect(mails.remove(dead, { ...FINISHED, force: true })).rejects.toThrow('BAD_REQUEST');
});

scenario(
  'removeAll() hides the finished jobs of a key in three broker groups, with their earlier dead letters',
  async ({ admin, mails, http, add, run, readable }) => {
    const retried = await add('ann');
    await run((job) => Promise.reject(new NonRetryableError(job.text())));
    await mails.retry(retried);
    const ofAnn = [retried];
    for (let at = 0; at < 8; at++) ofAnn.push(await add('ann', { orderingKey: `${at}` }));
    const bob = await add('bob');
    await run();
    expect(new Set(ofAnn.map(({ brokerName }) => brokerName)).size).toBe(3);

    expect((await mails.removeAll({ key: 'ann' })).removed).toBe(0);
    expect((await mails.removeAll({ ...FINISHED, key: 'ann', dryRun: true })).removed).toBe(9);
    expect((await http.call('POST mails/remove?state=finished&key=ann')).json).toEqual({ removed: 9, running: 0 });
    for (const job of ofAnn) expect(await readable(job, 'ann')).toEqual([]);
    expect((await admin.deadLetters('mails').list()).letters).toEqual([]);
    expect(await readable(bob, 'bob')).toEqual(EVERY_WAY);
  },
  ['a', 'b', 'c'],
);

scenario('a kept result stays hidden, whether it is erased before or after its job is trimmed', async (scene) => {
  const { mails, add, run, readable, passDays, kill, start } = scene;
  const early = await add('early');
  const late = await add('late');
  const large = await add('large', { tag: 'large' });
  const kept = await add('kept');
  await run();
  await mails.remove(early, FINISHED);
  await passDays(1, 7);
  expect(await readable(late, 'late')).toEqual(['state', 'outcome', 'http']);

  expect([await mails.remove(late, FINISHED), await mails.remove(large, FINISHED)]).toEqual([true, true]);
  for (const days of [[], [1, 30]]) {
    await passDays(...days);
    for (const [name, job] of Object.entries({ early, late, large })) {
      expect([await readable(job, name), (await mails.state(job))?.state]).toEqual([[], 'removed']);
    }
    expect(await mails.result(kept)).toBe('result of kept@example.com');
    kill('a');
    start('a');
  }
});

scenario('the history of a job that has outlasted its message is hidden', async (scene) => {
  const { mails, add, run, readable, passDays } = scene;
  const ann = await add('ann', { keepResult: false });
  await passDays(1, 1.9);
  await run();
  await passDays(1.5);
  expect(await readable(ann, 'ann')).toEqual(expect.arrayContaining(['history']));
  expect(await mails.get(ann)).toBeNull();

  expect(await mails.remove(ann, FINISHED)).toBe(true);
  expect(await readable(ann, 'ann')).toEqual([]);
});

scenario('an erasure fails unless it would outlast a trim that does not wait for packing', async (scene) => {
  const { mails, add, run, readable, passDays } = scene;
  const ann = await add('ann');
  const bob = await add('bob');
  await run();
  await passDays(1, 7);
  await mails.remove(ann, FINISHED);

  // The packer behaves like this on nearly full disks.
  vi.spyOn(ResultPreserver.prototype, 'afterApply').mockReturnValue();
  vi.spyOn(ResultPreserver.prototype, 'neededFrom').mockReturnValue(Number.POSITIVE_INFINITY);
  onTestFinished(() => void vi.restoreAllMocks());
  const ofBob = await mails.remove(bob, FINISHED).catch(() => 'failed');
  await passDays(1, 7);
  expect([await readable(ann, 'ann'), ofBob]).toEqual([[], 'failed']);
});

scenario('removeAll() reaches jobs whose messages are deleted, or says that its filter cannot', async (scene) => {
  const { mails, add, run, readable, passDays, kill, start } = scene;
  const onlyResult = await add('ann');
  await run();
  expect(await mails.removeAll({ ...FINISHED, key: 'bob' })).toEqual({ removed: 0, running: 0, failed: [] });
  await passDays(1, 7);
  const onlyHistory = await add('ann', { keepResult: false });
  await passDays(1, 1.9);
  await run();
  await passDays(1.5);
  const found = async () => [await readable(onlyResult, 'ann'), await readable(onlyHistory, 'ann')];

  expect(await mails.removeAll({ ...FINISHED, key: 'ann' })).toMatchObject({ removed: 0, hasUnsearchedJobs: true });
  expect((await mails.removeAll({ ...FINISHED, all: true, dryRun: true })).removed).toBe(1);
  expect(await found()).toEqual([
    ['state', 'outcome', 'http'],
    ['state', 'history', 'http'],
  ]);

  expect(await mails.removeAll({ ...FINISHED, all: true })).toEqual({ removed: 1, running: 0, failed: [] });
  expect(await found()).toEqual([[], []]);
  const later = await add('bob');
  await run();
  await passDays(1, 7);
  kill('a');
  start('a');
  expect([await found(), await mails.result(later)]).toEqual([[[], []], 'result of bob@example.com']);
});

scenario('the errors of a first run are erased after retention has deleted its message', async (scene) => {
  const { mails, add, run, passDays } = scene;
  const ann = await add('ann');
  await passDays(1, 1.9);
  const { next: cursor } = await mails.events();
  await run((job) => Promise.reject(new NonRetryableError(`error of ${job.text()}`)));
  await passDays(1.5);
  await mails.retry(ann);
  await run(() => undefined);
  const errors = async () => inspect(await mails.events({ cursor, types: ['deadLetter'] }), { depth: 5 });
  expect(await errors()).toContain('ann@');

  await mails.removeAll({ ...FINISHED, key: 'ann' });
  expect(await errors()).not.toContain('ann@');
});

scenario('an erasure of all reaches an old job that a reset has skipped, but no dead letter', async (scene) => {
  const { admin, mails, add, readable, passDays, sleep } = scene;
  const ann = await add('ann');
  const bob = await add('bob');
  await passDays(1, 1.9);
  const fail = (job: PoppedMessage): never => {
    throw new (job.text().startsWith('bob') ? NonRetryableError : Error)(`error of ${job.text()}`);
  };
  const worker = await mails.work(fail, { ...QUIET, retryBackoffBaseMs: DAY_MS });
  await sleep(1_000);
  await worker.close();
  await admin.resetOffsets('mails', 'mails', 'last');
  await passDays(1.5);
  expect(await readable(ann, 'ann')).toEqual(['history']);

  expect((await mails.removeAll({ ...FINISHED, all: true })).removed).toBe(1);
  expect(await readable(ann, 'ann')).toEqual([]);
  expect(await readable(bob, 'bob')).toContain('history');
});

scenario('jobs that have expired are erased, too', async ({ mails, add, run, readable, options, sleep }) => {
  const expiring = (name: string) => add(name, { expiresAt: options.io.clock.wallMs() + 1_000 });
  const ann = await expiring('ann');
  const bob = await expiring('bob');
  await sleep(2_000);
  await run();
  const stillQueued = await expiring('eve');
  await sleep(2_000);
  expect(await readable(ann, 'ann')).toContain('get');

  expect([await mails.remove(ann, FINISHED), await mails.remove(stillQueued, FINISHED)]).toEqual([true, true]);
  expect((await mails.removeAll({ ...FINISHED, key: 'bob' })).removed).toBe(1);
  for (const [name, job] of Object.entries({ ann, bob, eve: stillQueued }))
    expect(await readable(job, name)).toEqual([]);
});

scenario('a job that waits for an erased one runs, unless it reads the result', async ({ mails, add, run }) => {
  const part = await add('ann');
  await run();
  const ignores = await mails.add('ignores', { after: [part] });
  const reads = await mails.add('reads', { after: [part] });
  await mails.remove(part, FINISHED);

  await run((job) => (job.text() === 'reads' ? job.earlier() : 'done'));
  expect(await mails.result(ignores)).toBe('done');
  expect(await mails.outcome(reads)).toMatchObject({
    state: 'deadLetter',
    reason: expect.stringContaining('is gone: it was removed'),
  });
});

scenario('each kind of removal names its user', async ({ mails, client, add, run }) => {
  const inEachState = async (name: string): Promise<AddedJob[]> => {
    const dead = await add(name, { tag: 'dead' });
    const finished = await add(name);
    await run((job) => (job.tag === 'dead' ? Promise.reject(new NonRetryableError('no such mailbox')) : 'done'));
    const later = [{}, { orderingKey: 'a' }, { orderingKey: 'b' }, { delayMs: DAY_MS }, { delayMs: 2 * DAY_MS }];
    return [dead, finished, ...(await Promise.all(later.map((options) => add(name, options))))];
  };
  const support = client();
  const queue = support.jobs('mails');

  const inBulk = await inEachState('ann');
  for (const options of [{}, FINISHED]) await queue.removeAll({ ...options, key: 'ann' });
  const singly = await inEachState('bob');
  for (const job of singly) expect((await queue.remove(job)) || (await queue.remove(job, FINISHED))).toBe(true);

  const ends = await Promise.all([...inBulk, ...singly].map(async (job) => (await mails.history(job))?.events.at(-1)));
  expect(ends).toMatchObject(ends.map(() => ({ type: 'removed', by: support.clientId })));
});

scenario('erased jobs stay hidden when the table of removed jobs is full', async ({ mails, run, readable }) => {
  const { maxRemovedRuns } = StateLimits;
  Object.assign(StateLimits, { maxRemovedRuns: 10 });
  onTestFinished(() => void Object.assign(StateLimits, { maxRemovedRuns }));
  const names = Array.from({ length: 60 }, (_, at) => (at % 2 === 0 ? 'ann' : 'bob'));
  const jobs = await mails.addMany(names.map((name) => ({ body: `${name}@example.com`, keys: [name] })));
  await run();

  expect((await mails.removeAll({ ...FINISHED, key: 'ann' })).removed).toBe(30);
  for (const at of [0, 30, 58]) expect(await readable(jobs[at] as AddedJob, 'ann')).toEqual([]);
  expect(await mails.result(jobs[1] as AddedJob)).toBe('result of bob@example.com');
});
