import { expect, onTestFinished, test } from 'vitest';
import { AdminSession } from '../../../../src/cli/connection/admin-session.ts';
import { closedIn, planUpdate } from '../../../../src/client/admin/topics/topic-plan.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { cli } from '../../../tools/support/cli/run.ts';
import { TestCluster } from '../../e2e/test-cluster.ts';

test('a stopped group misses nothing in a further broker group, and cluster check names a limit that is missing there', async () => {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  const client = cluster.client({ logger: false });
  const admin = client.admin();
  await admin.createTopic('mails', { queues: 1 }, ['a']);
  await admin.resetOffset('mailer', { topic: 'mails', brokerName: 'a', queueId: 0 }, 0);
  await admin.limitGroup('mailer', 'mails', { concurrency: 6 });
  await cluster.json('topic', 'update', 'mails', '--group', 'b', '--queues', '1');
  const queue = { topic: 'mails', brokerName: 'b', queueId: 0 };
  const later = cluster.client();
  await expect.poll(() => later.pullConsumer().queues('mails')).toHaveLength(2);
  await later.producer().sendBatch(['1', '2', '3', '4', '5'].map((body) => ({ topic: 'mails', queue, body })));
  await using worker = later.popConsumer({ group: 'mailer', topic: 'mails', consumeFromWhere: 'last' });
  expect((await worker.pop()).map((job) => job.text())).toEqual(['1', '2', '3']);
  expect((await cluster.cli('cluster', 'check')).stdout).not.toContain('disagree');

  using session = await AdminSession.connect({ endpoints: cluster.local.endpoints });
  const limit = { topic: 'mails', messages: 0, perMs: 1_000, concurrency: 0, part: 0, parts: 1 };
  await session.port.askLeader('b', Op.groupLimit, { group: 'mailer', limit });
  expect(await cluster.cli('cluster', 'check')).toMatchObject({
    exit: 1,
    stdout: expect.stringContaining('Broker groups disagree: the limit of mailer on mails. It is missing in b.'),
  });
});

test('a job queue gets one broker group, and another one in a drain', async () => {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  const client = cluster.client({ logger: false });
  const openGroups = async (topic: string) =>
    (await client.admin().topics([topic]))[0]?.placement.flatMap(({ brokerName, perm }) =>
      perm === undefined ? brokerName : [],
    );
  await cluster.json('topic', 'create', 'mails', '--workers');
  await cluster.json('topic', 'create', 'wide', '--workers', '--spread');
  expect([await openGroups('mails'), await openGroups('wide')]).toEqual([['a'], ['a', 'b']]);
  const mails = client.jobs('mails');
  await mails.add('old', { orderingKey: 'ann' });
  await mails.limit({ concurrency: 4 });
  await mails.add('later', { delayMs: 3_600_000 });
  await mails.setSchedule('digest', { everyMs: 3_600_000, job: { body: 'x' } });
  await cluster.json('topic', 'update', 'mails', '--queues', '10');

  expect(await cluster.cli('cluster', 'drain', 'a')).toMatchObject({
    exit: 0,
    stdout: 'drained a: 2 topics changed, 1 schedule moved\n',
  });
  expect([await openGroups('mails'), await openGroups('wide')]).toEqual([['b'], ['b']]);
  expect(await mails.add('next')).toMatchObject({ brokerName: 'b' });
  const ran: string[] = [];
  await using _worker = await mails.work((job) => void ran.push(job.text()));
  await expect.poll(() => ran.toSorted((a, b) => a.localeCompare(b))).toEqual(['next', 'old']);

  await mails.add('later', { delayMs: 3_600_000 });
  expect((await cluster.cli('cluster', 'drain', 'a', '--undo')).stderr).toMatch(/^moved 2 delayed messages\n$/m);
  expect([await openGroups('mails'), await openGroups('wide')]).toEqual([['a'], ['a', 'b']]);
  expect(await cluster.json('topic', 'move', 'mails', '--to', 'b')).toMatchObject({
    moved: { schedules: 1, delayedJobs: 2 },
  });
  for (const home of ['a', 'b']) {
    const file = JSON.stringify({ topics: [{ name: 'mails', queues: { [home]: 10 } }] });
    const applied = await cli(
      ['definitions', 'apply', '-'],
      { LEDGERMQ_ENDPOINT: cluster.local.endpoints.join() },
      file,
    );
    expect(applied).toMatchObject({ exit: 0, stdout: 'no changes\n' });
    expect(applied.stderr.includes('one that the queue has left')).toBe(home === 'a');
  }
});

test('when its lost broker group is given up, a job queue goes on in another one, for the clients that run', async () => {
  const wait = { timeout: 60_000, interval: 250 };
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  await cluster.json('topic', 'create', 'mails', '--workers', '--group', 'b');
  const mails = cluster.client({ logger: false }).jobs('mails');
  const ran: string[] = [];
  await using _worker = await mails.work((job) => void ran.push(job.text()));
  await mails.add('never', { delayMs: 3_600_000 });
  // Group a learns of the queue by gossip, and can replace only what it knows.
  const knownToA = async () => {
    using session = await AdminSession.connect({ endpoints: cluster.local.endpoints });
    return (await session.leader(Op.topicList, { topics: [], confinedTo: 'b' }, 'a')).body.confined?.map(
      ({ topic }) => topic,
    );
  };
  await expect.poll(knownToA, wait).toEqual(['mails']);
  await cluster.local.kill(1, 'b');
  const replicasOfB = async () => {
    using session = await AdminSession.connect({ endpoints: cluster.local.endpoints });
    return session.broker('b').replicas;
  };
  await expect.poll(replicasOfB, wait).toEqual([]);

  expect(await cluster.cli('cluster', 'remove', 'b', '--force')).toMatchObject({
    exit: 0,
    stderr: expect.stringContaining('go on empty in other broker groups: mails\n'),
  });
  expect(await mails.add('next')).toMatchObject({ brokerName: 'a' });
  await expect.poll(() => ran, wait).toEqual(['next']);
  // Both need an answer of every broker group in the routes.
  const definitions = JSON.stringify({ groupLimits: [{ group: 'mails', topic: 'mails', concurrency: 1 }] });
  const applied = await cli(
    ['definitions', 'apply', '-'],
    { LEDGERMQ_ENDPOINT: cluster.local.endpoints.join() },
    definitions,
  );
  expect(applied).toMatchObject({ exit: 0 });
  await expect(cluster.client().jobs('other').add('x')).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });

  await cluster.local.restart(1, undefined, 'b');
  const check = async () => (await cluster.cli('cluster', 'check')).stdout;
  await expect.poll(check, wait).toContain('Broker group b was given up, and takes no part');
  expect(await cluster.cli('cluster', 'drain', 'b', '--undo')).toMatchObject({ exit: 0 });
  expect(await cluster.cli('topic', 'create', 'again', '--group', 'b')).toMatchObject({ exit: 0 });
}, 180_000);

test('running clients follow a lost job queue that no other broker group knew, once it is created again', async () => {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  await cluster.json('topic', 'create', 'events');
  await cluster.local.kill(1, 'a');
  await cluster.json('topic', 'create', 'mails', '--workers', '--group', 'b');
  const ran: string[] = [];
  const mails = cluster.client({ logger: false, routeRefreshMs: 1_000 }).jobs('mails');
  await using _worker = await mails.work((job) => void ran.push(job.text()));
  await cluster.local.kill(1, 'b');
  await cluster.local.restart(1, undefined, 'a');

  const removed = await cluster.cli('cluster', 'remove', 'b', '--force');
  expect(removed).toMatchObject({
    exit: 0,
    stderr: expect.stringContaining('its clients fail until you create it again'),
  });
  expect(removed.stderr).not.toContain('mails');
  await cluster.json('topic', 'create', 'mails', '--workers');
  await cluster.client().jobs('mails').add('next');
  await expect.poll(() => ran, { timeout: 60_000 }).toEqual(['next']);
  expect(await mails.add('last')).toMatchObject({ brokerName: 'a' });
}, 180_000);

test('a drain names the dead letters of the broker group, and they hold up its removal', async () => {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  await cluster.cli('topic', 'create', 'mails', '--workers', '--group', 'a');
  const mails = cluster.client({ logger: false }).jobs('mails');
  await mails.add('ann');
  const failing = await mails.work(() => Promise.reject(new Error('down')), { maxAttempts: 1 });
  await mails.idle();
  await failing.close();

  const stderr = expect.stringContaining('broker group a has dead letters of the consumer groups mails (1)');
  expect(await cluster.cli('cluster', 'drain', 'a')).toMatchObject({ exit: 0, stderr });
  expect(await cluster.cli('cluster', 'remove', 'a')).toMatchObject({ exit: 1, stderr });
  expect(await cluster.cli('dlq', 'replay', 'mails', '--all', '--not-replayed', '--own-group-only')).toMatchObject({
    exit: 0,
  });
  expect(await cluster.cli('cluster', 'remove', 'a')).toMatchObject({
    exit: 0,
    stderr: expect.not.stringContaining('dead letters'),
  });
  expect(await mails.counts()).toMatchObject({ waiting: 1, deadLetter: 0 });
});

test('results hold up a removal, and their default retention is no definition', async () => {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  const env = { LEDGERMQ_ENDPOINT: cluster.local.endpoints.join() };
  await cli(['topic', 'create', 'parts', '--workers', '--group', 'a'], env);
  const parts = cluster.client({ logger: false }).jobs('parts', { keepResult: true });
  const worker = await parts.work(() => 1);
  await parts.outcome(await parts.add('ann'));
  await worker.close();

  const stdout = expect.not.stringContaining('RESULTS');
  expect(await cli(['retention', 'list'], env)).toMatchObject({
    stdout,
    stderr: expect.stringContaining('default at a: 1800 h'),
  });
  expect(await cli(['definitions', 'export'], env)).toMatchObject({ exit: 0, stdout });
  const shorter = JSON.stringify({ retentions: [{ name: '%RESULTS%', retentionMs: '75m', maxBytes: '2GiB' }] });
  expect((await cli(['definitions', 'apply', '-'], env, shorter)).stderr).toContain('lowering retentionMs');

  const stderr = expect.stringContaining(
    'has results of jobs (1), which cannot move\nThese job queues keep results there: parts.',
  );
  expect(await cli(['cluster', 'drain', 'a'], env)).toMatchObject({ exit: 0, stderr });
  expect(await cli(['cluster', 'remove', 'a'], env)).toMatchObject({ exit: 1, stderr });
  expect(await cli(['cluster', 'remove', 'a', '--force'], env)).toMatchObject({
    exit: 0,
    stderr: expect.stringContaining('given up with a: it keeps 1 result of jobs'),
  });
});

test('a repeat of definitions apply opens the queues that an interrupted one has left closed, but not drained ones', async () => {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  await cluster.json('topic', 'create', 'events', '--group', 'a');
  using session = await AdminSession.connect({ endpoints: cluster.local.endpoints });
  const topics = session.topics();
  const described = await topics.describe(['events']);
  await topics.put(closedIn(planUpdate('events', described, { queues: 8 }, ['b']), ['b']), described);

  const openAfterApply = async () => {
    const file = JSON.stringify({ topics: [{ name: 'events', queues: { a: 8, b: 8 } }] });
    expect(
      await cli(['definitions', 'apply', '-'], { LEDGERMQ_ENDPOINT: cluster.local.endpoints.join() }, file),
    ).toMatchObject({
      exit: 0,
    });
    return (await topics.describe(['events']))[0]?.placement.flatMap(({ brokerName, perm }) =>
      perm === undefined ? brokerName : [],
    );
  };
  expect(await openAfterApply()).toEqual(['a', 'b']);
  await cluster.json('cluster', 'drain', 'b');
  expect(await openAfterApply()).toEqual(['a']);
});
