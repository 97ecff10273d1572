import { constants, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import type { MessageQueue } from '../../../src/index.ts';
import { dense, drain, TestCluster, texts } from './test-cluster.ts';

/**
 * The flags of a descriptor of the CommitLog; 0 for any other, and for one that the running replica has closed
 * meanwhile.
 */
function logFlagsOf(pid: number, fd: string): number {
  const isLog = (): boolean => readlinkSync(`/proc/${pid}/fd/${fd}`).includes('/commitlog/');
  try {
    if (!isLog()) return 0;
    const flags = /flags:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/fdinfo/${fd}`, 'utf8'))?.[1] ?? '0';
    // Another file may have got the number in between.
    return isLog() ? Number.parseInt(flags, 8) : 0;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return 0;
    throw error;
  }
}

/** Whether a replica's writes to the CommitLog return only when they are on stable storage (O_DSYNC). */
function writesAreDurable(pid: number): boolean {
  return readdirSync(`/proc/${pid}/fd`).some((fd) => (logFlagsOf(pid, fd) & constants.O_DSYNC) !== 0);
}

describe('flush modes', () => {
  for (const flush of ['sync', 'async'] as const) {
    test(`${flush} flush: one replica killed with -9 loses nothing`, async () => {
      const cluster = await TestCluster.start({ flush });
      try {
        for (const pid of cluster.local.pids) expect(writesAreDurable(pid as number)).toBe(flush === 'sync');
        const [queue] = (await cluster.createTopic('flush')) as [MessageQueue];
        const client = cluster.client();
        const producer = client.producer();
        const results = await Promise.all(
          dense(1_000).map((number) => producer.send({ topic: 'flush', body: `m${number}` })),
        );
        expect(results.map(({ offset }) => offset)).toEqual(dense(1_000));
        const leader = await cluster.local.waitLeader();
        await cluster.local.kill(leader);
        expect(await producer.send({ topic: 'flush', body: 'm1000' })).toMatchObject({ offset: 1_000 });
        await cluster.local.restart(leader);
        expect(texts(await drain(client, queue))).toEqual(dense(1_001).map((number) => `m${number}`));
        expect(await cluster.json('verify')).toMatchObject({ identical: true });
      } finally {
        await cluster.stop();
      }
    }, 60_000);
  }
});
