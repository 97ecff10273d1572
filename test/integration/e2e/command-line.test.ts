import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdtempSync, openSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { cli } from '../../tools/support/cli/run.ts';
import { MIB, numbered, TestCluster, until } from './test-cluster.ts';

const MAIN = join(import.meta.dirname, '../../../src/cli/main.ts');
const Exit = { done: 0, failed: 1, usage: 2, unreachable: 3, timedOut: 4 } as const;
const MESSAGE_ID = expect.stringMatching(/^[0-9A-F]{32}$/);

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await TestCluster.start();
});
afterAll(() => cluster.stop());

const lines = (text: string): unknown[] =>
  text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));

describe('command line', () => {
  test('topic create, update, list, describe, delete', async () => {
    expect(await cluster.json('topic', 'create', 'orders', '--queues', '2')).toMatchObject({
      topic: 'orders',
      queues: 2,
      perm: 'rw',
      messageType: 'normal',
    });
    expect(await cluster.json('topic', 'update', 'orders', '--queues', '3', '--perm', 'r')).toMatchObject({
      queues: 3,
      perm: 'r',
    });
    expect(await cluster.json('topic', 'update', 'orders', '--perm', 'rw')).toMatchObject({ queues: 3, perm: 'rw' });
    expect(await cluster.json('topic', 'list')).toMatchObject({
      topics: expect.arrayContaining([expect.objectContaining({ topic: 'orders', queues: 3, messages: 0 })]),
    });
    expect(await cluster.json('topic', 'describe', 'orders')).toMatchObject({
      topic: 'orders',
      placement: [{ brokerName: 'a', queues: 3 }],
      queues: [0, 1, 2].map((queueId) => ({ queueId, minOffset: 0, maxOffset: 0 })),
    });
    await cluster.json('topic', 'create', 'passing');
    expect(await cluster.json('topic', 'delete', 'passing')).toEqual({
      topic: 'passing',
      deleted: true,
      groups: [{ brokerName: 'a', error: null }],
    });
    expect((await cluster.cli('topic', 'describe', 'passing')).exit).toBe(Exit.failed);
    expect((await cluster.cli('topic', 'create', 'orders', '--queues', '9')).exit).toBe(Exit.failed);
    const table = await cluster.cli('topic', 'list');
    expect(table.stdout).toMatch(/^TOPIC +QUEUES/);
    expect(table.stdout).toContain('orders');
  });

  test('send, consume, message get, group list, describe, lag, reset-offset', async () => {
    await cluster.json('topic', 'create', 'sales', '--queues', '1');
    const sent = await cluster.json(
      'send',
      'sales',
      '--body',
      'hello',
      '--tag',
      'T',
      '--key',
      'k1',
      '--key',
      'k2',
      '--order-key',
      'customer',
    );
    expect(sent).toMatchObject({ msgId: MESSAGE_ID, queueId: 0, offset: 0 });
    const many = await cli(
      ['send', 'sales', '--json', '--endpoint', cluster.local.endpoints[0] as string],
      {},
      `${numbered(9, 1).join('\n')}\n`,
    );
    expect(many.exit).toBe(Exit.done);
    expect(lines(many.stdout)).toEqual(
      numbered(9, 1).map((_, at) => expect.objectContaining({ msgId: MESSAGE_ID, offset: at + 1 })),
    );

    const shown = {
      msgId: sent['msgId'],
      topic: 'sales',
      queueId: 0,
      offset: 0,
      tag: 'T',
      keys: ['k1', 'k2'],
      orderKey: 'customer',
      body: 'hello',
    };
    expect(await cluster.json('message', 'get', sent['msgId'] as string)).toMatchObject(shown);
    expect(await cluster.json('message', 'get', '--topic', 'sales', '--queue', '0', '--offset', '0')).toMatchObject(
      shown,
    );
    expect((await cluster.cli('message', 'get', '--topic', 'sales', '--offset', '99')).exit).toBe(Exit.failed);

    const consumed = await cluster.cli(
      'consume',
      'sales',
      '--group',
      'desk',
      '--from',
      'first',
      '--max',
      '4',
      '--timeout',
      '30',
      '--json',
    );
    expect(consumed.exit, consumed.stderr).toBe(Exit.done);
    expect(lines(consumed.stdout)).toEqual(
      ['hello', ...numbered(3, 1)].map((body, offset) => expect.objectContaining({ body, offset, topic: 'sales' })),
    );
    expect(await cluster.json('group', 'list')).toMatchObject({
      groups: expect.arrayContaining([expect.objectContaining({ group: 'desk', members: 0, lag: 6 })]),
    });
    expect(await cluster.json('group', 'lag', 'desk')).toMatchObject({ group: 'desk', lag: 6 });
    expect(await cluster.json('group', 'describe', 'desk')).toMatchObject({
      group: 'desk',
      members: [],
      queues: [{ topic: 'sales', queueId: 0, committedOffset: 4, maxOffset: 10, lag: 6 }],
    });
    expect(
      await cluster.json('group', 'reset-offset', 'desk', '--topic', 'sales', '--queue', '0', '--offset', '8'),
    ).toEqual({
      group: 'desk',
      topic: 'sales',
      queues: [{ brokerName: 'a', queueId: 0, previous: 4, offset: 8, repeats: 0, skips: 4 }],
      repeats: 0,
      skips: 4,
      dryRun: false,
    });
    const rest = await cluster.cli('consume', 'sales', '--group', 'desk', '--max', '2', '--timeout', '30');
    expect(rest.stdout).toBe('m8\nm9\n');
    const again = await cluster.cli('consume', 'sales', '--group', 'desk', '--from', 'first', '--timeout', '0.5');
    expect(again.stdout).toBe('');
    expect(again.stderr).toContain('--from applies only to a new group');
    expect((await cluster.cli('group', 'lag', 'nobody')).exit).toBe(Exit.failed);
  });

  test('cluster status, raft status and transfer, verify', async () => {
    const leader = await cluster.local.waitLeader();
    const status = await cluster.json('cluster', 'status');
    expect(status).toMatchObject({ clusterId: 'local', groups: [{ brokerName: 'a', leader }] });
    const [group] = status['groups'] as { term: number; replicas: Record<string, unknown>[] }[];
    expect(group?.replicas.map(({ replicaId, role }) => [replicaId, role])).toEqual(
      [1, 2, 3].map((id) => [id, id === leader ? 'leader' : 'follower']),
    );
    const target = (leader % 3) + 1;
    expect(await cluster.json('raft', 'transfer', '--to', String(target))).toMatchObject({
      brokerName: 'a',
      leader: target,
    });
    expect(await cluster.local.waitLeader()).toBe(target);
    const raft = (await cluster.json('raft', 'status'))['replicas'] as Record<string, unknown>[];
    expect(raft.map(({ reachable }) => reachable)).toEqual([true, true, true]);
    expect(raft.every(({ term }) => Number(term) > (group?.term ?? 0))).toBe(true);
    const verified = await cluster.json('verify');
    expect(verified).toMatchObject({
      identical: true,
      groups: [{ brokerName: 'a', replicaIds: [1, 2, 3], difference: null }],
    });

    const other = (target % 3) + 1;
    await cluster.local.kill(other);
    expect((await cluster.json('raft', 'status'))['replicas']).toContainEqual(
      expect.objectContaining({ replicaId: other, reachable: false }),
    );
    expect((await cluster.cli('verify', '--timeout', '1')).exit).toBe(Exit.unreachable);
    await cluster.local.restart(other);
  }, 60_000);

  test('exit codes: wrong usage, not reachable, timed out', async () => {
    expect((await cluster.cli('send')).exit).toBe(Exit.usage);
    expect((await cluster.cli('topic', 'create', 't', '--queues', 'many')).exit).toBe(Exit.usage);
    expect((await cli(['send', 't', '--body', 'x', '--endpoint', 'http://127.0.0.1'])).exit).toBe(Exit.usage);
    expect((await cli(['cluster', 'status', '--endpoint', 'ws://127.0.0.1:1'])).exit).toBe(Exit.unreachable);
    expect((await cli(['send', 't', '--body', 'x', '--endpoint', 'ws://127.0.0.1:1'])).exit).toBe(Exit.unreachable);
    await cluster.json('topic', 'create', 'idle', '--queues', '1');
    expect((await cluster.cli('consume', 'idle', '--group', 'idle', '--max', '1', '--timeout', '0.2')).exit).toBe(
      Exit.timedOut,
    );
    expect((await cluster.cli('consume', 'idle', '--group', 'idle', '--timeout', '0.2')).exit).toBe(Exit.done);
    const nowhere = await cluster.cli('consume', 'no-such-topic', '--group', 'idle', '--timeout', '0.2');
    expect(nowhere).toMatchObject({ exit: Exit.failed, stderr: expect.stringContaining('TOPIC_NOT_FOUND') });
    await cluster.json('topic', 'create', 'unread', '--perm', 'w');
    const forbidden = await cluster.cli('consume', 'unread', '--group', 'idle', '--timeout', '2');
    expect(forbidden).toMatchObject({ exit: Exit.failed, stderr: expect.stringContaining('NO_PERMISSION') });
    expect((await cluster.cli('send', 'idle', '--body', 'x', '--tag', '')).exit).toBe(Exit.usage);
    const missing = await cluster.cli('send', 'no-such-topic', '--body', 'x');
    expect(missing.exit).toBe(Exit.failed);
    expect(missing.stderr).toContain('`ledgermq topic create TOPIC` creates one');
  });

  test('consume prints the bytes that were sent, and waits for the given time', async () => {
    await cluster.json('topic', 'create', 'binary', '--queues', '1');
    const producer = cluster.client().producer();
    const bodies = [Buffer.from([0x61, 0xff, 0xfe, 0x00, 0x62]), Buffer.from('\ufeffx')];
    for (const body of bodies) await producer.send({ topic: 'binary', body });
    const args = ['consume', 'binary', '--group', 'g', '--from', 'first', '--max', '2', '--timeout', '3000000'];
    const child = spawn(process.execPath, [MAIN, ...args, '--endpoint', cluster.local.endpoints.join(',')], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const printed: Buffer[] = [];
    child.stdout.on('data', (chunk: Buffer) => printed.push(chunk));
    expect(await once(child, 'close')).toEqual([Exit.done, null]);
    expect(Buffer.concat(printed)).toEqual(Buffer.concat(bodies.flatMap((body) => [body, Buffer.from('\n')])));
  });

  test('consume commits nothing that it could not write', async () => {
    await cluster.json('topic', 'create', 'unwritten', '--queues', '1');
    const producer = cluster.client().producer();
    for (const body of numbered(3)) await producer.send({ topic: 'unwritten', body });
    const args = ['consume', 'unwritten', '--group', 'g', '--from', 'first', '--max', '3', '--timeout', '30'];
    const full = openSync('/dev/full', 'w');
    const child = spawn(process.execPath, [MAIN, ...args, '--endpoint', cluster.local.endpoints.join(',')], {
      stdio: ['ignore', full, 'pipe'],
    });
    closeSync(full);
    let said = '';
    child.stderr?.on('data', (chunk) => {
      said += chunk;
    });
    expect(await once(child, 'close')).toEqual([Exit.failed, null]);
    expect(said).toContain('ENOSPC');
    expect(await cluster.cli(...args)).toMatchObject({ exit: Exit.done, stdout: 'm0\nm1\nm2\n' });
  });

  test('consume whose reader has enough ends, and commits what was read', async () => {
    await cluster.json('topic', 'create', 'headed', '--queues', '1');
    const producer = cluster.client().producer();
    for (const body of numbered(3)) await producer.send({ topic: 'headed', body });
    const args = ['consume', 'headed', '--group', 'g', '--from', 'first', '--timeout', '30'];
    const child = spawn(process.execPath, [MAIN, ...args, '--endpoint', cluster.local.endpoints.join(',')], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    let output = '';
    child.stdout.on('data', (chunk) => {
      output += chunk;
    });
    await until('all are printed', () => output === 'm0\nm1\nm2\n');
    child.stdout.destroy();
    await producer.send({ topic: 'headed', body: 'unread' });
    expect(await once(child, 'exit')).toEqual([Exit.done, null]);
    expect(await cluster.cli(...args, '--max', '1')).toMatchObject({ exit: Exit.done, stdout: 'unread\n' });
  });

  test('send goes on to the end of its input when nobody reads what it prints', async () => {
    await cluster.json('topic', 'create', 'piped', '--queues', '1');
    const child = spawn(process.execPath, [MAIN, 'send', 'piped', '--endpoint', cluster.local.endpoints.join(',')], {
      stdio: ['pipe', 'pipe', 'ignore'],
    });
    child.stdout.once('data', () => child.stdout.destroy());
    child.stdin.end(`${numbered(3000).join('\n')}\n`);
    expect(await once(child, 'exit')).toEqual([Exit.done, null]);
    expect(await cluster.json('topic', 'describe', 'piped')).toMatchObject({ messages: 3000 });
  });

  test('send goes on to the end of its input when nobody reads what it says on stderr', async () => {
    await cluster.json('topic', 'create', 'unheard', '--queues', '1');
    const child = spawn(process.execPath, [MAIN, 'send', 'unheard', '--endpoint', cluster.local.endpoints.join(',')], {
      stdio: ['pipe', 'pipe', 'pipe'],
    });
    child.stderr.destroy();
    let output = '';
    child.stdout.on('data', (chunk) => {
      output += chunk;
    });
    child.stdin.end(`${numbered(300).join('\n')}\n`);
    expect(await once(child, 'close')).toEqual([Exit.done, null]);
    expect(output.trim().split('\n')).toHaveLength(300);
  });

  test('send names a line that is too long, and prints each line that it has stored', async () => {
    await cluster.json('topic', 'create', 'mixed', '--queues', '1');
    const input = ['first', 'x'.repeat(5 * MIB), 'third', 'fourth'].join('\n');
    const ran = await cli(['send', 'mixed', '--json', '--endpoint', cluster.local.endpoints.join(',')], {}, input);
    expect(ran.exit).toBe(Exit.failed);
    expect(ran.stderr).toContain('line 2 has more than 4194304 bytes');
    const printed = ran.stdout.split('\n').length - 1;
    expect(await cluster.json('topic', 'describe', 'mixed')).toMatchObject({ messages: printed });
  });

  test('bench produce, consume and e2e print the stated document', async () => {
    const shape = {
      peer: 'ledgermq',
      mode: expect.any(String),
      msg_bytes: 64,
      msgs_per_s: expect.any(Number),
      mb_per_s: expect.any(Number),
      p50_ms: expect.any(Number),
      p99_ms: expect.any(Number),
      max_ms: expect.any(Number),
      errors: 0,
      seconds: expect.any(Number),
    };
    for (const mode of ['sync', 'async', 'batch']) {
      const args = [
        '--topic',
        'bench',
        '--size',
        '64',
        '--seconds',
        '0.5',
        '--warmup',
        '0.1',
        '--mode',
        mode,
        '--concurrency',
        '8',
      ];
      const result = await cluster.json('bench', 'produce', ...args);
      expect(result).toEqual({ ...shape, mode: expect.stringContaining(mode) });
      expect(result['msgs_per_s']).toBeGreaterThan(0);
    }
    expect(
      await cluster.json('bench', 'consume', '--topic', 'bench', '--group', 'bench', '--size', '64'),
    ).toMatchObject({
      ...shape,
      msg_bytes: expect.any(Number),
    });
    expect(
      await cluster.json(
        'bench',
        'e2e',
        '--topic',
        'bench-e2e',
        '--size',
        '64',
        '--seconds',
        '0.5',
        '--warmup',
        '0.1',
        '--rate',
        '500',
      ),
    ).toMatchObject(shape);
  }, 60_000);

  test('bench produce makes a cluster of several broker groups of its own, and leaves nothing of it', async () => {
    const parent = mkdtempSync(join(tmpdir(), 'ledgermq-bench-'));
    try {
      const small = ['--size', '64', '--queues', '1', '--seconds', '0.5', '--warmup', '0.1', '--concurrency', '8'];
      const ran = await cli(['bench', 'produce', '--groups', '2', '--dir', parent, '--json', ...small]);
      expect(ran.stderr).toContain('starting 6 replicas in');
      expect(ran.exit).toBe(Exit.done);
      expect(JSON.parse(ran.stdout)).toMatchObject({ mode: 'async-8', errors: 0 });
      expect(readdirSync(parent)).toEqual([]);
    } finally {
      rmSync(parent, { recursive: true, force: true });
    }
  }, 60_000);

  test('without a majority a consume that got nothing exits 3, a send that nobody took exits 4', async () => {
    const own = await TestCluster.start();
    try {
      await own.createTopic('stuck');
      await own.json('send', 'stuck', '--body', 'x');
      for (let killed = 0; killed < 2; killed++) await own.local.kill(await own.local.waitLeader());
      const [consumed, sent] = await Promise.all([
        own.cli('consume', 'stuck', '--group', 'g', '--from', 'first', '--timeout', '0.5'),
        own.cli('send', 'stuck', '--body', 'y'),
      ]);
      expect(consumed).toMatchObject({
        exit: Exit.unreachable,
        stdout: '',
        stderr: expect.stringContaining('no leader of broker group "a" answers'),
      });
      expect(sent).toMatchObject({ exit: Exit.timedOut, stdout: '' });
    } finally {
      await own.stop();
    }
  }, 90_000);

  test('a consume whose cluster went away ends with exit code 3 or 4, and so does its process', async () => {
    const own = await TestCluster.start();
    try {
      await own.createTopic('gone');
      await own.json('send', 'gone', '--body', 'only one');
      const args = [
        MAIN,
        'consume',
        'gone',
        '--group',
        'g',
        '--from',
        'first',
        '--timeout',
        '2',
        '--endpoint',
        own.local.endpoints.join(','),
      ];
      const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'ignore'] });
      let output = '';
      child.stdout.on('data', (chunk) => {
        output += chunk;
      });
      const exited = once(child, 'exit');
      await until('the message is printed', () => output === 'only one\n');
      await own.local.kill();
      const [code, signal] = await Promise.race([
        exited,
        until('it ends', () => child.exitCode !== null, 20_000).then(() => exited),
      ]);
      expect(signal).toBeNull();
      expect([Exit.unreachable, Exit.timedOut]).toContain(code);
    } finally {
      await own.stop();
    }
  }, 60_000);
});
