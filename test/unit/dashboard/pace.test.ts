import { setImmediate } from 'node:timers/promises';
import { beforeEach, describe, expect, test } from 'vitest';
import { answerPage } from '../../../src/dashboard/answers/dispatch.ts';
import { overviewPage } from '../../../src/dashboard/answers/overview.ts';
import type { GroupPage } from '../../../src/dashboard/api/groups.ts';
import { paceOf } from '../../../src/dashboard/diagnosis/pace.ts';
import { askHistory } from '../../../src/dashboard/readings/recent-plot.ts';
import { sourcesOf } from '../../../src/dashboard/sources.ts';
import { causeWithCommand } from '../../../src/dashboard/texts/health-texts.ts';
import { HISTORY_STEP_MS } from '../../../src/protocol/operations/history.ts';
import type { PopRequest, PopResponse } from '../../../src/protocol/operations/pops.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { FakeCluster, query } from '../../tools/support/dashboard/fake-cluster.ts';
import type { FakeSession } from '../../tools/support/fake-session.ts';

const NAMES = ['a', 'b'];
let cluster: FakeCluster;
let workers: Map<string, FakeSession>;
beforeEach(async () => {
  cluster = new FakeCluster();
  for (const topic of ['jobs', 'old']) await cluster.port().admin.createTopic(topic, { queues: 1 });
  workers = new Map(NAMES.map((name) => [name, cluster.groups.broker(name).session()]));
});

const page = async (): Promise<GroupPage> =>
  (await answerPage(sourcesOf(cluster.port()), 'group', query({ group: 'g' }))) as GroupPage;
const send = (count: number, at = 'a', topic = 'jobs'): void => cluster.groups.store(at, topic, 0, count);

/** Lets time pass at both broker groups, which note their history at each step. */
async function pass(seconds: number): Promise<void> {
  for (let second = 0; second < seconds; second++) {
    cluster.clock.advance(1_000);
    for (const name of NAMES) {
      const broker = cluster.groups.broker(name);
      broker.replica.passTime(1_000);
      broker.clock.advance(1_000);
      broker.replica.settle();
      if (broker.clock.wallMs() % HISTORY_STEP_MS < 1_000) await broker.noteHistory();
    }
    // The leaders judge their queues in the background.
    await setImmediate();
  }
}

/** A pop of one worker, with the ways to end it. */
async function pop(maxMessages: number, at = 'a', wanted: Partial<PopRequest> = {}) {
  const [broker, session] = [cluster.groups.broker(at), workers.get(at) as FakeSession];
  const place = { group: 'g', topic: wanted.topic ?? 'jobs' };
  const bounds = { maxMessages, maxBytes: 1 << 20, invisibleMs: 600_000, waitMs: 0, maxAttempts: 100 };
  const request = {
    ...place,
    ...bounds,
    queueId: -1,
    from: 'first',
    ordered: false,
    tagHashes: [],
    consumer: { kind: 'handler' },
  } as const;
  const id = broker.request(session, Op.pop, { ...request, ...wanted });
  for (let turn = 0; turn < 40 && !session.answers.has(id); turn++) {
    broker.replica.settle();
    await Promise.resolve();
  }
  const { queueId, checkpoint, baseOffset, count } = session.answers.get(id) as PopResponse;
  const receipts = Array.from({ length: count }, (_, at) => ({ queueId, checkpoint, offset: baseOffset + at }));
  const change = (how: object): void => {
    for (const receipt of receipts) broker.ask(session, Op.popChange, { ...place, ...receipt, invisibleMs: 0, ...how });
  };
  return { ack: () => void broker.ask(session, Op.popAck, { ...place, receipts }), change };
}

/** Four handlers take `jobS` for each job, while `arriving` jobs come in that time. The last four stay in progress. */
async function work(seconds: number, jobS: number, arriving: number, { at = ['a'], wanted = {} } = {}): Promise<void> {
  const round = (): Promise<{ ack(): void }[]> => {
    if (arriving > 0) for (const name of at) send(arriving, name);
    return Promise.all(at.map((name) => pop(4, name, wanted)));
  };
  let held = await round();
  for (let elapsed = 0; elapsed < seconds; elapsed += jobS) {
    await pass(jobS);
    for (const each of held) each.ack();
    held = await round();
  }
}

describe('workers', () => {
  test('that are all busy are the cause of a small backlog that grows', async () => {
    await work(60, 5, 7);
    const { cause, pace, rates, times } = await page();
    expect(cause).toBe(
      'The handlers are busy: 4 jobs in progress, 39 waiting. A job takes 5 s. Jobs arrive faster than they are finished (1.4/s against 0.8/s). Add workers, or raise their concurrency.',
    );
    expect(pace).toMatchObject({ handlingMs: 5_000, backlog: 39, goneInMs: null });
    expect(pace?.waitMs).toBeGreaterThan(10_000);
    expect(rates?.series.map(({ label, values }) => [label, values.at(-1)?.toFixed(1)])).toEqual([
      ['arrived', '1.4'],
      ['ended', '0.8'],
    ]);
    expect(times?.series[1]?.values).toEqual(rates?.timesMs.map(() => 5_000));
  });

  test('that keep up have no cause and no backlog, also if each job takes a minute', async () => {
    await work(300, 60, 4);
    await pass(50);
    expect(await page()).toMatchObject({
      cause: null,
      pace: { handlingMs: 60_000, waitMs: 0, goneInMs: 0, overMs: 240_000 },
    });
    await pass(131);
    expect((await page()).cause).toContain('the work on it hangs');
  });

  test('say when a burst is worked off, as soon as it has ended', async () => {
    await cluster.commit('g', 'jobs', 'a', 0, 0);
    await pass(30);
    send(512);
    await work(35, 5, 0);
    const { cause, pace, trend } = await page();
    expect([pace, trend]).toMatchObject([{ arrivedPerS: 0, backlog: 480 }, 'falling']);
    expect(pace?.goneInMs).toBeCloseTo(600_000, -1);
    expect(cause).toMatch(/The queue is catching up: at this rate, the backlog is gone in (9|10) min\.$/);
  });

  test('that are gone promise no end of the backlog, whatever has ended lately', async () => {
    await cluster.commit('g', 'jobs', 'a', 0, 0);
    await pass(30);
    send(512);
    await work(35, 5, 0);
    const histories = await askHistory(cluster.groups.port(), { group: 'g' });
    const goneWith = (consumers: string[]) =>
      paceOf(histories, { lag: 480, oldestMs: 600_000, pop: { waiting: 480, inProgress: 0, retrying: 0, consumers } })
        ?.goneInMs;
    expect([goneWith(['worker']), goneWith([])]).toEqual([expect.any(Number), null]);
  });

  test('add up over broker groups, and have no pace while one of these is away', async () => {
    await work(60, 5, 7, { at: NAMES });
    const { pace } = await page();
    expect([pace?.arrivedPerS.toFixed(1), pace?.finishedPerS.toFixed(1), pace?.handlingMs]).toEqual([
      '2.8',
      '1.6',
      5_000,
    ]);
    cluster.groups.away.add('b');
    expect(await page()).toMatchObject({ pace: null, rates: null });
  });

  test('that keep an order are not told that more handlers help', async () => {
    await work(60, 5, 7, { wanted: { ordered: true } });
    expect((await page()).cause).toMatch(/^Jobs wait for their turn.*only if the jobs have many ordering keys\.$/);
  });

  test('whose handlers fail get the error and no guess, unless failures are rare', async () => {
    const fail = async (count: number): Promise<void> => {
      (await pop(count)).change({ state: 'failed', invisibleMs: 600_000 });
      cluster.groups
        .broker('a')
        .ask(workers.get('a') as FakeSession, Op.groupHandlerError, { group: 'g', topic: 'jobs', reason: 'SMTP 421' });
    };
    await work(60, 5, 7);
    await fail(1);
    expect((await page()).cause).toMatch(/^The handlers are busy.*SMTP 421\.$/);
    await fail(20);
    expect((await page()).cause).toMatch(/^The handler of \S+ failed on a job of jobs just now: SMTP 421\.$/);
  });

  test('have their retries counted at once, and for ten minutes', async () => {
    send(3);
    (await pop(3)).change({ state: 'failed' });
    (await pop(1)).ack();
    await pass(15);
    for (let job = 0; job < 2; job++) (await pop(1)).ack();
    expect(await page()).toMatchObject({
      recentRetries: 3,
      cause: expect.stringMatching(/^Jobs were retried 3 times/),
    });
    await pass(630);
    expect(await page()).toMatchObject({ recentRetries: 0, cause: null });
  });

  test('whose jobs wait for a retry are told how to list and run them', async () => {
    send(3);
    (await pop(3)).change({ state: 'failed', invisibleMs: 600_000 });
    expect(causeWithCommand(await page())).toMatch(
      /`ledgermq group jobs g --topic jobs --state retrying`.*`ledgermq group retry g --topic jobs`/,
    );
  });

  test('that postpone their jobs are not behind', async () => {
    send(200);
    (await pop(200)).change({ begun: false, invisibleMs: 3_600_000 });
    await pass(400);
    await pop(1);
    expect(await page()).toMatchObject({
      lag: 200,
      oldestMs: 0,
      pop: { postponed: 200 },
      pace: { backlog: 0 },
      cause: null,
    });
  });

  test('that have left a topic are told how to forget it', async () => {
    await cluster.commit('g', 'old', 'a', 0, 0);
    send(1, 'a', 'old');
    await work(10, 5, 4);
    expect((await page()).cause).toMatch(/^No worker of the group reads old\..*`ledgermq group forget g --topic old`/);
  });
});

describe('the health of a job queue', () => {
  const trouble = async (): Promise<string | null> => (await page()).queue?.trouble?.kind ?? null;
  const problems = async (): Promise<string[]> =>
    (await overviewPage(sourcesOf(cluster.port()))).problems.map(({ title }) => title);

  test('trouble is a problem after five minutes, and ends when the workers catch up', async () => {
    await work(280, 5, 7);
    expect([await trouble(), await problems()]).toEqual(['behind', []]);
    await work(70, 5, 7);
    expect(await problems()).toEqual(['Behind']);
    await work(80, 5, 0);
    expect([await trouble(), await problems()]).toEqual([null, []]);
  });

  test.each([
    [0, null],
    [1, 'behind'],
  ])('a long bulk with %i new jobs behind it in each round: %s', async (arriving, expected) => {
    send(900);
    await work(100, 5, arriving);
    expect(await trouble()).toBe(expected);
  });

  test.each([
    ['one job fails again and again', 1, { state: 'failed' }, null],
    ['all jobs fail', 5, { state: 'failed' }, 'failing'],
    ['one job is postponed', 1, { begun: false }, null],
    ['all jobs are postponed', 5, { begun: false }, 'postponed'],
    ['all jobs wait for others', 5, { begun: false, isWaiting: true }, null],
  ])('%s', async (_, jobs, how, expected) => {
    send(jobs);
    await pass(5);
    for (let round = 0; round < 35; round++) {
      for (let job = 0; job < jobs; job++) (await pop(1)).change({ ...how, invisibleMs: 9_000 });
      await pass(10);
    }
    expect([await trouble(), (await problems()).length]).toEqual([expected, expected === null ? 0 : 1]);
  });

  test.each([
    ['a deserted queue', true, ['No worker']],
    ['a bulk that is worked off', false, []],
  ])('%s has the same problems before and after an election', async (_, isDeserted, expected) => {
    send(900);
    await work(isDeserted ? 5 : 400, 5, 0);
    (workers.get('a') as FakeSession).closed = isDeserted;
    if (isDeserted) await pass(1_000);
    expect(await problems()).toEqual(expected);
    const { replica } = cluster.groups.broker('a');
    replica.follow(replica.role().term + 1);
    replica.leadReady();
    expect(await problems()).toEqual(expected);
  });

  test('a back-off without workers names the workers first', async () => {
    send(3);
    (await pop(1)).ack();
    const worker = workers.get('a') as FakeSession;
    cluster.groups.broker('a').ask(worker, Op.groupBackOff, { group: 'g', forMs: 600_000 });
    worker.closed = true;
    await pass(30);
    expect((await page()).cause).toMatch(/^No worker is connected.*backOff/);
  });

  test('a silent broker group is not taken for a missing worker', async () => {
    await work(30, 5, 7);
    await cluster.commit('g', 'jobs', 'b', 0, 0);
    cluster.groups.away.add('a');
    expect(await page()).toMatchObject({ isPartial: true, cause: 'Not known: broker group a did not answer in time.' });
  });
});

describe('a stream', () => {
  async function consume(seconds: number, arrivingPerS: number, committedPerS: number): Promise<void> {
    const [broker, session] = [cluster.groups.broker('a'), workers.get('a') as FakeSession];
    const member = { group: 'g', member: 'm' };
    const { queues } = broker.ask(session, Op.groupJoin, {
      ...member,
      topics: ['jobs'],
      strategy: 'sticky',
      sessionTimeoutMs: 120_000,
    });
    for (let second = 1; second <= seconds; second++) {
      send(arrivingPerS);
      const offsets = [{ topic: 'jobs', queueId: 0, offset: second * committedPerS }];
      await cluster.groups.port().askLeader('a', Op.offsetCommit, { ...member, epoch: queues[0]?.epoch ?? 0, offsets });
      await pass(1);
    }
  }

  test('has rates and an estimate of the wait, but none for its handlers', async () => {
    await consume(60, 2, 1);
    const { pace, cause, times } = await page();
    expect(pace).toMatchObject({ arrivedPerS: 2, finishedPerS: 1, handlingMs: null, backlog: 60, goneInMs: null });
    expect(pace?.waitMs).toBeGreaterThan(30_000);
    expect(times?.series.map(({ label }) => label)).toEqual(['wait']);
    expect(cause).toBe(
      'Messages arrive faster than they are finished (2/s against 1/s). Add members, or raise their concurrency.',
    );
  });

  test('with many young messages has no backlog', async () => {
    await consume(45, 500, 480);
    expect(await page()).toMatchObject({ lag: 900, cause: null, pace: { goneInMs: 0 } });
  });
});

test('a reset of offsets and a further topic leave a gap, and no burst', async () => {
  send(900, 'a', 'old');
  send(30);
  await cluster.commit('g', 'jobs', 'a', 0, 30);
  await pass(45);
  await cluster.commit('g', 'jobs', 'a', 0, 0);
  await pass(30);
  await cluster.commit('g', 'old', 'a', 0, 900);
  await pass(30);
  expect((await page()).rates?.series.map(({ values }) => values)).toEqual(Array(2).fill([0, 0, null, 0, null, 0]));
});
