import { DatabaseSync } from 'node:sqlite';
import { expect, test } from 'vitest';
import { TailReplay, type TailReplayOptions } from '../../../src/cli/standby/tail-replay.ts';
import { NonRetryableError } from '../../../src/client/attempts/non-retryable-error.ts';
import type { LedgerClient } from '../../../src/client/ledger-client.ts';
import { openCore } from '../../../src/client/open-core.ts';
import type { PrepareMessage } from '../../../src/client/transactions/database-producer.ts';
import { SqliteOutcomes } from '../../../src/client/transactions/sqlite-outcomes.ts';
import type { Io } from '../../../src/io/io.ts';
import { sleep } from '../../../src/io/waits.ts';
import { lastFork } from '../../../src/standby/operating/forks.ts';
import { lostTail } from '../../../src/standby/operating/lost-tail.ts';
import type { Site } from '../../../src/standby/operating/survey.ts';
import { ReplayJournal } from '../../../src/standby/replay/journal.ts';
import { TailReader } from '../../../src/standby/replay/tail-reader.ts';
import { forced, planned, rejoined, resume } from '../../sim/standby/scenarios.ts';
import { type SiteName, TwoSites } from '../../sim/standby/two-sites.ts';
import { ensureTopic } from '../../sim/workloads/workload.ts';

type Work = (client: LedgerClient, io: Io) => Promise<unknown>;

const MANY = Array.from({ length: 200 }, (_, n) => `job ${n}`);
const add = (client: LedgerClient, ...bodies: string[]) =>
  client.jobs('mails').addMany(bodies.map((body) => ({ body })));

async function installed(before?: Work, groups = ['a']) {
  const world = new TwoSites(1, { replicas: 1, groups });
  await world.install();
  await world.use(async (client, io) => {
    await ensureTopic(io, client, 'mails', 2);
    await client.jobs('mails').register();
    await before?.(client, io);
  });
  await world.pass(2_000);
  return world;
}

/** East does `work` without the store, is replaced, and rejoins. */
async function afterLosing(work: Work, before?: Work, groups?: string[]) {
  const world = await installed(before, groups);
  world.cutOff.add('east');
  await world.use(work, ['east']);
  await world.run('west', forced);
  world.cutOff.clear();
  await world.run('east', rejoined);
  return world;
}

/** Its result has the counts of the first broker group. */
const replaying =
  (options: TailReplayOptions = { isDryRun: false }) =>
  async (site: Site, io: Io) => {
    const core = openCore({ endpoints: `ws://${site.clusterId}-a1:7460`, logger: false, io }, 'test');
    const replays: TailReplay[] = [];
    for (const { brokerName } of (await site.register.read()).groups) {
      const fork = (await lastFork(site, brokerName)) ?? expect.unreachable();
      const reader = await TailReader.open((await lostTail(site.store, fork)) ?? expect.unreachable());
      replays.push(new TailReplay(core, reader, new ReplayJournal(site, fork, String(io.random.u32())), options));
    }
    await TailReplay.runAll(replays);
    core.close();
    return Object.fromEntries([...(replays[0]?.topics ?? [])].map(([topic, { counts }]) => [topic, counts]));
  };

/** Runs a worker for some seconds. @returns the sorted bodies of its jobs */
async function workOff(client: LedgerClient, io: Io, group = 'mails') {
  const bodies: string[] = [];
  const worker = client.popConsumer({ group, topics: ['mails'], handler: (job) => void bodies.push(job.text()) });
  await worker.start();
  await sleep(io.clock, 3_000);
  await worker.close();
  return bodies.sort((a, b) => a.localeCompare(b));
}

const handledAt = (world: TwoSites, site: SiteName, group?: string) =>
  world.use((client, io) => workOff(client, io, group), [site]);

test('a replay sends the jobs that had not finished, and no others', async () => {
  using world = await afterLosing(
    async (client, io) => {
      const jobs = client.jobs('mails');
      const [discarded] = await add(client, 'dead and removed', 'finished', 'dead', 'retrying');
      const worker = await jobs.work((job) => {
        if (job.text().startsWith('dead')) throw new NonRetryableError('refused');
        if (job.text() === 'retrying') throw new Error('not now');
      });
      await sleep(io.clock, 500);
      await worker.close();
      const [removed] = await add(client, 'removed', 'waiting');
      for (const job of [discarded, removed]) await jobs.remove(job ?? expect.unreachable());
      await jobs.add('due', { delayMs: 1_000 });
      await jobs.add('delayed', { delayMs: 60_000 });
      await client
        .transactionProducer({ group: 'shop', checkLocalTransaction: async () => 'unknown' })
        .begin({ topic: 'mails', body: 'open' });
      await sleep(io.clock, 4_000);
    },
    (client) => client.jobs('mails').add('older', { delayMs: 4_000 }),
  );
  const counts = { mails: { sent: 5, finished: 3, older: 1, uncommitted: 1 } };
  expect(await world.run('west', replaying({ isDryRun: true }))).toEqual(counts);
  expect(await handledAt(world, 'west')).toEqual(['older']);

  expect(await world.run('west', replaying())).toEqual(counts);
  expect(await handledAt(world, 'west')).toEqual(['dead', 'due', 'retrying', 'waiting']);
  await world.pass(60_000);
  expect(await handledAt(world, 'west')).toEqual(['delayed']);
});

test('a committed job is replayed although an open transaction held it up', async () => {
  using world = await afterLosing(async (client, io) => {
    using database = new DatabaseSync(':memory:');
    const store = new SqliteOutcomes(database, { clock: io.clock });
    const producer = client.databaseProducer({ group: 'shop', store, deliveryTimeoutMs: 1_000 });
    const message = (body: string) => ({ topic: 'mails', orderingKey: 'ann', body });
    const hangAfterCommit = async (prepare: PrepareMessage): Promise<never> => {
      database.exec(await prepare(message('open'), { checkImmunityTimeInSeconds: 600 }));
      return new Promise(() => undefined);
    };
    void producer.sendInOwnTransaction(hangAfterCommit);
    await sleep(io.clock, 500);
    expect(await producer.sendInTransaction(message('held'), () => undefined)).toMatchObject({ offset: null });
  });
  expect(await world.run('west', replaying())).toEqual({ mails: { sent: 1, uncommitted: 1 } });
  expect(await handledAt(world, 'west')).toEqual(['held']);
});

test('a job that one group of workers had finished reaches only the other one', async () => {
  using world = await afterLosing(
    (client, io) => add(client, 'half done').then(() => workOff(client, io)),
    (client, io) => workOff(client, io, 'audit'),
  );
  await world.run('west', replaying());
  expect([await handledAt(world, 'west'), await handledAt(world, 'west', 'audit')]).toEqual([[], ['half done']]);
});

test.each([
  {},
  { delayMs: 3_600_000 },
  { replace: true, delayMs: 3_600_000 },
  { dedupUntil: 'finished' },
  { dedupUntil: 'started', delayMs: 3_600_000 },
  { dedupUntilFinishedBy: 'mails', dedupWindowMs: 3_600_000 },
] as const)('a job that the application has added again with its key is left out: %j', async (options) => {
  const addKeyed: Work = (client) => client.jobs('mails').add('welcome', { dedupKey: 'adä', ...options });
  using world = await afterLosing(addKeyed);
  await world.use(addKeyed);
  expect(await world.run('west', replaying())).toEqual({ mails: { duplicate: 1 } });
});

test.each([
  ['dedupUntil', { dedupKey: 'ada', dedupUntil: 'finished' }],
  ['dedupUntilFinishedBy', { dedupKey: 'ada', dedupUntilFinishedBy: 'mails', dedupWindowMs: 3_600_000 }],
] as const)('a dead letter does not take the key of a later job with %s', async (_, key) => {
  using world = await afterLosing(async (client, io) => {
    const jobs = client.jobs('mails');
    await jobs.add('dead', key);
    const worker = await jobs.work(() => Promise.reject(new NonRetryableError('refused')));
    await sleep(io.clock, 500);
    await worker.close();
    expect((await jobs.add('later', key)).duplicate).toBeFalsy();
  });
  expect(await world.run('west', replaying())).toEqual({ mails: { sent: 2 } });
  expect(await world.use((client) => client.jobs('mails').add('again', key))).toMatchObject({ duplicate: true });
  expect(await handledAt(world, 'west')).toEqual(['dead', 'later']);
});

test('a reminder that was moved in the tail replaces the one from before it', async () => {
  const remind =
    (day: string, replace: boolean): Work =>
    (client) =>
      client.jobs('mails').add(day, { dedupKey: 'lease', delayMs: 3_600_000, replace });
  using world = await afterLosing(remind('new day', true), remind('old day', false));
  expect(await world.run('west', replaying())).toEqual({ mails: { sent: 1 } });

  await world.use(async (client) => {
    expect(await client.jobs('mails').counts()).toMatchObject({ delayed: 1 });
    await client.jobs('mails').runNow({ dedupKey: 'lease' });
  });
  expect(await handledAt(world, 'west')).toEqual(['new day']);
});

test('a missing topic is named, and its messages follow once it exists', async () => {
  const create: Work = (client, io) => ensureTopic(io, client, 'orders', 1);
  using world = await afterLosing(async (client, io) => {
    await create(client, io);
    for (const topic of ['orders', 'mails']) await client.producer().send({ topic, body: 'lost' });
  });
  expect(await world.run('west', replaying())).toEqual({ orders: { refused: 1 }, mails: { sent: 1 } });
  await world.use(create);
  expect(await world.run('west', replaying())).toEqual({ orders: { sent: 1 }, mails: { present: 1 } });
});

test('a running worker gets the steps of a flow in order, although they lie in several broker groups', async () => {
  const steps = ['1', '2', '3', '4', '5', '6'];
  const addFlow: Work = async (client) => {
    const jobs = client.jobs('mails', { keepResult: true });
    let last = await jobs.add('0');
    for (const step of steps) last = await jobs.add(step, { after: [last], orderingKey: step });
  };
  using world = await afterLosing(addFlow, undefined, ['a', 'b']);
  const handled: string[] = [];
  world.client((client) => client.jobs('mails').work((job) => void handled.push(job.text())));
  world.beforeCall = (_, name) => name.includes('/replays/') && 500;
  await world.run('west', replaying());
  await world.pass(5_000);
  expect(handled).toEqual(['0', ...steps]);
});

test('a job stays back with the later ones of its key while its part is refused', async () => {
  const create: Work = (client, io) => ensureTopic(io, client, 'reports', 1);
  using world = await afterLosing(async (client, io) => {
    await create(client, io);
    const part = await client.jobs('reports').add('part', { keepResult: true });
    await client.jobs('mails').add('waiting', { after: [part], orderingKey: 'ada' });
    for (const orderingKey of ['ada', 'bob']) await client.jobs('mails').add('later', { orderingKey });
  });
  expect(await world.run('west', replaying())).toEqual({ reports: { refused: 1 }, mails: { sent: 1, refused: 2 } });
  await world.use(create);
  expect(await world.run('west', replaying())).toEqual({ reports: { sent: 1 }, mails: { sent: 2, present: 1 } });
});

test('a replay goes on in short steps through a large batch that needs no send', async () => {
  using world = await afterLosing((client) =>
    client.jobs('mails').addMany(MANY.map((body) => ({ body, orderingKey: 'one' }))),
  );
  const steps: number[] = [];
  await world.run('west', replaying({ isDryRun: true, onProgress: (text) => steps.push(Number.parseInt(text, 10)) }));
  expect(steps).toEqual(expect.arrayContaining([64, 128, 192]));
});

test('a killed replay and two more at once send each job once', async () => {
  using world = await afterLosing((client) => add(client, ...MANY));
  const stored = () =>
    world
      .leader('west')
      ?.stateMachine?.topics.named('mails')
      ?.queues.reduce((sum, { nextOffset }) => sum + nextOffset, 0) ?? 0;
  world.machine('west-a1').disk.faults.latencyMs = 20;
  const first = world.launch('west', replaying());
  await world.until('it has sent some', () => stored() > 0);
  world.kill(first.host);
  expect(stored()).toBeLessThan(MANY.length);

  const both = [world.launch('west', replaying()), world.launch('west', replaying())];
  await world.until('both end', () => both.every(({ outcome }) => outcome[0]?.status === 'fulfilled'));
  expect(stored()).toBe(MANY.length);
});

test('a replay after the fail-back repeats nothing, although the brokers no longer have the jobs', async () => {
  using world = await afterLosing((client) => add(client, 'lost'));
  await world.run('west', replaying());
  await world.use((client, io) =>
    client
      .admin()
      .deleteTopic('mails')
      .then(() => ensureTopic(io, client, 'mails', 2)),
  );
  await world.untilFollowing('east');
  await world.run('east', planned);
  await world.use((client) => add(client, 'not', 'lost'));
  await world.pass(5_000);
  expect(await world.run('east', replaying())).toEqual({ mails: { present: 1 } });
});

test('after a take-back, it sends what the promoted site had stored', async () => {
  using world = await afterTakeBack();
  expect(await world.run('east', replaying())).toEqual({ mails: { sent: 1, finished: 1 } });
  expect(await handledAt(world, 'east')).toEqual(['waiting']);
});

async function afterTakeBack() {
  const world = await installed();
  await world.run('west', forced);
  await world.use((client, io) => add(client, 'finished').then(() => workOff(client, io)), ['west']);
  await world.use((client) => add(client, 'waiting'), ['west']);
  await world.pass(2_000);
  world.kill('west-a1');
  await resume(world, 'east', true);
  await world.until('east has claimed the group', () => world.count('group claimed') === 1);
  return world;
}
