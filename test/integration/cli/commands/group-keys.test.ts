import { writeFileSync } from 'node:fs';
import { expect, onTestFinished, test } from 'vitest';
import { SecureBroker } from '../../reader/secure-broker.ts';

test('an operator finds a flooding key, limits it, and exports that; a user who may not read the topic sees no key', async () => {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  const limit = (...flags: string[]) => broker.cli('group', 'limit', 'hooks', '--topic', 'hooks', ...flags);
  await broker.cli('topic', 'create', 'hooks');
  const hooks = broker.client.jobs('hooks');
  await hooks.addMany(
    [...Array.from({ length: 150 }, () => 'acme\u001b[2J'), 'tiny'].map((orderingKey) => ({ body: 'x', orderingKey })),
  );
  expect((await broker.cli('group', 'keys', 'hooks')).stderr).toContain('group fair hooks --topic hooks');

  await limit('--rate', '100/s');
  expect(await limit('--key-concurrency', '2', '--key-rate', '600/m')).toMatchObject({
    stdout: expect.stringContaining('100/s, fair, each key 600/m and 2 at once'),
  });
  await limit('--rate', 'none');
  expect(await limit('--key-rate', '1/h')).toMatchObject({
    exit: 2,
    stderr: expect.stringContaining('at least one message a minute'),
  });
  expect(await limit('--fair', '--remove')).toMatchObject({ exit: 2 });

  const { promise: released, resolve } = Promise.withResolvers<void>();
  onTestFinished(() => resolve());
  await hooks.work((job) => (job.orderingKey === 'tiny' ? undefined : released));
  const keys = async (): Promise<string> => (await broker.cli('group', 'keys', 'hooks')).stdout;
  await expect.poll(keys, { timeout: 30_000 }).toMatch(/^KEY .*\nacme\S+\[2J +148 +2 +0 +\d+ +concurrency\n$/);
  expect(await keys()).not.toContain('\u001b');
  expect((await broker.cli('group', 'explain', 'hooks')).stdout).toMatch(
    /The key "acme.*" has 150 unfinished jobs in hooks\. .*concurrency/,
  );

  const file = broker.path('limits.json');
  const definitions = (command: string, perKey: object) => {
    writeFileSync(file, JSON.stringify({ groupLimits: [{ group: 'hooks', topic: 'hooks', perKey }] }));
    return broker.cli('definitions', command, file);
  };
  expect(await definitions('diff', { concurrency: 2, perMs: '1m', messages: 600 })).toMatchObject({ exit: 0 });
  expect((await definitions('apply', { concurrency: 1 })).stdout).toContain('→ {"concurrency":1}');
  expect(JSON.parse((await broker.cli('definitions', 'export', '--only', 'groupLimits')).stdout).groupLimits).toEqual([
    { group: 'hooks', topic: 'hooks', fair: true, perKey: { concurrency: 1 } },
  ]);

  writeFileSync(broker.path('watcher'), 'secret', { mode: 0o600 });
  const allowed = ['Get Cluster:*', 'Get Group:*', 'Get Topic:*'].flatMap((entry) => ['--allow', entry]);
  await broker.cli('user', 'create', 'watcher', '--password-file', broker.path('watcher'), ...allowed);
  await broker.login('watcher', 'watcher', broker.path('watcher'));
  const watch = (...args: string[]) => broker.cli('group', ...args, '--context', 'watcher');
  expect(await watch('keys', 'hooks')).toMatchObject({
    exit: 1,
    stdout: '',
    stderr: expect.stringContaining('NO_PERMISSION'),
  });
  const explained = await watch('explain', 'hooks', '--json');
  expect(JSON.parse(explained.stdout)).toMatchObject({ lag: 150, busiestKeys: [] });
  expect(explained.stdout).not.toContain('acme');
}, 60_000);

test("an operator's fairness keeps the rate, and outlasts definitions that do not name it", async () => {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  const file = broker.path('limits.json');
  const definitions = async (limits: object[], ...args: string[]) => {
    writeFileSync(
      file,
      JSON.stringify({ groupLimits: limits.map((limit) => ({ group: 'hooks', topic: 'hooks', ...limit })) }),
    );
    return (await broker.cli('definitions', ...args, file)).exit;
  };
  const controls = async (): Promise<string> => (await broker.cli('group', 'controls', 'hooks')).stdout;
  await broker.cli('topic', 'create', 'hooks');
  await definitions([{ messages: 100 }], 'apply');
  expect((await broker.cli('group', 'fair', 'hooks', '--key-concurrency', '5')).stdout).toContain(
    '100/s, fair, each key 5 at once;',
  );
  expect(await broker.cli('group', 'fair', 'hooks', '--off', '--key-rate', '1/s')).toMatchObject({ exit: 2 });
  expect(await definitions([{ messages: 100 }], 'diff')).toBe(0);
  expect((await broker.cli('definitions', 'export', '--only', 'groupLimits')).stdout).toContain('perKey');
  await definitions([{ messages: 50 }], 'apply');
  expect(await controls()).toContain('50/s, fair, each key 5 at once;');
  await definitions([], 'apply', '--prune');
  expect([await definitions([], 'diff'), await controls()]).toEqual([
    0,
    expect.stringMatching(/ fair, each key 5 at once;/),
  ]);
  expect((await broker.cli('group', 'fair', 'hooks', '--key-concurrency', 'none')).stdout).toMatch(/ fair;/);
  await definitions([{ messages: 50, fair: false }], 'apply');
  expect([await definitions([{ messages: 50, fair: false }], 'diff'), await controls()]).toEqual([
    0,
    expect.stringContaining(' 50/s;'),
  ]);
}, 60_000);

test('an operator removes a flood; the whole queue needs --all, and a filter needs the right to read', async () => {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  const remove = (...flags: string[]) => broker.cli('group', 'remove-jobs', 'hooks', ...flags);
  await broker.cli('topic', 'create', 'hooks');
  await broker.client
    .jobs('hooks')
    .addMany(['acme', 'tiny', 'acme'].map((orderingKey) => ({ body: 'x', orderingKey })));
  expect([(await remove()).exit, (await remove('--ordering-key', '')).exit]).toEqual([2, 2]);
  expect((await remove('--all', '--dry-run')).stdout).toBe('hooks: 3 jobs of hooks would be removed\n');
  expect((await remove('--ordering-key', 'acme')).stdout).toBe('hooks: 2 jobs of hooks removed\n');

  writeFileSync(broker.path('sender'), 'secret', { mode: 0o600 });
  const allowed = ['Pub Topic:hooks', 'Sub Group:hooks'].flatMap((entry) => ['--allow', entry]);
  await broker.cli('user', 'create', 'sender', '--password-file', broker.path('sender'), ...allowed);
  await broker.login('sender', 'sender', broker.path('sender'));
  expect(await remove('--tag', 'x', '--context', 'sender')).toMatchObject({
    exit: 1,
    stderr: expect.stringContaining('Sub on topic'),
  });
  expect(JSON.parse((await remove('--all', '--json', '--context', 'sender')).stdout)).toMatchObject({
    removed: 1,
    running: 0,
    failed: [],
  });
}, 60_000);

test('--force also ends the running jobs of a key', async () => {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  const hooks = broker.client.jobs('hooks');
  await hooks.create();
  await hooks.add('x', { keys: ['acme'] });
  const started = Promise.withResolvers<AbortSignal>();
  await hooks.work((_, { signal }) => {
    started.resolve(signal);
    return new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve()));
  });
  const signal = await started.promise;

  const remove = (...flags: string[]) => broker.cli('group', 'remove-jobs', 'hooks', '--key', 'acme', ...flags);
  expect((await remove()).stderr).toContain('in progress: 1; --force ends them');
  expect((await remove('--force', '--state', 'waiting')).exit).toBe(2);
  expect(await remove('--force')).toMatchObject({ exit: 0, stdout: 'hooks: 1 job of hooks removed\n', stderr: '' });
  expect(signal.aborted).toBe(true);
}, 60_000);

test('finished jobs are removed only with --state finished', async () => {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  const hooks = broker.client.jobs('hooks', { keepResult: true });
  await hooks.create();
  const { msgId } = await hooks.add('secret one');
  await hooks.add('secret other');
  await hooks.work((job) => job.text());
  await hooks.idle();

  const job = [msgId, '--topic', 'hooks', '--group', 'hooks'];
  expect((await broker.cli('message', 'remove', ...job)).exit).toBe(1);
  expect((await broker.cli('message', 'remove', ...job, '--state', 'waiting')).exit).toBe(2);
  expect((await broker.cli('message', 'remove', ...job, '--state', 'finished')).exit).toBe(0);
  expect((await broker.cli('message', 'status', ...job, '--json')).stdout).not.toContain('secret');
  expect((await broker.cli('message', 'export', 'hooks')).stdout.match(/secret \w+/g)).toEqual(['secret other']);

  const erase = ['group', 'remove-jobs', 'hooks', '--state', 'finished'];
  expect(await broker.cli(...erase)).toMatchObject({ exit: 2, stderr: expect.stringContaining('--all') });
  const { stdout } = await broker.cli(...erase, '--all');
  expect(stdout).toBe('hooks: 1 job of hooks removed\n');
  expect((await broker.cli('message', 'export', 'hooks')).stdout).not.toContain('secret');
}, 60_000);

test('`dlq show` names the command that prints the stack of a job', async () => {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  const hooks = broker.client.jobs('hooks');
  await hooks.create();
  const { msgId } = await hooks.add('one');
  await hooks.work(() => Promise.reject(new Error('no')), { maxAttempts: 1, onError() {} });
  await hooks.idle();

  const { stdout } = await broker.cli('dlq', 'show', 'hooks', msgId);
  const [command = 'none'] = /(?<=ledgermq )message history[^`]*/.exec(stdout) ?? [];
  expect((await broker.cli(...command.split(' '))).stdout).toContain('group-keys.test.ts');
}, 60_000);

test('delayed jobs of a topic that another group reads are removed only with --cancel-delayed', async () => {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  const hooks = broker.client.jobs('hooks');
  await hooks.create();
  const { msgId } = await hooks.add('one', { delayMs: 3_600_000 });
  await hooks.add('other', { delayMs: 3_600_000 });
  await broker.client.consumer({ group: 'audit', topic: 'hooks', consumeFromWhere: 'first', handler() {} }).start();

  for (const command of [
    ['message', 'remove', msgId, '--topic', 'hooks', '--group', 'hooks'],
    ['group', 'remove-jobs', 'hooks', '--state', 'delayed'],
  ]) {
    expect(await broker.cli(...command)).toMatchObject({
      exit: 1,
      stderr: expect.stringContaining('--cancel-delayed'),
    });
    expect(await broker.cli(...command, '--cancel-delayed')).toMatchObject({ exit: 0 });
  }
  expect(await hooks.counts()).toMatchObject({ delayed: 0 });
}, 60_000);

test('a command that takes the name of the group for its topic says so if there is no such topic', async () => {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  await broker.cli('topic', 'create', 'hooks');
  for (const command of ['keys', 'jobs', 'retry']) {
    const { exit, stderr } = await broker.cli('group', command, 'hoks');
    expect([exit, stderr]).toEqual([1, expect.stringMatching(/did you mean hooks\?\n.*add --topic/)]);
    expect(stderr).not.toContain('topic create');
  }
  expect((await broker.cli('group', 'jobs', 'workers', '--topic', 'mails')).stderr).toContain('topic create');
}, 60_000);
