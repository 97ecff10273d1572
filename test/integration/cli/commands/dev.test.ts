import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { LocalCluster } from '../../../../src/cli/local/local-cluster.ts';
import { cli } from '../../../tools/support/cli/run.ts';

const MAIN = join(import.meta.dirname, '../../../../src/cli/main.ts');

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}

describe('dev', () => {
  let dir: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), 'ledgermq-dev-'));
  });
  afterEach(() => rmSync(dir, { recursive: true, force: true, maxRetries: 5 }));

  const start = async (): Promise<{ child: ChildProcess; ready: Record<string, unknown>; pids: number[] }> => {
    const child = spawn(process.execPath, [MAIN, 'dev', '--json', '--base-port', '0', '--dir', dir], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const [line] = (await once(createInterface({ input: child.stdout as NodeJS.ReadableStream }), 'line')) as [string];
    const ready = JSON.parse(line) as Record<string, unknown>;
    return { child, ready, pids: ready['pids'] as number[] };
  };

  test('command line: dev has the dashboard of its cluster below its base port, says when it is ready, and a SIGINT that comes twice stops everything cleanly', async () => {
    const { child, ready, pids } = await start();
    expect(ready).toMatchObject({
      event: 'ready',
      endpoints: [expect.any(String), expect.any(String), expect.any(String)],
    });
    expect(ready['admin']).toHaveLength(3);
    const [page, token] = String(ready['dashboard']).split('#token=');
    expect(page).toBe(`http://127.0.0.1:${Number(ready['basePort']) - 1}/`);
    const overview = await fetch(`${page}ui/api/overview`, { headers: { authorization: `Bearer ${token}` } });
    expect(await overview.json()).toMatchObject({ brokerGroups: [{ brokerName: 'a', voters: 3 }], failed: [] });
    child.kill('SIGINT');
    child.kill('SIGINT');
    expect(await once(child, 'exit')).toEqual([0, null]);
    expect(pids.filter(isAlive)).toEqual([]);
  });

  test('command line: dev --json says that a replica ended, and that it is started again', async () => {
    const child = spawn(process.execPath, [MAIN, 'dev', '--json', '--base-port', '0', '--dir', dir], {
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    const lines = createInterface({ input: child.stdout as NodeJS.ReadableStream })[Symbol.asyncIterator]();
    const next = async (): Promise<Record<string, unknown>> => JSON.parse((await lines.next()).value as string);
    const { pids } = (await next()) as { pids: number[] };
    process.kill(pids[1] as number, 'SIGKILL');
    expect(await next()).toMatchObject({ event: 'exited', replicaId: 2, expected: false, signal: 'SIGKILL' });
    const started = await next();
    expect(started).toMatchObject({ event: 'started', replicaId: 2, again: true });
    expect(pids).not.toContain(started['pid']);
    child.kill('SIGTERM');
    expect(await once(child, 'exit')).toEqual([0, null]);
  });

  test('command line: a directory that is in use is refused, by dev, by a replica alone, and by raft recover', async () => {
    const { child } = await start();
    const refused = (path: string): string =>
      `ledgermq: ${path} is in use by another ledgermq process; stop that process first, or choose another directory\n`;
    const replica = join(dir, 'a-1');
    try {
      expect(await cli(['dev', '--base-port', '0', '--dir', dir])).toEqual({
        exit: 1,
        stdout: '',
        stderr: refused(dir),
      });
      expect(await cli(['broker', '--data-dir', replica])).toEqual({ exit: 1, stdout: '', stderr: refused(replica) });
      const recover = ['raft', 'recover', '--data-dir', replica, '--reason', 'test'];
      expect(await cli(recover)).toEqual({ exit: 1, stdout: '', stderr: refused(replica) });
    } finally {
      child.kill('SIGTERM');
      await once(child, 'exit');
    }
  });

  test('command line: dev refuses at once to run a directory with more or fewer replicas than its groups have', async () => {
    mkdirSync(join(dir, 'a-1'));
    const incarnation = '0'.repeat(32);
    writeFileSync(join(dir, 'a-1', 'meta.json'), JSON.stringify({ formatVersion: 1, formedWith: { 1: incarnation } }));
    const ran = await cli(['dev', '--base-port', '0', '--dir', dir]);
    expect(ran).toMatchObject({ exit: 2, stdout: '' });
    expect(ran.stderr).toBe(
      `ledgermq: ${dir} has the data of a broker group with 1 replica: use --replicas 1, or another --dir\n`,
    );
  });

  test('command line: dev with a setting that no replica accepts names the cause and ends', async () => {
    vi.stubEnv('LEDGERMQ_SEGMENT_BYTES', '1 byte');
    try {
      const ran = await cli(['dev', '--replicas', '1', '--base-port', '0', '--dir', dir]);
      expect(ran).toMatchObject({ exit: 2, stdout: '' });
      expect(ran.stderr).toContain(
        'ledgermq: no replica can start: the configuration has errors:\n  LEDGERMQ_SEGMENT_BYTES: "1 byte"',
      );
    } finally {
      vi.unstubAllEnvs();
    }
  });

  test('command line: raft recover leaves the directory to whoever starts the replica', async () => {
    writeFileSync(join(dir, 'meta.json'), '{}');
    for (let i = 0; i < 2; i++)
      expect(await cli(['raft', 'recover', '--data-dir', dir, '--reason', 'test'])).toMatchObject({ exit: 0 });
  });

  test('replicas end by themselves when their parent was killed with -9', async () => {
    const { child, pids } = await start();
    child.kill('SIGKILL');
    await once(child, 'exit');
    await expect.poll(() => pids.filter(isAlive), { timeout: 30_000 }).toEqual([]);
  });

  test('command line: a killed leader is replaced, comes back, and verify finds all identical', async () => {
    await using cluster = await LocalCluster.start({ dir });
    const endpoint = cluster.endpoints.join(',');
    const ask = async (...args: string[]): Promise<unknown> => {
      const ran = await cli([...args, '--json', '--endpoint', endpoint]);
      expect(ran.exit, ran.stderr).toBe(0);
      return JSON.parse(ran.stdout);
    };
    const misnamed = await cli(['topic', 'create', 'no good', '--endpoint', endpoint]);
    expect(misnamed.stderr).toBe(
      'ledgermq: BAD_NAME: the topic name "no good" has characters that are not allowed; allowed are letters, digits, % | - _\n',
    );
    expect(misnamed.exit).toBe(2);
    const missing = await cli([
      'consume',
      'none',
      '--group',
      'g',
      '--max',
      '1',
      '--timeout',
      '3',
      '--endpoint',
      endpoint,
    ]);
    expect(missing.stderr).toBe(
      'ledgermq: TOPIC_NOT_FOUND: no topic "none"; trying again\ntimed out: 0 of 1 message received\n',
    );
    expect(missing.exit).toBe(4);
    await ask('topic', 'create', 'orders', '--queues', '1');
    expect(await ask('send', 'orders', '--body', 'before')).toMatchObject({ queueId: 0, offset: 0 });
    const first = await cluster.waitLeader();
    await cluster.kill(first);
    const second = await cluster.waitLeader();
    expect(second).not.toBe(first);
    expect(await ask('send', 'orders', '--body', 'after')).toMatchObject({ queueId: 0, offset: 1 });
    await cluster.restart(first);
    expect(await ask('verify')).toMatchObject({ identical: true });
    expect(
      await ask('consume', 'orders', '--group', 'g', '--from', 'first', '--max', '1', '--timeout', '30'),
    ).toMatchObject({
      body: 'before',
    });
    expect(await ask('consume', 'orders', '--group', 'g', '--max', '1', '--timeout', '30')).toMatchObject({
      body: 'after',
    });
  });
});
