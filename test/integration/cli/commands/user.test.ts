import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { startTestBroker, type TestBroker } from '../../../../src/testing.ts';
import { cli, type Ran } from '../../../tools/support/cli/run.ts';
import { tempDisk } from '../../../tools/support/temp-disk.ts';

describe('ledgermq user', () => {
  let broker: TestBroker;
  beforeAll(async () => {
    broker = await startTestBroker();
  });
  afterAll(() => broker.stop());

  const user = (args: readonly string[], input = ''): Promise<Ran> =>
    cli(['user', ...args, '--endpoint', broker.endpoint], {}, input);
  const json = async (...args: string[]): Promise<{ readonly [name: string]: unknown }> => {
    const ran = await user([...args, '--json']);
    expect(ran).toMatchObject({ exit: 0, stderr: '' });
    return JSON.parse(ran.stdout);
  };

  test('a user is created, explained, changed and deleted', async () => {
    const entries = ['--allow', 'Sub Topic:orders*', '--allow', 'sub group:billing', '--from', '10.0.0.0/8'];
    const created = await user(['create', 'billing', ...entries]);
    expect(created.exit).toBe(0);
    expect(created.stdout).toMatch(/^[\w-]{24}\n$/);
    expect(created.stderr).toMatch(/^user billing: created at \S+ Its password is shown only once$/m);
    const listed = await user(['list']);
    expect(listed.stdout).toContain('Allow Sub Topic:orders* from 10.0.0.0/8; Allow Sub Group:billing from 10.0.0.0/8');

    const asked = ['explain', 'billing', '--topic', 'orders', '--action'];
    expect((await user([...asked, 'Sub', '--from', '10.1.2.3'])).stdout).toBe(
      'allowed: Allow Sub Topic:orders* from 10.0.0.0/8\n',
    );
    expect((await user([...asked, 'Sub', '--from', '192.0.2.1'])).stdout).toBe(
      'refused: no entry matches Sub on Topic:orders; an entry allows it only from other addresses\n',
    );
    expect((await user([...asked, 'Pub'])).stdout).toBe('refused: no entry matches Pub on Topic:orders\n');
    expect(await user([...asked, 'Sub'])).toMatchObject({
      exit: 2,
      stderr: expect.stringContaining("depends on the client's address"),
    });

    await user([
      'update',
      'billing',
      '--revoke',
      'topic:orders*',
      '--allow',
      'Pub,Sub Topic:orders',
      '--allow',
      'Get Topic:orders',
    ]);
    const { users } = await json('list', 'billing');
    expect(users).toMatchObject([
      {
        version: 2,
        passwords: 1,
        permissions: [
          { resource: 'Group:billing' },
          { resource: 'Topic:orders', actions: ['Pub', 'Sub', 'Get'], sources: [] },
        ],
      },
    ]);
    expect(await json('delete', 'billing')).toMatchObject({ name: 'billing', version: 3, failed: [] });
    expect(await json('list')).toEqual({ users: [] });
    expect(await json('list', '--deleted')).toMatchObject({ users: [{ name: 'billing', permissions: [] }] });
    expect(await user(['update', 'billing'])).toMatchObject({
      exit: 1,
      stderr: expect.stringContaining('there is no user billing'),
    });
  });

  test.each([
    ['Pub,Sub Group:billing', 'Pub on Group:billing'],
    ['Get,Create Cluster:*', 'Create on Cluster:*'],
    ['Sub Topic:%DLQ%billing', 'a permission on Topic:%DLQ%billing'],
  ])('an entry that no request needs is stored with a warning: %s', async (entry, told) => {
    const warning = expect.stringContaining(`warning: no request needs ${told}`);
    expect(await user(['create', 'idle', '--allow', entry])).toMatchObject({ exit: 0, stderr: warning });
    await user(['delete', 'idle']);
  });

  test('a wildcard does not open the timers, and the explanation says why', async () => {
    await json('create', 'analyst', '--allow', 'Sub Topic:*');
    const { stdout } = await user(['explain', 'analyst', '--topic', 'rmq_sys_wheel_timer', '--action', 'Sub']);
    expect(stdout).toMatch(/^refused: .*needs its full name/);
    await json('delete', 'analyst');
  });

  test('a command that finds no topic of timers does not advise creating it', async () => {
    const { exit, stderr } = await cli(['message', 'export', 'rmq_sys_wheel_timer', '--endpoint', broker.endpoint]);
    expect(exit).toBe(1);
    expect(stderr).toMatch(/'Sub Topic:rmq_sys_wheel_timer', which no wildcard gives\n$/);
  });

  test('a password comes from a file or from standard input, and is never printed', async () => {
    const file = join(tempDisk().directory, 'password');
    writeFileSync(file, '\uFEFFcorrect horse\r\n');
    const created = await user(['create', 'till', '--password-file', file, '--json']);
    expect(created.exit).toBe(0);
    const changed = await user(['update', 'till', '--add-password', '--password-stdin'], 'battery staple\n');
    expect(changed).toMatchObject({ exit: 0, stderr: expect.stringContaining('second password added') });
    for (const { stdout, stderr } of [created, changed]) expect(stdout + stderr).not.toMatch(/horse|staple|password:/);
    expect(await json('update', 'till', '--remove-old-password')).toMatchObject({ version: 3 });
  });

  test.each([
    [['create', 'x', '--allow', 'Topic:orders'], 'Pub,Sub Topic:orders*'],
    [['create', 'x', '--allow', 'Read Topic:orders'], 'is not an action'],
    [['create', 'x', '--allow', 'Pub Topic:orders', '--from', '10.0.0'], 'is not an IP address'],
    [['create', 'x', '--password-file', '/nowhere/password'], 'there is no such file'],
    [['create', 'x', '--password-stdin'], 'has no password'],
    [['create', 'x', '--password', 'secret'], "unknown option '--password'"],
    [['create', 'b i'], 'is not a user name'],
    [['update', 'x', '--password-stdin'], 'say what the password is for'],
    [['update', 'x', '--new-password', '--disable'], 'a command of their own'],
    [['update', 'x', '--rocketmq-clients'], 'needs a new password'],
    [['update', 'x', '--no-rocketmq-clients'], 'needs a new password'],
    [['create', 'x', '--rocketmq-clients', '--dns-name', 'x.example'], 'needs a password'],
    [['create', 'x', '--rocketmq-clients'], 'signingKeyFile is missing'],
    [['explain', 'x', '--action', 'Pub'], 'give one of --topic'],
  ])('%j is wrong usage', async (args, reason) => {
    expect(await user(args)).toMatchObject({ exit: 2, stdout: '', stderr: expect.stringContaining(reason) });
  });
});
