import { expect, onTestFinished, test, vi } from 'vitest';
import { ClientCore } from '../../../../src/client/client-core.ts';
import { Op, type ResponseBody } from '../../../../src/protocol/operations.ts';
import { TestCluster } from '../../e2e/test-cluster.ts';

async function withDelayedJobs(length: number) {
  const cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  onTestFinished(() => cluster.stop());
  await cluster.json('topic', 'create', 'q', '--workers', '--group', 'a');
  const client = cluster.client({ logger: false });
  await client
    .jobs('q')
    .addMany(Array.from({ length }, (_, i) => ({ body: 'x', delayMs: 3_600_000, dedupKey: `k${i}`, dedupUntil: 'finished' as const })));
  return { cluster, client };
}

test.each(['topic move q --to b', 'cluster drain a', 'cluster remove a --force'])(
  'a stop signal ends `%s` after the parcel in hand',
  async (line) => {
    const { cluster } = await withDelayedJobs(1_100);
    const others = process.listeners('SIGTERM');
    const { askLeader } = ClientCore.prototype;
    let inHand = 0;
    const spy = vi.spyOn(ClientCore.prototype, 'askLeader').mockImplementation(async function (this: ClientCore, ...request) {
      const reply = await askLeader.apply(this, request);
      if (request[1] === Op.moveJobsOut) inHand ||= (reply.body as ResponseBody<'moveJobsOut'>).parcel?.jobs.length ?? 0;
      if (inHand > 0) for (const each of process.listeners('SIGTERM')) if (!others.includes(each)) each('SIGTERM');
      return reply;
    });
    const ran = await cluster.cli(...line.split(' ')).finally(() => spy.mockRestore());

    expect(ran).toMatchObject({ exit: 1, stdout: '', stderr: expect.stringContaining('repeat the command') });
    expect(await cluster.json('delay', 'list')).toMatchObject({ groups: [{}, { timers: inHand }] });
    expect(await cluster.json('topic', 'move', 'q', '--to', 'b')).toMatchObject({ moved: { delayedJobs: 1_100 - inHand } });
  },
);
