import { mkdirSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { PassThrough } from 'node:stream';
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { type Brokers, brokersOf } from '../../../../src/cli/connection/brokers.ts';
import { type BrokerFlags, namesCluster, otherTarget } from '../../../../src/cli/connection/chosen-context.ts';
import type { Context } from '../../../../src/cli/context.ts';
import { authority } from '../../../tools/support/certificates.ts';
import { fakeBrokers } from '../../../tools/support/cli/fake-brokers.ts';
import { cli, type Ran } from '../../../tools/support/cli/run.ts';
import { tempDisk } from '../../../tools/support/temp-disk.ts';

const PROD = 'wss://prod.example:7460';
const STAGING = 'ws://staging.example:7460';
const LOCAL = 'ws://127.0.0.1:7460';
const ca = authority();

describe('ledgermq context', () => {
  let directory: string;
  let file: string;
  let env: Record<string, string>;
  beforeEach(() => {
    ({ directory } = tempDisk());
    file = join(directory, 'ledgermq', 'contexts.json');
    env = { XDG_CONFIG_HOME: directory, APPDATA: directory };
    for (const user of ['ann', 'bob']) writeFileSync(join(directory, `${user}.password`), `secret of ${user}\n`);
    writeFileSync(join(directory, 'ca.pem'), ca.cert);
  });

  const context = (args: readonly string[], variables = {}): Promise<Ran> =>
    cli(['context', ...args], { ...env, ...variables });
  const done = async (...args: string[]): Promise<string> => {
    const ran = await context(args);
    expect(ran, ran.stderr).toMatchObject({ exit: 0 });
    return ran.stdout;
  };
  const login = (user: string): string[] => ['--user', user, '--password-file', join(directory, `${user}.password`)];
  const saveBoth = async (): Promise<void> => {
    await done('set', 'prod', '--endpoint', PROD, ...login('ann'), '--ca-file', join(directory, 'ca.pem'));
    await done('set', 'staging', '--endpoint', STAGING);
  };
  const processContext = (variables = {}): Context =>
    ({ env: { ...env, ...variables }, stderr: new PassThrough() }) as unknown as Context;
  const brokers = (flags: BrokerFlags = {}, variables = {}): Brokers => brokersOf(processContext(variables), flags);

  /** Address, user and CA with which a command connects. */
  const used = async (flags: BrokerFlags = {}, variables = {}): Promise<unknown[]> => {
    const { endpoints, credentials, tls } = brokers(flags, variables);
    const { user, password } =
      typeof credentials === 'function' ? await credentials() : { user: undefined, password: undefined };
    if (user !== undefined) expect(password).toBe(`secret of ${user}`);
    return [endpoints.join(','), user, tls?.ca !== undefined];
  };

  test('a context is saved, chosen, changed, shown and removed', async () => {
    await saveBoth();
    expect(await used()).toEqual([LOCAL, undefined, false]);
    await done('use', 'prod');
    expect(await used()).toEqual([PROD, 'ann', true]);

    await done('set', 'prod', '--endpoint', `${PROD}; wss://b.example:7460`);
    expect(JSON.parse(await done('show', '--json'))).toEqual({
      name: 'prod',
      endpoint: `${PROD},wss://b.example:7460`,
      user: 'ann',
      passwordFile: join(directory, 'ann.password'),
      caFile: join(directory, 'ca.pem'),
    });
    expect(await done('show', 'staging')).toMatch(/^endpoint +ws:\/\/staging\.example:7460$/m);
    expect(await done('list')).toMatch(/^default +- .*\nprod +yes .* ann\nstaging +- /m);

    const removed = await context(['remove', 'prod']);
    expect(removed).toMatchObject({ exit: 0, stderr: expect.stringContaining(`Commands go to ${LOCAL} now`) });
    expect(JSON.parse(await done('list', '--json'))).toMatchObject({
      current: 'default',
      contexts: [{}, { name: 'staging' }],
    });
    await done('use', 'staging');
    await done('use', 'default');
    expect(await used()).toEqual([LOCAL, undefined, false]);
  });

  test('the file has absolute paths and no password, is private, and may be a link', async () => {
    const dotfiles = join(directory, 'dotfiles.json');
    writeFileSync(dotfiles, '{"contexts": []}', { mode: 0o644 });
    mkdirSync(join(directory, 'ledgermq'));
    symlinkSync(dotfiles, file);
    const password = relative(process.cwd(), join(directory, 'ann.password'));
    await done('set', 'prod', '--endpoint', PROD, '--user', 'ann', '--password-file', password);
    const text = readFileSync(dotfiles, 'utf8');
    expect(JSON.parse(text)).toMatchObject({ contexts: [{ passwordFile: join(directory, 'ann.password') }] });
    expect(text).not.toContain('secret of ann');
    if (process.platform !== 'win32') expect(statSync(dotfiles).mode & 0o777).toBe(0o600);
    expect(readdirSync(directory).sort()).toEqual([
      'ann.password',
      'bob.password',
      'ca.pem',
      'dotfiles.json',
      'ledgermq',
    ]);
  });

  test('a flag comes before a variable, a variable before the context in use', async () => {
    await saveBoth();
    await done('use', 'prod');
    const bob = { LEDGERMQ_USER: 'bob', LEDGERMQ_PASSWORD_FILE: join(directory, 'bob.password') };
    const endpoint = 'ws://other.example:7460';
    expect(await used({}, bob)).toEqual([PROD, 'bob', true]);
    expect(await used({}, { LEDGERMQ_CA_FILE: 'x' })).toEqual([PROD, 'ann', false]);
    expect(await used({ context: 'prod' }, { ...bob, LEDGERMQ_CA_FILE: 'x', LEDGERMQ_ENDPOINT: endpoint })).toEqual([
      PROD,
      'ann',
      true,
    ]);
    expect(await used({ context: 'default' }, { LEDGERMQ_ENDPOINT: endpoint })).toEqual([LOCAL, undefined, false]);
    expect(await used({}, { LEDGERMQ_CONTEXT: 'staging' })).toEqual([STAGING, undefined, false]);
    expect(await used({}, { LEDGERMQ_CONTEXT: '' })).toEqual([PROD, 'ann', true]);
    // The login of a context is not for other clusters, unless both flags are given.
    expect(await used({ endpoint })).toEqual([endpoint, undefined, false]);
    expect(await used({ endpoint }, { LEDGERMQ_CONTEXT: 'prod' })).toEqual([endpoint, undefined, false]);
    expect(await used({}, { LEDGERMQ_ENDPOINT: endpoint })).toEqual([endpoint, undefined, false]);
    expect(await used({ context: 'prod', endpoint: 'wss://b.example:7460' })).toEqual([
      'wss://b.example:7460',
      'ann',
      true,
    ]);
    expect(() => brokers({}, { LEDGERMQ_CONTEXT: 'prod', LEDGERMQ_ENDPOINT: endpoint })).toThrow('are both set');
    expect(() => brokers({ context: 'prdo' })).toThrow(
      '--context: there is no context "prdo"; there is default, prod, staging',
    );
    expect(() => brokers({ context: '' })).toThrow('there is no context ""');
  });

  test('a command connects with the CA of a context, and names the one in use once, but not with --json', async () => {
    const cluster = await fakeBrokers(() => undefined, 2, ca.issue({ names: ['127.0.0.1'] }));
    const endpoint = (cluster.endpoints[0] as string).replace('ws:', 'wss:');
    onTestFinished(() => cluster.close());
    await done('set', 'test', '--endpoint', endpoint, '--ca-file', join(directory, 'ca.pem'));
    const named = await cli(['raft', 'status', '--context', 'test'], env);
    expect(named).toMatchObject({ exit: 0, stderr: '' });
    await done('use', 'test');
    // Checked first, so that a fault does not send the command to the default address.
    expect(brokers().endpoints).toEqual([endpoint]);
    expect(await cli(['raft', 'status'], env)).toEqual({ ...named, stderr: `using context test: ${endpoint}\n` });
    expect(await cli(['raft', 'status', '--json'], env)).toMatchObject({ exit: 0, stderr: '' });
    const same = processContext();
    for (let times = 0; times < 2; times++) brokersOf(same, {});
    expect(String((same.stderr as PassThrough).read())).toBe(`using context test: ${endpoint}\n`);
  });

  test('a new local cluster says that commands go elsewhere, and a benchmark does not use the context in use', async () => {
    await saveBoth();
    expect(otherTarget(processContext(), [LOCAL])).toBeNull();
    await done('use', 'prod');
    const text = `Context prod is in use: without --endpoint, commands go to ${PROD}.`;
    expect(otherTarget(processContext({ LEDGERMQ_ENDPOINT: LOCAL }), [LOCAL])).toBe(
      `${text} \`ledgermq context use default\` changes that.`,
    );
    expect(otherTarget(processContext({ LEDGERMQ_CONTEXT: 'staging' }), [LOCAL])).toContain('`unset LEDGERMQ_CONTEXT`');
    expect(otherTarget(processContext(), [PROD])).toBeNull();
    expect(namesCluster(processContext(), {})).toBe(false);
    expect(namesCluster(processContext(), { context: 'prod' })).toBe(true);
    writeFileSync(file, '{');
    expect(otherTarget(processContext(), [LOCAL])).toContain(`Without --endpoint, commands fail: ${file}`);
  });

  test('a variable that takes precedence is named by `context use` and `context list`', async () => {
    await saveBoth();
    for (const args of [['use', 'staging'], ['list']])
      expect((await context(args, { LEDGERMQ_ENDPOINT: PROD })).stderr).toBe(
        `LEDGERMQ_ENDPOINT is set to ${PROD} here and takes precedence\n`,
      );
  });

  test.each([
    ['', 'a JSON object is expected, like {"contexts"'],
    ['{"contexts": [\n{"name": "prod",}]}', 'line 2: '],
    ['{"contexts": {}}', 'contexts must be a list'],
    ['{"contexts": [], "curent": "prod"}', '"curent" is unknown; allowed are current and contexts'],
    ['{"contexts": [], "current": "prod"}', 'current is "prod", but there is no such context'],
    ['{"contexts": [7]}', 'context 1: a JSON object is expected'],
    ['{"contexts": [{"name": "prod"}]}', 'context 1: the address is missing'],
    [`{"contexts": [{"endpoint": "${PROD}"}]}`, 'context 1: "" is not a name'],
    [
      `{"contexts": [{"name": "prod", "endpoint": "${PROD}", "password": "x"}]}`,
      '"password" is unknown; allowed are name, endpoint',
    ],
    [
      `{"contexts": [{"name": "prod", "endpoint": "${PROD}", "caFile": "~/ca.pem"}]}`,
      'write "~/ca.pem" as an absolute path',
    ],
    [
      `{"contexts": [{"name": "a", "endpoint": "${PROD}"}, {"name": "a", "endpoint": "${STAGING}"}]}`,
      'two contexts with the name a',
    ],
  ])('a file with %j stops commands that need it, with place, cause and remedy', async (text, cause) => {
    mkdirSync(join(directory, 'ledgermq'));
    writeFileSync(file, text);
    expect(() => brokers()).toThrow(cause);
    const ran = await context(['list']);
    expect(ran).toMatchObject({ exit: 2, stdout: '', stderr: expect.stringContaining(cause) });
    expect(ran.stderr).toContain(`ledgermq: ${file}`);
    expect(ran.stderr).toContain('Correct the file, or delete it');
    expect((await context(['set', 'new', '--endpoint', PROD])).exit).toBe(2);
    expect(readFileSync(file, 'utf8')).toBe(text);
    expect(await used({ endpoint: STAGING })).toEqual([STAGING, undefined, false]);
  });

  test.each([
    [['new'], 'context new does not exist yet: give the addresses of its brokers with --endpoint'],
    [['new', '--endpoint', 'prod.example'], 'is not an address; write it as'],
    [['new', '--endpoint', 'wss://ann:secret@prod.example:7460'], 'an address contains a user'],
    [['new', '--endpoint', PROD, '--user', 'ann'], '--user needs --password-file'],
    [['new', '--endpoint', PROD, '--password-file', 'package.json'], 'belong together'],
    [['new', '--endpoint', PROD, '--user', 'ann', '--password-file', '/no/such'], 'cannot be read: ENOENT'],
    [['new', '--endpoint', PROD, '--ca-file', 'package.json'], 'the file of the CA'],
    [['new', '--endpoint', STAGING, '--ca-file', 'package.json'], 'needs an address with TLS'],
    [['our cluster', '--endpoint', PROD], 'is not a name; use up to 64 letters'],
    [['Default', '--endpoint', PROD], 'the name default is reserved'],
  ])('`context set` with %j is refused and saves nothing', async (args, cause) => {
    expect(await context(['set', ...args])).toMatchObject({
      exit: 2,
      stdout: '',
      stderr: expect.stringContaining(cause),
    });
    expect(readdirSync(directory)).not.toContain('ledgermq');
  });

  test('without a home directory there are no contexts, and none can be saved', async () => {
    expect(brokersOf({ env: {} } as Context, {}).endpoints).toEqual([LOCAL]);
    const ran = await cli(['context', 'set', 'prod', '--endpoint', PROD]);
    expect(ran).toMatchObject({ exit: 2, stderr: expect.stringContaining('HOME is not set') });
  });
});
