/** Senders and workers with only the permissions that the manual names, in a cluster of two broker groups. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LocalCluster } from '../../../src/cli/local/local-cluster.ts';
import { LedgerClient } from '../../../src/index.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { cli, type Ran } from '../../tools/support/cli/run.ts';

const PASSWORD = 'a password for all';
const PERMISSIONS = {
  sender: ['Pub Topic:q*'],
  worker: ['Sub Topic:q*', 'Sub Group:q*'],
  reader: ['Sub Topic:q*'],
  support: ['Pub,Sub Topic:q*', 'Get Group:q*'],
  operator: ['All Topic:q*', 'All Group:*'],
};
type User = keyof typeof PERMISSIONS | 'admin';

const stack = new AsyncDisposableStack();
const denied = { code: 'NO_PERMISSION' };
let run: (user: User, ...args: string[]) => Promise<Ran>;
let admin: LedgerClient;
let sender: LedgerClient;
let worker: LedgerClient;
let reader: LedgerClient;

beforeAll(async () => {
  const dir = mkdtempSync(join(tmpdir(), 'ledgermq-least-'));
  stack.defer(() => rmSync(dir, { recursive: true, force: true }));
  const file = join(dir, 'password');
  writeFileSync(file, PASSWORD, { mode: 0o600 });
  const settings = { segmentBytes: '16MiB', clientAccess: 'enforce', adminPasswordFile: file, autoCreateTopics: 'off' };
  const { endpoints } = stack.use(
    await LocalCluster.start({ dir, groups: 2, replicas: 1, settings, readyTimeoutMs: 120_000 }),
  );
  run = (user, ...args) =>
    cli(args, { LEDGERMQ_ENDPOINT: endpoints.join(), LEDGERMQ_USER: user, LEDGERMQ_PASSWORD_FILE: file });
  for (const [name, entries] of Object.entries(PERMISSIONS)) {
    const allowed = entries.flatMap((entry) => ['--allow', entry]);
    expect(await run('admin', 'user', 'create', name, '--password-file', file, ...allowed)).toMatchObject({ exit: 0 });
  }

  const connect = (user: User): LedgerClient =>
    stack.use(new LedgerClient({ endpoints, credentials: { user, password: PASSWORD }, logger: false }));
  admin = connect('admin');
  sender = connect('sender');
  worker = connect('worker');
  reader = connect('reader');
}, 180_000);
afterAll(() => stack.disposeAsync());

/** The broker groups that know a consumer group. */
const knowing = (group: string): Promise<string[]> =>
  admin
    .admin()
    .inspectGroup(group)
    .then(
      ({ parts }) => parts.map(({ brokerName }) => brokerName),
      (error) => (error.code === 'GROUP_NOT_FOUND' ? [] : Promise.reject(error)),
    );

describe('a user who may only send', { timeout: 60_000 }, () => {
  test.each([undefined, 'first', 'last'] as const)('registers an unread queue that begins at %s', async (from) => {
    const name = `q-unread-${from}`;
    await admin.admin().createTopic(name);
    const job = await sender.jobs(name, from === undefined ? {} : { consumeFromWhere: from }).add('x');
    expect(await knowing(name)).toEqual(['a', 'b']);
    expect(await admin.jobs(name).state(job)).toMatchObject({ state: 'waiting' });
  });

  test('replaces a delayed job and a waiting one', async () => {
    const name = 'q-replace';
    await admin.admin().createTopic(name);
    const queue = sender.jobs(name);
    const key = { dedupKey: 'k', replace: true };
    const added = [await queue.add('delayed', { ...key, delayMs: 3_600_000 }), await queue.add('waiting', key)];
    added.push(await queue.add('last', key));

    const states = await Promise.all(added.map(async (job) => (await admin.jobs(name).state(job))?.state));
    expect(states).toEqual(['removed', 'removed', 'waiting']);
  });

  test('finds the newest job of a key that is free again', async () => {
    await admin.admin().createTopic('q-newest');
    const key = { dedupKey: 'k' };
    const { msgId } = await sender.jobs('q-newest').add('x', { ...key, dedupUntil: 'finished' });
    await admin.jobs('q-newest').remove(msgId);
    expect(await sender.admin().jobStates('q-newest', key)).toMatchObject({ msgId });
  });

  test.each([
    ['sender', []],
    ['operator', ['--workers', 'q-named-otherwise']],
  ] as const)('moves a reminder with the command, as does a %s', async (user, workers) => {
    const name = `q-send-${user}`;
    await run('admin', 'topic', 'create', name, ...(user === 'sender' ? ['--workers'] : workers));
    const send = (body: string, ...more: string[]) =>
      run(user, 'send', name, '--body', body, '--dedup-key', 'k', '--delay', '365d', ...more);
    const group = user === 'sender' ? ['--group', name] : [];
    expect(await send('old', ...group)).toMatchObject({ exit: 0 });
    expect(await send('new', '--replace', ...group)).toMatchObject({ exit: 0 });

    const queue = admin.jobs(name, { group: workers[1] ?? name });
    expect(await queue.counts()).toMatchObject({ delayed: 1 });
    expect((await queue.get({ dedupKey: 'k' }))?.message.text()).toBe('new');
    expect(await run(user, 'send', name, '--body', 'x', '--replace')).toMatchObject({ exit: 2 });
  });

  test('does not make a job queue of a stream with --replace', async () => {
    await admin.admin().createTopic('q-stream');
    const sent = await run('admin', 'send', 'q-stream', '--body', 'x', '--dedup-key', 'k', '--replace');
    expect(sent).toMatchObject({ exit: 2, stderr: expect.stringContaining('only jobs can be replaced') });
  });

  test('registers it with the command, too', async () => {
    await admin.admin().createTopic('q-command');
    expect(await run('sender', 'topic', 'create', 'q-command', '--workers')).toMatchObject({ exit: 0 });
    expect(await knowing('q-command')).toEqual(['a', 'b']);
  });

  test('registers no other group, and neither does a user who may only read', async () => {
    await admin.admin().createTopic('q-own');
    await expect(sender.jobs('q-own', { group: 'q-other' }).add('x')).rejects.toMatchObject(denied);
    await expect(reader.jobs('q-own').register()).rejects.toMatchObject(denied);
    expect([await knowing('q-other'), await knowing('q-own')]).toEqual([[], []]);
  });

  test('cannot make the group skip stored jobs', async () => {
    await admin.admin().createTopic('q-stored');
    await admin.producer().send({ topic: 'q-stored', body: 'x' });
    await expect(sender.jobs('q-stored', { consumeFromWhere: 'last' }).add('x')).rejects.toMatchObject(denied);
    expect(await knowing('q-stored')).toEqual([]);
  });

  test.each([undefined, 'first'] as const)('registers nowhere if a group reads in one place: %s', async (from) => {
    const name = `q-read-${from}`;
    await admin.admin().createTopic(name);
    await admin.admin().resetOffsets(`stream-${from}`, name, 'first', { brokerName: 'b' });
    const queue = sender.jobs(name, from === undefined ? {} : { consumeFromWhere: from });
    await expect(queue.add('x')).rejects.toThrow(`ledgermq topic create ${name} --workers`);
    expect(await knowing(name)).toEqual([]);
  });

  test("does not turn another topic's stream into a group of workers", async () => {
    for (const topic of ['q-twin', 'events']) await admin.admin().createTopic(topic);
    await admin.admin().resetOffsets('q-twin', 'events', 'first');
    await expect(sender.jobs('q-twin').add('x')).rejects.toMatchObject(denied);
  });
});

describe.each(['worker', 'sender'] as const)('a %s', { timeout: 60_000 }, (user) => {
  const name = `q-start-${user}`;
  const client = (): LedgerClient => (user === 'worker' ? worker : sender);
  const limit = { messages: 10, perMs: 2_000, concurrency: 4 };
  const controls = async (): Promise<unknown> => (await admin.admin().groupControls(name)).groups;

  test('repeats what is in effect, and changes nothing else', async () => {
    const start = async (each: LedgerClient): Promise<void> => {
      await each.admin().createTopic(name, { queues: 2 });
      await each.jobs(name).fair({ concurrency: 1 });
      await each.jobs(name).fair();
      await each.jobs(name).limit(limit);
      await each.jobs(name).setSchedule('nightly', { cron: '0 5 * * *' });
    };
    await expect(start(client())).rejects.toThrow(/^NO_PERMISSION.*Create/);
    await start(admin);
    const before = await controls();
    await start(client());

    const queue = client().jobs(name);
    const changes = [
      () => queue.fair(false),
      () => queue.fair({ concurrency: 2 }),
      () => queue.fair({ messages: 1 }),
      () => queue.limit(null),
      () => queue.limit({ ...limit, perMs: 1_000 }),
      () => queue.limit({ ...limit, concurrency: 6 }),
      () => queue.limit({ ...limit, fair: false }),
      () => queue.limit({ ...limit, perKey: { concurrency: 2 } }),
    ];
    for (const change of changes) await expect(change()).rejects.toThrow(/^NO_PERMISSION.*Update on Group/);
    expect(await controls()).toEqual(before);
  });
});

test('a rerun needs the permissions to read the job and to add one', { timeout: 60_000 }, async () => {
  const name = 'q-rerun';
  await admin.jobs(name).create();
  const job = await sender.jobs(name).add('x', { keepResult: true });
  await using _worker = await worker.jobs(name).work(() => {});
  await admin.jobs(name).idle();

  for (const client of [sender, worker, reader])
    await expect(client.jobs(name).rerun(job)).rejects.toMatchObject(denied);
  const missing = { id: '0'.repeat(32), topic: name, group: name, queueId: 0, offset: 0 };
  await expect(sender.jobs(name).core.askLeader('a', Op.messageGet, missing)).rejects.toMatchObject(denied);
  expect(await run('support', 'message', 'rerun', job.msgId, '--topic', name)).toMatchObject({ exit: 0 });
  await admin.jobs(name).idle();
  expect((await worker.jobs(name).times()).tags).toMatchObject([{ jobs: 2 }]);
});

test('a worker does not change a schedule', async () => {
  await admin.jobs('q-schedule').create();
  await admin.jobs('q-schedule').setSchedule('nightly', { cron: '0 5 * * *' });
  const change = worker.jobs('q-schedule').setSchedule('nightly', { cron: '0 6 * * *' });
  await expect(change).rejects.toThrow(/^NO_PERMISSION.*Pub on Topic/);
}, 60_000);

describe('a denied topic', { timeout: 60_000 }, () => {
  beforeAll(async () => {
    for (const name of ['payroll', 'q-allowed']) await admin.jobs(name).create();
  }, 60_000);

  test("gives a worker's error the grant of Sub", async () => {
    await expect(worker.jobs('payroll').work(() => undefined)).rejects.toThrow("--allow 'Sub Topic:payroll'");
  });

  test.each([
    'topic describe TOPIC',
    'topic activity TOPIC',
    'topic update TOPIC --queues 9',
    'topic move TOPIC --to a',
    'topic merge TOPIC',
    'topic delete TOPIC',
    'send TOPIC --body x',
    'consume TOPIC --timeout 1',
    'message list TOPIC',
    'message export TOPIC',
    'message get --topic TOPIC --queue 0 --offset 0',
    'message query --topic TOPIC --key k',
    'message dedup-key k --topic TOPIC',
    'group lag q-allowed --topic TOPIC',
    'group jobs payroll --topic TOPIC',
    'group keys payroll --topic TOPIC',
    'group fair payroll --topic TOPIC',
    'group limit payroll --topic TOPIC --concurrency 4',
    'group reset-offset payroll --topic TOPIC --to first',
    'schedule set nightly --topic TOPIC --every 1h',
    'schedule show nightly --topic TOPIC',
    'schedule remove nightly --topic TOPIC',
  ])('is refused alike whether it exists or not: %s', async (line) => {
    const ask = async (topic: string): Promise<Ran> => {
      const ran = await run('operator', ...line.replace('TOPIC', topic).split(' '));
      return { ...ran, stderr: ran.stderr.replaceAll('absence', 'payroll') };
    };
    const existing = await ask('payroll');
    expect(existing.stderr).toMatch(/NO_PERMISSION.*Topic:payroll/);
    expect(existing.stderr).not.toMatch(/TOPIC_NOT_FOUND|there is no topic/);
    expect(await ask('absence')).toEqual(existing);
  });

  test.each(['reset-offset --to first', 'skip'])('gets no report of a refused group %s', async (line) => {
    const ran = await run('operator', 'group', ...line.split(' '), 'payroll', '--topic', 'payroll');
    expect(ran).toMatchObject({ exit: 1, stdout: '', stderr: expect.stringContaining('NO_PERMISSION') });
  });
});
