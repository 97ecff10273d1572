import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { VERSION } from '../../../src/base/version.ts';
import { brokersOf } from '../../../src/cli/connection/brokers.ts';
import { type Context, exitOf } from '../../../src/cli/context.ts';
import { cleanVariables } from '../../../src/cli/input/typed-variables.ts';
import { freeBasePort } from '../../../src/cli/local/local-ports.ts';
import { describeFailure } from '../../../src/cli/output/advice.ts';
import { COMMANDS } from '../../../src/cli/program.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { explainStart } from '../../../src/server/process/start-failure.ts';
import { cli } from '../../tools/support/cli/run.ts';

describe('command line', () => {
  test('command line: help is data and exits 0, for the program and every command', async () => {
    const program = await cli(['--help']);
    expect(program.exit).toBe(0);
    for (const name of Object.keys(COMMANDS)) {
      expect(program.stdout).toContain(`  ${name} `);
      const help = await cli([name, '--help']);
      expect(help.exit, name).toBe(0);
      expect(help.stdout, name).toContain(`ledgermq ${name}`);
      expect(help.stderr, name).toBe('');
    }
    expect(await cli(['--version'])).toEqual({ exit: 0, stdout: `${VERSION}\n`, stderr: '' });
  });

  test.each([
    [[]],
    [['nonsense']],
    [['topic']],
    [['topic', 'create']],
    [['topic', 'create', 't', '--queues', '0']],
    [['topic', 'create', 't', '--perm', 'x']],
    [['topic', 'create', 't', '--message-type', 'other']],
    [['topic', 'list', '--endpoint', 'http://127.0.0.1:1']],
    [['topic', 'list', '--endpoint', ',']],
    [['topic', 'list', '--nonsense']],
    [['consume']],
    [['consume', 't', '--group', 'g', '--from', 'yesterday']],
    [['consume', 't', '--group', 'g', '--filter', 'a &&& b']],
    [['consume', 't', '--group', 'g', '--filter', 'a | b']],
    [['send', 't', '--body', 'x', '--file', 'y']],
    [['message', 'get']],
    [['message', 'get', 'XYZ']],
    [['group', 'reset-offset', 'g', '--topic', 't']],
    [['group', 'reset-offset', 'g', '--topic', 't', '--offset', '3']],
    [['raft', 'add']],
    [['raft', 'add', 'a']],
    [['raft', 'add', 'a', '4']],
    [['raft', 'add', 'a', '4@h']],
    [['raft', 'add', 'a', '4@h:']],
    [['raft', 'add', 'a', '4@h:0']],
    [['raft', 'add', 'a', '4@h:65536']],
    [['raft', 'add', 'a', '4@:7460']],
    [['raft', 'add', 'a', '4@::1:7460']],
    [['raft', 'add', 'a', '0@h:7460']],
    [['raft', 'add', 'a', '8@h:7460']],
    [['raft', 'add', 'a', 'x@h:7460']],
    [['raft', 'add', 'a', '4@h:7460', '--timeout', '0']],
    [['raft', 'remove', 'a']],
    [['raft', 'remove', 'a', '8']],
    [['raft', 'remove', 'a', 'x']],
    [['dev', '--groups', '0']],
    [['dev', '--groups', '10']],
    [['topic', 'create', 't', '--group', 'a,']],
    [['topic', 'update', 't', '--group', 'a']],
    [['dev', '--replicas', '2']],
    [['demo', '--timeout', '0']],
    [['bench', 'produce', '--mode', 'other']],
    [['bench', 'produce', '--groups', '10']],
    [['bench', 'produce', '--groups', '2', '--endpoint', 'ws://127.0.0.1:7460']],
    [['broker', '--port', '0']],
    [['broker', '--no-such-setting', '1']],
    [['broker', '--config', '/no/such/file']],
  ])('command line: wrong usage exits 2 and says why on stderr: %j', async (args) => {
    const ran = await cli(args);
    expect(ran).toMatchObject({ exit: 2, stdout: '' });
    expect(ran.stderr).not.toBe('');
  });

  test('a broker off loopback shows the choices, before it opens its directory or a port', async () => {
    const { exit, stderr } = await cli(['broker', '--host', '::', '--data-dir', '/dev/null/data']);
    expect(exit).toBe(2);
    expect(stderr).toContain('\n  --host: other machines may reach ::, but clientAccess is not set. Choose one:\n');
    expect(stderr).toMatch(/^ {4}LEDGERMQ_CLIENT_ACCESS=enforce .*\n {4}LEDGERMQ_CLIENT_ACCESS=open /m);
    expect(stderr).toMatch(/^ {4}LEDGERMQ_PEER_SECRET=.*\n {4}LEDGERMQ_PEER_SECRET_ALSO=/m);
  });

  test('a wrong configuration names every problem', async () => {
    const dir = mkdtempSync(join(tmpdir(), 'ledgermq-config-'));
    try {
      writeFileSync(join(dir, 'broker.json'), '{"flush":"never","nonsense":1}');
      const ran = await cli(['broker', '--config', join(dir, 'broker.json')], { LEDGERMQ_PORT: 'x' });
      expect(ran.exit).toBe(2);
      expect(ran.stderr).toContain('flush');
      expect(ran.stderr).toContain('nonsense');
      expect(ran.stderr).toContain('LEDGERMQ_PORT');
      writeFileSync(join(dir, 'broker.json'), '{');
      expect((await cli(['broker', '--config', join(dir, 'broker.json')])).exit).toBe(2);
    } finally {
      rmSync(dir, { recursive: true });
    }
  });

  test('command line: nobody at the endpoint exits 3, whichever way it was given', async () => {
    const endpoint = `ws://127.0.0.1:${await freeBasePort('127.0.0.1', 1)}`;
    const commands = [
      ['cluster', 'status'],
      ['raft', 'status'],
      ['raft', 'transfer'],
      ['raft', 'add', 'a', '4@h:7460'],
      ['raft', 'remove', 'a', '4'],
      ['topic', 'list'],
      ['topic', 'create', 't'],
      ['topic', 'update', 't'],
      ['topic', 'describe', 't'],
      ['topic', 'delete', 't'],
      ['group', 'list'],
      ['group', 'describe', 'g'],
      ['group', 'lag', 'g'],
      ['group', 'reset-offset', 'g', '--topic', 't', '--to', 'first'],
      ['message', 'get', '0'.repeat(32)],
      ['send', 't', '--body', 'x'],
      ['consume', 't', '--group', 'g'],
      ['bench', 'produce'],
      ['verify'],
    ];
    const ran = await Promise.all([
      ...commands.map((args) => cli([...args, '--endpoint', endpoint])),
      ...commands.map((args) => cli([...args, '--json'], { LEDGERMQ_ENDPOINT: endpoint })),
    ]);
    ran.forEach((result, at) => {
      expect(result, String(commands[at % commands.length])).toMatchObject({ exit: 3, stdout: '' });
      expect(result.stderr).toContain(endpoint);
    });
  });

  test('command line: what is tried is said while nobody answers, and a filter that means nothing is named', async () => {
    const endpoint = `ws://127.0.0.1:${await freeBasePort('127.0.0.1', 1)}`;
    const ran = await cli(['send', 't', '--body', 'x', '--endpoint', endpoint]);
    expect(ran.stderr).toBe(
      `trying ${endpoint} for 3 s …\nledgermq: no broker answers at ${endpoint}\nif a replica runs there, it belongs to a standby, or it is not ready: a new broker group serves clients only when all its replicas have started. http://127.0.0.1:${Number(new URL(endpoint).port) + 2}/readyz?verbose shows what it waits for\nif none runs, \`ledgermq dev\` starts a local cluster; for another cluster, give its address with --endpoint or LEDGERMQ_ENDPOINT\n`,
    );
    const filtered = await cli(['consume', 't', '--group', 'g', '--filter', 'a &&& b']);
    expect(filtered.stderr).toContain('character 3 of "a &&& b": "&" has no meaning here');
  });

  test('command line: bench names a directory that it cannot use', async () => {
    const ran = await cli(['bench', 'produce', '--dir', '/proc/no-such-directory']);
    expect(ran).toMatchObject({ exit: 1, stdout: '' });
    expect(ran.stderr).toContain('--dir /proc/no-such-directory: ');
    const below = await cli(['bench', 'produce', '--dir', '/proc/no/such/directory']);
    expect(below).toMatchObject({ exit: 1, stdout: '' });
  });

  test('variables that no shell has expanded lose their quotation marks, and ~ is the home directory', async () => {
    const ran = await cli(['topic', 'list'], { LEDGERMQ_ENDPOINT: '"localhost"' });
    expect(ran.stderr).toContain('LEDGERMQ_ENDPOINT: "localhost" is not an address');
    const env = {
      LEDGERMQ_USER: "'ann'",
      LEDGERMQ_CONTEXT: '"live"',
      LEDGERMQ_PASSWORD_FILE: '"~/p"',
      LEDGERMQ_CA_FILE: '~/ca',
    };
    cleanVariables({ env });
    expect(Object.values(env)).toEqual(['ann', 'live', join(homedir(), 'p'), join(homedir(), 'ca')]);
  });

  test.each([
    ['EADDRINUSE', 'listen', 'needs the ports 80 to 82 (setting port): stop the program'],
    ['EADDRINUSE', 'bind', 'needs the ports 80 to 82'],
    ['EACCES', 'listen', 'choose a port above 1023'],
    ['EADDRNOTAVAIL', 'listen', 'the setting host (public) must be an address of this machine'],
    ['ENOTFOUND', 'getaddrinfo', 'the setting host (public)'],
  ])('a port that cannot be opened names the setting: %s of %s', (code, syscall, advice) => {
    const explained = (call: string): string =>
      String(
        explainStart(Object.assign(new Error(code), { code, syscall: call }), {
          host: 'public',
          port: 80,
          dataDir: '/data',
        }),
      );
    expect(explained(syscall)).toContain(`${code}; `);
    expect(explained(syscall)).toContain(advice);
    if (code === 'EACCES') expect(explained('open')).toBe('Error: EACCES');
  });

  test('a failure after several attempts shows the error of the last one', () => {
    const causes = [new LedgerError('BUSY'), new LedgerError('DISK_FULL')];
    const shown = describeFailure(new LedgerError('RETRIES_EXHAUSTED', '2 attempts failed', causes));
    expect(shown).toMatch(/^RETRIES_EXHAUSTED: 2 attempts failed; last error: DISK_FULL: The free disk space/);
    expect(describeFailure(new LedgerError('BUSY', 'later'))).toBe('BUSY: later');
  });

  test('an endpoint has a port, which may be the default one of ws', () => {
    const context = { env: {} } as Context;
    for (const endpoint of [
      'ws://localhost:80',
      'ws://[::1]:80',
      'ws://broker:7460/',
      'wss://broker:7460',
      'wss://ingress/mq',
    ])
      expect(brokersOf(context, { endpoint })).toEqual({ endpoints: [endpoint] });
    // A variable that is set to nothing is not set: `LEDGERMQ_ENDPOINT=${X}` of a compose file.
    expect(brokersOf({ env: { LEDGERMQ_ENDPOINT: '' } } as unknown as Context, {})).toEqual({
      endpoints: ['ws://127.0.0.1:7460'],
    });
    for (const endpoint of ['ws://localhost', 'ws://[::1]', 'ws://localhost/a:80', 'http://localhost:80'])
      expect(() => brokersOf(context, { endpoint }), endpoint).toThrow('is not an address; write it as ws://host:port');
  });

  test('errors of the client become the exit codes', () => {
    expect(exitOf(new LedgerError('NO_ROUTE'))).toBe(3);
    expect(exitOf(new LedgerError('DEADLINE_EXCEEDED'))).toBe(4);
    expect(exitOf(new LedgerError('TOPIC_NOT_FOUND'))).toBe(1);
    for (const code of ['BAD_NAME', 'BAD_DELAY', 'BAD_FILTER'] as const) expect(exitOf(new LedgerError(code))).toBe(2);
    expect(exitOf(new LedgerError('RETRIES_EXHAUSTED', 'x', [new LedgerError('NO_ROUTE')]))).toBe(3);
    expect(exitOf(new LedgerError('RETRIES_EXHAUSTED', 'x', [new LedgerError('BUSY')]))).toBe(1);
    expect(
      exitOf(new LedgerError('RETRIES_EXHAUSTED', 'x', [new LedgerError('NOT_LEADER'), new LedgerError('BUSY')])),
    ).toBe(1);
    expect(exitOf(new LedgerError('RETRIES_EXHAUSTED', 'x', [new LedgerError('NOT_LEADER')]))).toBe(4);
    expect(exitOf(new LedgerError('RETRIES_EXHAUSTED', 'delivery deadline'))).toBe(4);
    expect(exitOf(new Error('x'))).toBe(1);
  });
});
