import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { describe, expect, onTestFinished, test } from 'vitest';
import { configuration, withExitCode } from '../../../../src/cli/commands/broker.ts';
import { Exit, exitOf } from '../../../../src/cli/context.ts';
import { freeBasePort } from '../../../../src/cli/local/local-ports.ts';
import { LedgerClient } from '../../../../src/client/ledger-client.ts';
import { DiskError } from '../../../../src/io/disk.ts';
import { NodeDisk } from '../../../../src/io/node/disk.ts';
import { createMeta, LOCK_NAME } from '../../../../src/log/metadata/meta.ts';
import { explainStart } from '../../../../src/server/process/start-failure.ts';
import { authority } from '../../../tools/support/certificates.ts';
import { cli } from '../../../tools/support/cli/run.ts';
import { tempDisk } from '../../../tools/support/temp-disk.ts';

const MAIN = join(import.meta.dirname, '../../../../src/cli/main.ts');

/** @returns the modes of a directory and of everything in it, without repetitions */
function modesIn(directory: string): string[] {
  const paths = [
    directory,
    ...readdirSync(directory, { recursive: true }).map((name) => join(directory, String(name))),
  ];
  const modes = paths
    .flatMap((path) => statSync(path, { throwIfNoEntry: false }) ?? [])
    .map(({ mode }) => (mode & 0o777).toString(8));
  return [...new Set(modes)].sort();
}

function withUmask<T>(mask: number, work: () => T): T {
  const former = process.umask(mask);
  try {
    return work();
  } finally {
    process.umask(former);
  }
}

describe.skipIf(process.platform === 'win32')('modes', () => {
  test.each([
    ['022', ['660', '770']],
    ['077', ['600', '700']],
  ])(
    'with the umask %s, the files and directories of a broker have the modes %j',
    async (umask, modes) => {
      const dataDir = join(tempDisk().directory, 'data');
      const port = await freeBasePort('127.0.0.1', 1);
      const args = [
        MAIN,
        'broker',
        '--stop-with-stdin',
        `--port=${port}`,
        `--data-dir=${dataDir}`,
        '--segment-bytes=16MiB',
      ];
      const broker: ChildProcess = withUmask(Number.parseInt(umask, 8), () =>
        spawn(process.execPath, [...args, '--auto-create-topics=on'], { stdio: ['pipe', 'ignore', 'inherit'] }),
      );
      const ended = once(broker, 'exit');
      onTestFinished(() => void broker.kill('SIGKILL'));
      {
        await using client = new LedgerClient({ endpoints: `ws://127.0.0.1:${port}`, logger: false });
        await client.producer().send({ topic: 'orders', body: 'secret', keys: ['k'] });
      }
      broker.stdin?.end();
      await ended;
      expect(modesIn(dataDir)).toEqual(modes);
    },
    60_000,
  );

  test('files that a client writes are closed to others, whatever the umask allows', async () => {
    const { disk, directory } = tempDisk();
    const former = process.umask(0);
    onTestFinished(() => void process.umask(former));
    await disk.mkdir(join(directory, 'offsets/billing'));
    await (
      await disk.open(join(directory, 'offsets/billing/offsets.json'), { access: 'readwrite', create: true })
    ).close();
    expect(modesIn(join(directory, 'offsets'))).toEqual(['660', '770']);
  });

  test('saved contexts are for their user alone', async () => {
    const { directory } = tempDisk();
    await cli(['context', 'set', 'prod', '--endpoint', 'ws://127.0.0.1:1'], {
      XDG_CONFIG_HOME: join(directory, 'config'),
    });
    expect(modesIn(join(directory, 'config'))).toEqual(['600', '700']);
  });
});

// On other systems, the directory of temporary files is closed to other users.
describe.runIf(process.platform === 'linux')('warnings', () => {
  const warningsOf = (flags: Record<string, unknown>): readonly string[] => {
    const stream = new PassThrough();
    return configuration({ env: {}, stdin: stream, stdout: stream, stderr: stream, exit: Exit.done }, flags).warnings;
  };

  test('a broker names each secret and the messages that other users can read', () => {
    const { directory } = tempDisk();
    const [file, config] = [join(directory, 'secret'), join(directory, 'broker.json')];
    writeFileSync(file, 'x');
    writeFileSync(config, '{"peerSecret":"0123456789abcdef0123456789abcdef"}');
    mkdirSync(join(directory, 'commitlog'));
    const files = { tlsCertFile: file, adminPasswordFile: file, adminTokenFile: file, signingKeyFile: file };
    const named = (): string[] =>
      warningsOf({ ...files, config, adminTls: 'required', dataDir: directory }).flatMap(
        (warning) => /(\S+) \/\S+( has a secret|; close it)/.exec(warning)?.[1] ?? [],
      );
    const setModes = (mode: number): void => {
      for (const path of [file, config, join(directory, 'commitlog')]) chmodSync(path, mode);
    };
    setModes(0o755);
    expect(named()).toEqual([]);
    chmodSync(directory, 0o755);
    expect(named()).toEqual(['--config', ...Object.keys(files), 'dataDir']);
    setModes(0o770);
    expect(named()).toEqual([]);
  });

  test('commands name a password file that other users can read', async () => {
    const { directory } = tempDisk();
    const file = join(directory, 'password');
    writeFileSync(file, 'sesame');
    chmodSync(file, 0o644);
    chmodSync(directory, 0o755);
    const set = ['context', 'set', 'prod', '--endpoint', 'ws://127.0.0.1:1', '--user', 'ann', '--password-file', file];
    const env = { XDG_CONFIG_HOME: directory };
    expect((await cli(set, env)).stderr).toContain(`chmod o= ${file}`);
    expect((await cli(['context', 'list'], { ...env, LEDGERMQ_PASSWORD_FILE: file })).stderr).toContain(
      `chmod o= ${file}`,
    );
  });
});

describe('exit code 2, after which systemd does not start the broker again', () => {
  const pair = authority().issue({ names: ['127.0.0.1'] });

  /** Runs `ledgermq broker` as a process, with usable TLS files unless `flags` names others. */
  async function started(
    flags: (path: (name: string) => string) => Promise<string[]> | string[],
  ): Promise<[number, string]> {
    const { directory } = tempDisk();
    const path = (name: string): string => join(directory, name);
    for (const [name, text] of Object.entries({ ...pair, empty: '' })) writeFileSync(path(name), text);
    const tls = ['--client-tls=required', `--tls-cert-file=${path('cert')}`, `--tls-key-file=${path('key')}`];
    const own = [`--port=${await freeBasePort('127.0.0.1', 1)}`, `--data-dir=${path('data')}`, '--segment-bytes=16MiB'];
    const broker = spawn(process.execPath, [MAIN, 'broker', ...own, ...tls, ...(await flags(path))]);
    onTestFinished(() => void broker.kill('SIGKILL'));
    let stderr = '';
    broker.stdout.resume();
    broker.stderr.on('data', (chunk) => {
      stderr += chunk;
    });
    const [code] = await once(broker, 'close');
    return [code, stderr];
  }

  test.each([
    ['tls-key-file', 'missing', /tlsKeyFile .* there is no such file/],
    ['ca-file', 'missing', /caFile .* there is no such file/],
    ['admin-password-file', 'empty', /adminPasswordFile .* is empty/],
    ['data-dir', 'empty/data', /dataDir .* it is not a directory/],
  ])(
    '--%s names %s',
    async (flag, name, message) => {
      expect(await started((path) => [`--${flag}=${path(name)}`])).toEqual([
        Exit.usage,
        expect.stringMatching(message),
      ]);
    },
    30_000,
  );

  test('the directory belongs to another replica', async () => {
    const ran = await started(async (path) => {
      await createMeta(
        new NodeDisk(),
        path('data'),
        { clusterId: 'other', brokerName: 'a', replicaId: 1 },
        '0'.repeat(32),
      );
      return [];
    });
    expect(ran).toEqual([Exit.usage, expect.stringContaining('belongs to clusterId "other"')]);
  }, 30_000);

  test('missing rights have this code, and faults that may pass do not', () => {
    const exitFor = (error: Error): unknown =>
      exitOf(withExitCode(explainStart(error, { host: 'h', port: 80, dataDir: '/data' })));
    const onDisk = (code: string): unknown => exitFor(new DiskError(code, 'open', '/data/meta.json'));
    const onPort = (code: string): unknown => exitFor(Object.assign(new Error(code), { code, syscall: 'listen' }));
    expect([onDisk('EACCES'), onDisk('EROFS'), onPort('EACCES')]).toEqual([Exit.usage, Exit.usage, Exit.usage]);
    expect([onDisk('EIO'), onDisk('ENOSPC')]).toEqual([Exit.failed, Exit.failed]);
    expect([onPort('EADDRINUSE'), onPort('EADDRNOTAVAIL')]).toEqual([Exit.failed, Exit.failed]);
  });
});

test('a broker ends with an error after a deletion in its directory, although no write fails', async () => {
  const dataDir = join(tempDisk().directory, 'data');
  const port = await freeBasePort('127.0.0.1', 1);
  const args = [
    MAIN,
    'broker',
    `--port=${port}`,
    `--data-dir=${dataDir}`,
    '--segment-bytes=16MiB',
    '--auto-create-topics=on',
  ];
  const broker = spawn(process.execPath, args, { stdio: ['ignore', 'ignore', 'pipe'] });
  onTestFinished(() => void broker.kill('SIGKILL'));
  await using client = new LedgerClient({ endpoints: `ws://127.0.0.1:${port}`, logger: false });
  await client.producer().send({ topic: 'orders', body: 'x' });
  rmSync(join(dataDir, LOCK_NAME));
  const [[exit], stderr] = await Promise.all([once(broker, 'exit'), broker.stderr.toArray()]);
  expect([exit, stderr.join('')]).toEqual([Exit.failed, expect.stringContaining('was deleted or moved')]);
}, 60_000);
