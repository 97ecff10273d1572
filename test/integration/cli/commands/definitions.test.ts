import { writeFileSync } from 'node:fs';
import { expect, onTestFinished, test } from 'vitest';
import { AdminSession } from '../../../../src/cli/connection/admin-session.ts';
import { LedgerClient } from '../../../../src/index.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { cli, type Ran } from '../../../tools/support/cli/run.ts';
import { TestCluster, until } from '../../e2e/test-cluster.ts';
import { linesIn, SecureBroker } from '../../reader/secure-broker.ts';

const SLOW = { timeout: 180_000 };
const STATE_ONLY = { keepResultIn: 'audit', stateOnly: true };
const USER = { name: 'billing', permissions: [{ resource: 'Topic:orders', actions: ['Sub'] }] };
const FILE = {
  quotas: [{ client: 'batch-*', each: true, bytesPerSecond: '1MiB' }],
  topics: [
    { name: 'orders', queues: 2, messageType: 'fifo', replication: 'all' },
    { name: 'audit', queues: 1 },
  ],
  retentions: [{ name: 'audit', retentionMs: '30d', maxBytes: '1GiB' }],
  backlogs: [{ topic: 'audit', policy: 'drop' }],
  groupSettings: [{ group: 'mailer', maxAttempts: 5, retryDelaysMs: ['1s', 2_000] }],
  groupLimits: [{ group: 'mailer', topic: 'orders', messages: 100, perMs: '1m' }],
  schedules: [
    {
      name: 'close',
      topic: 'audit',
      everyMs: '1d',
      startAt: '2100-01-01T01:00+01:00',
      message: { body: { n: 1 }, ttlMs: '1h', ...STATE_ONLY },
    },
  ],
  users: [{ ...USER, passwordFile: 'billing-password' }],
};

async function started(): Promise<{
  broker: SecureBroker;
  run(command: string, file: object, ...flags: string[]): Promise<Ran>;
}> {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  writeFileSync(broker.path('billing-password'), 'first\n', { mode: 0o600 });
  const run = (command: string, file: object, ...flags: string[]): Promise<Ran> => {
    writeFileSync(broker.path('definitions.json'), JSON.stringify(file));
    return cli(['definitions', command, broker.path('definitions.json'), ...flags], {
      ...broker.env,
      SECOND: 'second',
    });
  };
  return { broker, run };
}

test('a file is applied once, exported without passwords, and changes show as drift', SLOW, async () => {
  const { broker, run } = await started();
  const created =
    '+ quota of client batch-*\n+ topic orders\n+ topic audit\n+ retention audit\n+ backlog policy of audit\n+ settings of group mailer\n+ limit of group mailer on orders\n+ schedule close of audit\n+ user billing\n';
  expect(await run('diff', FILE)).toMatchObject({ exit: 1, stdout: created });
  expect(await run('apply', FILE)).toMatchObject({ exit: 0, stdout: created });
  expect(await run('apply', FILE)).toMatchObject({ exit: 0, stdout: 'no changes\n' });

  const exported = JSON.parse((await broker.cli('definitions', 'export')).stdout);
  expect(exported).toMatchObject({
    quotas: [{ client: 'batch-*', each: true, bytesPerSecond: 2 ** 20 }],
    topics: [{ name: 'audit', replication: 'quorum' }, FILE.topics[0]],
    retentions: [{ name: 'audit', retentionMs: 30 * 86_400_000, maxBytes: 2 ** 30 }],
    backlogs: FILE.backlogs,
    groupSettings: [{ group: 'mailer', maxAttempts: 5, retryDelaysMs: [1_000, 2_000] }],
    groupLimits: [{ group: 'mailer', topic: 'orders', messages: 100, perMs: 60_000 }],
    schedules: [
      {
        everyMs: 86_400_000,
        startAt: Date.UTC(2100, 0, 1),
        missed: 'once',
        message: { body: '{"n":1}', ttlMs: 3_600_000, ...STATE_ONLY },
      },
    ],
    users: [USER],
  });
  expect(JSON.stringify(exported)).not.toMatch(/password|storedKey/i);
  expect(await run('diff', exported)).toMatchObject({ exit: 0, stdout: 'no differences\n' });

  const next = { topics: [{ name: 'orders', queues: 3, perm: 'r' }], users: [{ ...USER, passwordVariable: 'SECOND' }] };
  const changed = await run('apply', next);
  expect(changed.stdout).toBe(
    '~ topic orders\n    queues: {"a":2} → {"a":3}\n    perm: "rw" → "r"\n    messageType: "fifo" → "normal"\n~ user billing\n    password\n',
  );
  expect(await run('diff', next)).toMatchObject({ exit: 1, stdout: '- topic audit\n' });
  writeFileSync(broker.path('billing-password'), 'second');
  await broker.login('billing', 'billing', broker.path('billing-password'));
  expect(await broker.cli('definitions', 'export', '--context', 'billing')).toMatchObject({
    exit: 1,
    stderr: expect.stringContaining('--only'),
  });
  expect((await broker.cli('definitions', 'export', '--context', 'billing', '--only', 'topics')).stdout).toContain(
    '"orders"',
  );
});

test('nothing is changed if one change is not allowed', SLOW, async () => {
  const { broker, run } = await started();
  await run('apply', { ...FILE, users: [{ name: 'boss', type: 'super', passwordFile: 'billing-password' }] });
  await broker.client.producer().send({ topic: 'audit', body: 'precious' });
  await broker.login('boss', 'boss', broker.path('billing-password'));
  const before = (await broker.cli('definitions', 'export')).stdout;
  const topics = [{ name: 'new' }, { name: 'orders', queues: 1 }, { name: 'far', queues: { z: 1 } }];
  const groupLimits = [{ group: 'g', topic: 'typo', concurrency: 1 }];
  const refused = await run(
    'apply',
    { topics, groupLimits, users: [{ name: 'u', passwordVariable: 'UNSET' }] },
    '--prune',
    '--context',
    'boss',
  );
  expect(refused.exit).toBe(2);
  for (const reason of [
    'queues cannot be removed',
    'no broker group z',
    'UNSET is not set',
    'has the topic typo',
    'it has 1 message; add --force',
    'user boss: this command runs as',
  ])
    expect(refused.stderr).toContain(reason);
  expect((await run('apply', { users: [{ name: 'boss' }] }, '--context', 'boss')).stderr).toContain(
    'would lock itself out',
  );
  expect((await broker.cli('definitions', 'export')).stdout).toBe(before);

  const none = {
    topics: [],
    quotas: [],
    retentions: [],
    backlogs: [],
    groupSettings: [],
    groupLimits: [],
    schedules: [],
  };
  expect((await run('apply', none, '--prune', '--force')).exit).toBe(0);
  expect(JSON.parse((await broker.cli('definitions', 'export')).stdout)).toMatchObject({
    ...none,
    users: [{ name: 'boss' }],
  });
});

test('shortening the retention of a topic with messages needs --force', SLOW, async () => {
  const { broker, run } = await started();
  const apply = (retentionMs: string, maxBytes: number, ...flags: string[]): Promise<Ran> =>
    run(
      'apply',
      { topics: [{ name: 'audit', queues: 1 }], retentions: [{ name: 'audit', retentionMs, maxBytes }] },
      ...flags,
    );
  expect([(await apply('90d', 900)).exit, (await apply('30d', 900)).exit]).toEqual([0, 0]);
  await broker.client.producer().send({ topic: 'audit', body: 'x' });
  expect(await apply('6m', 900)).toMatchObject({
    exit: 2,
    stderr: expect.stringContaining('retentionMs from 2592000000 to 360000'),
  });
  expect(await apply('30d', 50)).toMatchObject({ exit: 2, stderr: expect.stringContaining('maxBytes from 900 to 50') });
  expect([(await apply('60d', 900)).exit, (await apply('6m', 50, '--force')).exit]).toEqual([0, 0]);
});

test('--partial makes the changes that need no --force, and fails with the others', SLOW, async () => {
  const { broker, run } = await started();
  const fileOf = (retentionMs: number, policy: string, maxAttempts: number) => ({
    topics: [{ name: 'audit' }],
    retentions: [{ name: 'audit', retentionMs, maxBytes: 900 }],
    backlogs: [{ topic: 'audit', policy }],
    groupSettings: [{ group: 'mailer', maxAttempts }],
  });
  const exported = async () => JSON.parse((await broker.cli('definitions', 'export')).stdout);
  await run('apply', fileOf(9e9, 'keep', 9));
  await broker.client.producer().send({ topic: 'audit', body: 'x' });

  const older = fileOf(3e9, 'drop', 3);
  expect((await run('apply', { ...older, jobQueues: [{ topic: 'typo' }] }, '--partial')).exit).toBe(2);
  expect(await exported()).toMatchObject(fileOf(9e9, 'keep', 9));

  const stderr = expect.stringMatching(/except these:\n +retention audit: .*\n +backlog policy of audit: /);
  expect(await run('apply', older, '--partial')).toMatchObject({ exit: 2, stderr });
  expect(await exported()).toMatchObject(fileOf(9e9, 'keep', 3));
});

test(
  '--keep-queues keeps further queues and broker groups, adds missing queues, and opens no drained group',
  SLOW,
  async () => {
    const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
    onTestFinished(() => cluster.stop());
    const { endpoints } = cluster.local;
    using session = await AdminSession.connect({ endpoints });
    await until('both groups are known', () => session.brokers.length === 2);
    const apply = async (queues: number | object) => {
      const file = JSON.stringify({ topics: [{ name: 'orders', queues }] });
      expect(
        await cli(['definitions', 'apply', '-', '--keep-queues', '--endpoint', String(endpoints)], {}, file),
      ).toMatchObject({ exit: 0 });
      return (await session.topics().describe(['orders']))[0]?.placement;
    };

    await apply({ a: 1, b: 8 });
    expect(await apply({ a: 2 })).toMatchObject([{ queues: 2 }, { queues: 8 }]);
    expect(await apply(4)).toMatchObject([{ queues: 4 }, { queues: 8 }]);
    await cluster.cli('cluster', 'drain', 'a');
    expect(await apply(6)).toMatchObject([{ queues: 4, perm: 4 }, { queues: 8 }]);
  },
);

test(
  'with two broker groups, placements are kept, a group that differs is mended, and messages keep their queues',
  SLOW,
  async () => {
    const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
    onTestFinished(() => cluster.stop());
    const { endpoints } = cluster.local;
    const piped = (input: string, ...args: string[]): Promise<Ran> =>
      cli([...args, '-', '--endpoint', String(endpoints)], {}, input);
    using session = await AdminSession.connect({ endpoints });
    await until('both groups are known', () => session.brokers.length === 2);
    const topics = [
      { name: 'copy', queues: { a: 1, b: 3 } },
      { name: 'even', queues: 2 },
      { name: 'one', queues: { b: 1 } },
    ];
    const file = JSON.stringify({
      topics,
      groupLimits: [{ group: 'g', topic: 'one', concurrency: 2 }],
      quotas: [{ client: 'x', connections: 1 }],
    });
    expect((await piped(file, 'definitions', 'apply')).exit).toBe(0);
    expect(JSON.parse((await cluster.cli('definitions', 'export', '--only', 'topics')).stdout)).toMatchObject({
      topics,
    });
    await session.leader(Op.quotaRemove, { kind: 'client', name: 'x' }, 'b');
    expect((await piped(file, 'definitions', 'apply')).stdout).toBe('~ quota of client x\n    broker groups differ\n');
    expect((await piped(file, 'definitions', 'diff')).exit).toBe(0);
    await cluster.cli('topic', 'update', 'one', '--group', 'a', '--queues', '1');
    expect((await piped(file, 'definitions', 'diff', '--only', 'groupLimits')).exit).toBe(0);
    await session.leader(
      Op.groupLimit,
      { group: 'g', limit: { topic: 'one', messages: 0, perMs: 1, concurrency: 0, part: 0, parts: 1 } },
      'a',
    );
    expect((await piped(file, 'definitions', 'apply', '--only', 'groupLimits')).stdout).toContain(
      'on one\n    broker groups differ',
    );
    expect((await piped(file, 'definitions', 'diff', '--only', 'groupLimits')).exit).toBe(0);

    const places = [
      { brokerName: 'a', queueId: 0 },
      { brokerName: 'b', queueId: 0 },
      { brokerName: 'b', queueId: 2 },
    ];
    await piped(places.map((place) => JSON.stringify({ ...place, body: 'x' })).join('\n'), 'message', 'import', 'copy');
    expect(linesIn((await cluster.cli('message', 'export', 'copy')).stdout)).toMatchObject(places);
    expect(linesIn((await cluster.cli('message', 'export', 'copy', '--broker-group', 'b')).stdout)).toHaveLength(2);
  },
);

test('operators register job queues, also for a user who may only send', SLOW, async () => {
  const { broker, run } = await started();
  const web = { name: 'web', permissions: [{ resource: 'Topic:*', actions: ['Pub'] }], passwordVariable: 'SECOND' };
  const file = { topics: [{ name: 'mails' }, { name: 'texts' }], jobQueues: [{ topic: 'mails' }], users: [web] };
  expect((await run('apply', file)).stdout).toContain('+ job queue mails of group mails\n');
  expect((await run('apply', file)).stdout).toBe('no changes\n');

  const where = { endpoints: `wss://127.0.0.1:${broker.broker.port}`, tls: { ca: broker.path('ca.pem') } };
  const warnings: string[] = [];
  const logger = { warn: (text: string) => void warnings.push(text) };
  await using sender = new LedgerClient({ ...where, credentials: { user: 'web', password: 'second' }, logger });
  for (const queue of ['mails', 'texts']) await sender.jobs(queue).add('hello');
  expect(warnings).toEqual([]);
  for (const queue of ['mails', 'texts'])
    await expect(sender.jobs(queue).work(() => {})).rejects.toMatchObject({ code: 'NO_PERMISSION' });
  await using stranger = new LedgerClient({ ...where, credentials: { user: 'web', password: 'wrong' }, logger: false });
  await expect(stranger.jobs('texts').work(() => {})).rejects.toMatchObject({ code: 'AUTHENTICATION_FAILED' });

  expect(await broker.cli('topic', 'create', 'texts', '--workers')).toMatchObject({ exit: 0 });
  await sender.jobs('texts').add('hello');
  expect(await broker.client.admin().lag('texts')).toBe(2);
  const second = ['topic', 'create', 'texts', '--workers', 'audit'];
  expect(await broker.cli(...second)).toMatchObject({ exit: 1, stderr: expect.stringContaining('workers (texts)') });
  expect(await broker.cli(...second, '--from', 'last')).toMatchObject({ exit: 0 });
  expect(JSON.parse((await broker.cli('definitions', 'export')).stdout).jobQueues).toEqual([
    { topic: 'mails', group: 'mails' },
    { topic: 'texts', group: 'audit', consumeFromWhere: 'first' },
    { topic: 'texts', group: 'texts', consumeFromWhere: 'first' },
  ]);
  expect(await run('apply', file, '--prune')).toMatchObject({
    exit: 2,
    stderr: expect.stringContaining('add --force'),
  });
  await run('apply', file, '--prune', '--force');
  expect((await run('diff', file)).stdout).toBe('no differences\n');
});

test('a topic that has grown keeps its queues if the file gives no number', SLOW, async () => {
  const { broker, run } = await started();
  await run('apply', { topics: [{ name: 'grown' }, { name: 'small', queues: 1 }] });
  await broker.cli('topic', 'update', 'grown', '--queues', '16');
  const topics = [{ name: 'grown', perm: 'r' }, { name: 'small' }];
  expect(await run('apply', { topics })).toMatchObject({ exit: 0, stdout: '~ topic grown\n    perm: "rw" → "r"\n' });
  expect(JSON.parse((await broker.cli('definitions', 'export')).stdout).topics).toMatchObject([
    { queues: 16 },
    { queues: 1 },
  ]);
});

test('the first check finds what the brokers would refuse after earlier changes of the file', SLOW, async () => {
  const { broker, run } = await started();
  await run('apply', { topics: [{ name: 'texts' }], jobQueues: [{ topic: 'texts' }] });
  await broker.client.consumer({ group: 'stream', topic: 'texts', handler: () => {} }).start();
  const before = (await broker.cli('definitions', 'export')).stdout;
  const refused = await run('apply', {
    topics: [{ name: 'mails' }],
    jobQueues: [{ topic: 'mails' }, { topic: 'mails', group: 'archive' }, { topic: 'texts', group: 'audit' }],
    groupLimits: [{ group: 'stream', topic: 'texts', concurrency: 1 }],
    schedules: [{ name: 'urgent', topic: 'mails', everyMs: '1d', message: { priority: 3 } }],
    users: [{ name: 'java', rocketmqClients: true, passwordVariable: 'SECOND' }],
  });
  expect(refused).toMatchObject({ exit: 2, stdout: '' });
  for (const reason of [
    'of group archive: the file gives mails the workers mails',
    'of group audit: topic texts already has a group of workers (texts)',
    'group stream has stream consumers',
    'mails has no priorities',
    'user java: rocketmqClients needs the setting signingKeyFile',
  ])
    expect(refused.stderr).toContain(reason);
  expect((await broker.cli('definitions', 'export')).stdout).toBe(before);
});

test('with two broker groups, a new job queue is in one, unless the file names both', SLOW, async () => {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  const apply = (file: object, ...flags: string[]): Promise<Ran> =>
    cli(
      ['definitions', 'apply', '-', ...flags, '--endpoint', String(cluster.local.endpoints)],
      {},
      JSON.stringify(file),
    );
  const file = {
    topics: [{ name: 'events' }, { name: 'mails', queues: 2 }, { name: 'spread', queues: { a: 2, b: 2 } }],
    jobQueues: [{ topic: 'mails' }, { topic: 'spread' }],
  };
  const limited = (topic: string): object => ({ ...file, groupLimits: [{ group: topic, topic, concurrency: 1 }] });
  expect(await apply(limited('spread'))).toMatchObject({
    exit: 2,
    stdout: '',
    stderr: expect.stringContaining('at least 2'),
  });
  expect(await apply(file, '--only', 'topics')).toMatchObject({ exit: 0 });
  expect(await apply(limited('mails'))).toMatchObject({ exit: 0 });
  expect((await cluster.client().admin().topics(['mails']))[0]?.placement).toHaveLength(1);
  const [events, mails, spread] = JSON.parse((await cluster.cli('definitions', 'export')).stdout).topics;
  expect([events.queues, mails.queues, spread.queues]).toEqual([8, 2, { a: 2, b: 2 }]);

  expect(await cluster.cli('cluster', 'drain', 'b')).toMatchObject({ exit: 0 });
  const late = await apply({ topics: [{ name: 'first' }, { name: 'second', queues: { b: 1 } }] });
  expect(late).toMatchObject({ exit: 2, stdout: '', stderr: expect.stringContaining('broker group b is drained') });
});

test('an export stays applicable while a broker group is drained and removed', SLOW, async () => {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  await cluster.json('topic', 'create', 'events');
  await cluster.json('topic', 'create', 'mails', '--workers', '--group', 'b');
  await cluster.json('topic', 'create', 'spread', '--workers', '--spread');
  const mails = cluster.client().jobs('mails');
  await mails.limit({ concurrency: 4 });
  await mails.setSchedule('digest', { everyMs: 86_400_000, job: { body: 'x' } });
  const exported = async (...flags: string[]) => (await cluster.cli('definitions', 'export', ...flags)).stdout;
  const files = [await exported(), await exported('--only', 'topics')];
  // Without the section of job queues, one number would spread the queue.
  expect(files.map((file) => JSON.parse(file).topics[1].queues)).toEqual([8, { b: 8 }]);
  const apply = (file?: string) =>
    cli(['definitions', 'apply', '-', '--endpoint', String(cluster.local.endpoints)], {}, file);
  for (const step of ['drain', 'remove']) {
    await cluster.json('cluster', step, 'b');
    files.push(await exported());
    for (const file of files) expect(await apply(file)).toMatchObject({ exit: 0, stdout: 'no changes\n' });
  }
  expect((await apply(files[1])).stderr).toMatch(/topic mails is in a, not b: .*\n.*topic spread is in a, not a, b: /);
});
