import { expect, onTestFinished, test, vi } from 'vitest';
import { AdminSession } from '../../../../src/cli/connection/admin-session.ts';
import { ClientCore } from '../../../../src/client/client-core.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { Op, type ResponseBody } from '../../../../src/protocol/operations.ts';
import { TestCluster } from '../../e2e/test-cluster.ts';

async function withDelayedJobs(length: number) {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  await cluster.json('topic', 'create', 'q', '--workers', '--group', 'a');
  const client = cluster.client({ logger: false });
  await client.jobs('q').addMany(
    Array.from({ length }, (_, i) => ({
      body: 'x',
      delayMs: 3_600_000,
      dedupKey: `k${i}`,
      dedupUntil: 'finished' as const,
    })),
  );
  return { cluster, client };
}

test.each(['topic move q --to b', 'cluster drain a', 'cluster remove a --force'])(
  'a stop signal ends `%s` after the parcel in hand',
  async (line) => {
    const { cluster } = await withDelayedJobs(1_100);
    const others = process.listeners('SIGTERM');
    const { askLeader } = ClientCore.prototype;
    let inHand = 0;
    const spy = vi.spyOn(ClientCore.prototype, 'askLeader').mockImplementation(async function (
      this: ClientCore,
      ...request
    ) {
      const reply = await askLeader.apply(this, request);
      if (request[1] === Op.moveJobsOut)
        inHand ||= (reply.body as ResponseBody<'moveJobsOut'>).parcel?.jobs.length ?? 0;
      if (inHand > 0) for (const each of process.listeners('SIGTERM')) if (!others.includes(each)) each('SIGTERM');
      return reply;
    });
    const ran = await cluster.cli(...line.split(' ')).finally(() => spy.mockRestore());

    expect(ran).toMatchObject({ exit: 1, stdout: '', stderr: expect.stringContaining('repeat the command') });
    using session = await AdminSession.connect({ endpoints: cluster.local.endpoints });
    expect((await session.leader(Op.moveStatus, { topic: 'q' }, 'a')).body.hasParcel).toBe(false);
    expect(await cluster.json('delay', 'list')).toMatchObject({ groups: [{}, { timers: inHand }] });
    expect(await cluster.json('topic', 'move', 'q', '--to', 'b')).toMatchObject({
      moved: { delayedJobs: 1_100 - inHand },
    });
  },
);

test.each(['topic move q --to b', 'cluster drain a'])('`%s` fails if delayed jobs stay behind', async (line) => {
  const { cluster } = await withDelayedJobs(10);
  const { askLeader } = ClientCore.prototype;
  const spy = vi.spyOn(ClientCore.prototype, 'askLeader').mockImplementation(function (this: ClientCore, ...request) {
    if (request[1] === Op.moveJobsOut) return Promise.reject(new LedgerError('DISK_FULL', 'the disk is full'));
    return askLeader.apply(this, request);
  });
  const ran = await cluster.cli(...line.split(' ')).finally(() => spy.mockRestore());
  expect(ran).toMatchObject({ exit: 1, stderr: expect.stringContaining('stay in a until you run') });

  expect(await cluster.cli(...line.split(' '))).toMatchObject({ exit: 0 });
  expect(await cluster.json('delay', 'list')).toMatchObject({ groups: [{}, { timers: 10 }] });
});

test('commands say what has moved, what waits, and what is given up', async () => {
  const { cluster, client } = await withDelayedJobs(1);
  const run = (line: string) => cluster.cli(...line.split(' '));
  expect
    .soft((await run('topic move q --to b')).stdout)
    .toBe('q lives in b: moved 0 schedules and 1 delayed job; deduplication keys stay taken\n');
  expect.soft((await run('topic describe q')).stdout).toMatch(/messages\n(deduplication.*\n)?moved from: a\nGROUP/);
  expect.soft((await run('delay list')).stderr).toMatch(/^group a: .* include 1 message .*moved.*\n$/);

  await cluster.json('topic', 'create', 'events', '--group', 'a');
  const producer = client.producer();
  await producer.send({ topic: 'events', body: 'x' });
  for (const orderingKey of 'abcd')
    await producer.send({ topic: 'events', body: 'x', orderingKey, delayMs: 3_600_000 });
  const spread = await run('topic update events --group b --queues 1');
  expect.soft(spread.stderr).toMatch(/moved \d delayed messages to the queues of their keys\n$/);
  await run('cluster drain a');
  expect.soft((await run('cluster drain b')).stderr).toContain('b is the last open broker group');
  const refused = (await run('cluster remove a')).stderr;
  expect.soft(refused).toMatch(/not empty: no consumer group has read the 1 message of events\..*--force/);
  expect.soft((await run('cluster remove a --force')).stderr).toMatch(/given up.*1 message of events/);
});

test('cluster status shows a drain, and a drain names the way out of a dead broker group', async () => {
  const { cluster } = await withDelayedJobs(1);
  const before = await cluster.cli('cluster', 'status');
  await cluster.json('cluster', 'drain', 'b');
  const after = await cluster.cli('cluster', 'status');
  expect([before.stderr, after.stderr]).toEqual(['', expect.stringMatching(/^drained, .*--undo.*: b\n$/)]);
  expect(after.stdout.split('\n')[1]).toBe(before.stdout.split('\n')[1]);
  expect(await cluster.json('cluster', 'status')).toMatchObject({ groups: [{ mark: 'open' }, { mark: 'drained' }] });

  await cluster.local.kill(1, 'b');
  const failed = await cluster.cli('cluster', 'drain', 'b');
  expect(failed.exit).not.toBe(0);
  expect(failed.stderr).toContain('ledgermq cluster remove b --force');
});
