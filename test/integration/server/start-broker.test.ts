import { type SpawnOptions, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { freeBasePort } from '../../../src/cli/local/local-ports.ts';
import { resolveConfig } from '../../../src/config.ts';
import { LedgerClient } from '../../../src/index.ts';
import { nodeIo } from '../../../src/io/node/io.ts';
import { LOCK_NAME } from '../../../src/log/metadata/meta.ts';
import { createLogger } from '../../../src/metrics/logger.ts';
import { type BrokerSettings, ConfigError, startBroker, startServer } from '../../../src/server.ts';
import { tempDisk } from '../../tools/support/temp-disk.ts';

const SRC = join(import.meta.dirname, '../../../src');
const TIMEOUT_MS = 60_000;

async function freeSettings(): Promise<BrokerSettings & { dataDir: string; port: number }> {
  const dataDir = join(tempDisk().directory, 'data');
  return { dataDir, port: await freeBasePort('127.0.0.1', 1), segmentBytes: '16MiB', logLevel: 'silent' };
}

async function takePort(port: number): Promise<AsyncDisposable> {
  const server = createServer().listen(port, '127.0.0.1');
  await once(server, 'listening');
  return server;
}

/** Runs an application that starts a broker, sends a message and then continues with `rest`. */
async function runApplication(
  settings: BrokerSettings,
  rest: string,
  options: Pick<SpawnOptions, 'cwd' | 'env'> = {},
): Promise<{ exit: unknown[]; output: string }> {
  const program = `const { startBroker } = await import(process.argv[1] + '/server.ts');
    const { LedgerClient } = await import(process.argv[1] + '/index.ts');
    const view = () => JSON.stringify([process.umask(), process.eventNames().filter((name) => /SIG|uncaught|unhandled/.test(name))]);
    const before = view();
    const broker = await startBroker(${JSON.stringify(settings)});
    const client = new LedgerClient({ endpoints: broker.endpoint });
    await client.admin().createTopic('mails', { queues: 1 });
    await client.producer().send({ topic: 'mails', body: 'ann' });
    ${rest}`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', program, SRC], {
    ...options,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  onTestFinished(() => void child.kill('SIGKILL'));
  const [exit, output] = await Promise.all([once(child, 'exit'), child.stdout.toArray()]);
  return { exit, output: output.join('') };
}

describe('a broker inside an application', { timeout: TIMEOUT_MS }, () => {
  test('has a confirmed message after kill -9, and keeps a second broker out of its directory', async () => {
    const settings = await freeSettings();
    expect((await runApplication(settings, "process.kill(process.pid, 'SIGKILL');")).exit).toEqual([null, 'SIGKILL']);
    await using broker = await startBroker(settings);
    await using client = new LedgerClient({ endpoints: broker.endpoint });
    expect((await client.admin().message({ topic: 'mails', brokerName: 'a', queueId: 0, offset: 0 })).text()).toBe(
      'ann',
    );
    await expect(startBroker({ ...settings, port: await freeBasePort('127.0.0.1', 1) })).rejects.toThrow('is in use');
  });

  test('leaves signals, umask and exit code to the application, which ends by itself after stop()', async () => {
    const rest = `console.log(view() === before);
      await client.close();
      await Promise.all([broker.stop(), broker.stop()]);
      process.exitCode = 7;`;
    expect(await runApplication(await freeSettings(), rest)).toEqual({ exit: [7, null], output: 'true\n' });
  });

  test('ignores the messages that Node posts from each thread under --watch', async () => {
    const settings = await freeSettings();
    // The watcher sets this variable for the application. The dashboard has a thread of its own.
    const env = { ...process.env, WATCH_REPORT_DEPENDENCIES: '1' };
    const rest = `console.log((await fetch('http://127.0.0.1:${settings.port + 2}/')).status);
      await client.close();
      await broker.stop();`;
    expect(await runApplication(settings, rest, { env })).toEqual({ exit: [0, null], output: '200\n' });
  });

  test('reports its failure, and can be started again', async () => {
    const warning = vi.spyOn(process, 'emitWarning').mockReturnValue();
    onTestFinished(() => warning.mockRestore());
    const settings = await freeSettings();
    const broker = await startBroker(settings);
    rmSync(settings.dataDir, { recursive: true, maxRetries: 5 });
    expect((await broker.ended).message).toContain(settings.dataDir);
    expect(warning).toHaveBeenCalledWith(
      expect.stringContaining('the broker stopped after a failure'),
      'LedgerWarning',
    );
    await broker.stop();
    // The broker may have made a folder there before it noticed.
    rmSync(settings.dataDir, { recursive: true, force: true });
    await using again = await startBroker(settings);
    expect(again.endpoint).toBe(broker.endpoint);
  });

  test('notices a deletion in its directory although no write fails', async () => {
    const warning = vi.spyOn(process, 'emitWarning').mockReturnValue();
    onTestFinished(() => warning.mockRestore());
    const settings = await freeSettings();
    await using broker = await startBroker(settings);
    rmSync(join(settings.dataDir, LOCK_NAME));
    expect((await broker.ended).message).toContain('was deleted or moved while the broker ran');
  });

  test('keeps its directory when the application changes its working directory', async () => {
    const settings = await freeSettings();
    const rest = `process.chdir(${JSON.stringify(settings.dataDir)});
      void broker.ended.then(console.log);
      await client.close();
      await broker.stop();`;
    const ended = await runApplication({ ...settings, dataDir: 'data' }, rest, { cwd: dirname(settings.dataDir) });
    expect(ended).toEqual({ exit: [0, null], output: '' });
    expect(readdirSync(settings.dataDir)).not.toContain('data');
  });

  test('does not wait for the other replicas of its group', async () => {
    const port = await freeBasePort('127.0.0.1', 2);
    await using broker = await startBroker({
      ...(await freeSettings()),
      port,
      replicas: `1@127.0.0.1:${port},2@127.0.0.1:${port + 10}`,
    });
    expect(broker.endpoint).toBe(`ws://127.0.0.1:${port}`);
  });

  test('names each wrong setting and variable', async () => {
    vi.stubEnv('LEDGERMQ_FLUSH', 'never');
    onTestFinished(() => void vi.unstubAllEnvs());
    await expect(startBroker({ datadir: 'x', segmentBytes: 'huge' } as BrokerSettings)).rejects.toMatchObject({
      name: 'ConfigError',
      problems: expect.arrayContaining([
        'datadir: there is no such setting; did you mean dataDir?',
        expect.stringMatching(/^segmentBytes: "huge" is not allowed/),
        expect.stringMatching(/^LEDGERMQ_FLUSH: "never" is not allowed/),
      ]),
    });
    await expect(startBroker('./data' as BrokerSettings)).rejects.toThrow('takes an object of settings');
  });

  test('refuses a host off loopback without a choice, before it opens its directory or a port', async () => {
    await expect(startBroker({ host: '::', dataDir: '/dev/null/data' })).rejects.toMatchObject({
      name: 'ConfigError',
      problems: [expect.stringContaining('clientAccess is not set'), expect.stringContaining('LEDGERMQ_PEER_SECRET=')],
    });
  });

  test('explains a refused start, after which the directory is free', async () => {
    const settings = await freeSettings();
    const file = join(tempDisk().directory, 'file');
    writeFileSync(file, '');
    await expect(startBroker({ ...settings, dataDir: join(file, 'data') })).rejects.toThrow(
      'it is not a directory; correct the path',
    );
    await expect(startBroker({ ...settings, adminTokenFile: `${file}.missing` })).rejects.toBeInstanceOf(ConfigError);
    await using _ = await takePort(settings.port);
    await expect(startBroker(settings)).rejects.toThrow(/EADDRINUSE.*choose another port/);
  });
});

test('a taken admin port is logged as a refused start, and the server is stopped', async () => {
  const config = resolveConfig({ options: await freeSettings() });
  await using _ = await takePort(config.port + 2);
  const io = nodeIo();
  const events: string[] = [];
  const destination = { write: (line: string): void => void events.push(JSON.parse(line).event) };
  const logger = createLogger({ level: 'info', fields: {}, clock: io.clock, destination });
  await expect(startServer(config, io, { logger })).rejects.toThrow('EADDRINUSE');
  expect(events.slice(-2)).toEqual(['start refused', 'stopped']);
});
