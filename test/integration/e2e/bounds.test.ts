import { randomBytes } from 'node:crypto';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, describe, expect, test } from 'vitest';
import { resolveConfig } from '../../../src/config.ts';
import type { Producer } from '../../../src/index.ts';
import { TestCluster, until } from './test-cluster.ts';

/** For a real measurement: `LEDGERMQ_TEST_CATCH_UP=1000000 npm test -- test/integration/e2e/bounds`. */
const CATCH_UP_MESSAGES = Number(process.env['LEDGERMQ_TEST_CATCH_UP'] ?? 100_000);
/** For a real measurement: `LEDGERMQ_FLAT_MINUTES=30 npm test -- test/integration/e2e/bounds`. */
const FLAT_MINUTES = Number(process.env['LEDGERMQ_FLAT_MINUTES'] ?? 0.1);
/** The test fails only beyond this multiple of the target, because the machine may be busy. */
const SLACK = 3;
const FLAT = 0.1;
const WINDOW = 2_000;
const MIB = 1024 * 1024;
/** Random bytes do not compress, so the log grows over several segments. */
const body = (): Uint8Array => randomBytes(200);

let cluster: TestCluster | null = null;
afterEach(async () => {
  await cluster?.stop();
  cluster = null;
});

const started = async (): Promise<TestCluster> => {
  // Takes a snapshot at the head of each segment.
  cluster = await TestCluster.start({ segmentBytes: 16 * MIB, snapshotIntervalBytes: 16 * MIB });
  return cluster;
};

/** Sends `count` messages, up to WINDOW of them concurrently. */
async function send(producer: Producer, topic: string, count: number): Promise<void> {
  for (let sent = 0; sent < count; sent += WINDOW) {
    await Promise.all(
      Array.from({ length: Math.min(WINDOW, count - sent) }, () => producer.send({ topic, body: body() })),
    );
  }
}

describe('bounds under a fault', () => {
  test(
    `the leader's event loop does not stall while a follower catches up, makes its index anew, and states are saved`,
    async () => {
      const cluster = await started();
      await cluster.createTopic('stalls', 4);
      const leader = await cluster.local.waitLeader();
      const follower = (leader % 3) + 1;
      await cluster.local.kill(follower);
      // Reading the metric resets the maximum.
      await cluster.metric(leader, 'nodejs_eventloop_lag_max_seconds');
      await send(cluster.client().producer(), 'stalls', CATCH_UP_MESSAGES);
      const sendingMs = 1000 * ((await cluster.metric(leader, 'nodejs_eventloop_lag_max_seconds')) ?? Number.NaN);
      for (const name of ['index', 'keyindex', 'journal'])
        rmSync(join(cluster.local.replica(follower).dataDir, name), { recursive: true, force: true });
      const startMs = performance.now();
      await cluster.local.restart(follower, 120_000);
      await until(
        'it has caught up',
        async () => {
          const [ahead, behind] = await Promise.all([cluster.status(leader), cluster.status(follower)]);
          return behind['appliedIndex'] === ahead['appliedIndex'];
        },
        120_000,
      );
      const tookMs = performance.now() - startMs;
      const stallMs = 1000 * ((await cluster.metric(leader, 'nodejs_eventloop_lag_max_seconds')) ?? Number.NaN);
      const aimMs = resolveConfig({ flags: {} }).electionTimeoutMs / 2;
      console.log(
        `${CATCH_UP_MESSAGES} messages caught up in ${tookMs.toFixed(0)} ms: longest stall of the leader ${stallMs.toFixed(0)} ms, while sending ${sendingMs.toFixed(0)} ms (aim ${aimMs})`,
      );
      expect(Math.max(stallMs, sendingMs)).toBeLessThan(aimMs * SLACK);
    },
    60_000 + CATCH_UP_MESSAGES,
  );

  test.each(['dead', 'frozen'] as const)(
    `the leader's memory is flat with a %s follower and a consumer that is stuck`,
    async (follower) => {
      const cluster = await started();
      await cluster.createTopic('flat', 4);
      const leader = await cluster.local.waitLeader();
      const victim = (leader % 3) + 1;
      if (follower === 'dead') await cluster.local.kill(victim);
      else cluster.local.replica(victim).signal('SIGSTOP');
      const stuck = cluster.client().consumer({
        group: 'stuck',
        topics: ['flat'],
        consumeFromWhere: 'first',
        handler: () => new Promise<void>(() => undefined),
        releaseTimeoutMs: 5_000,
      });
      await stuck.start();
      let sending = true;
      // Uses a single producer, because the leader needs memory for each connection and producer.
      const producer = cluster.client().producer();
      const load = (async () => {
        while (sending) await send(producer, 'flat', WINDOW);
      })();
      const sample = async (): Promise<number> => {
        let sum = 0;
        for (let n = 0; n < 5; n++, await sleep(500))
          sum += (await cluster.metric(leader, 'process_resident_memory_bytes')) ?? Number.NaN;
        return sum / 5;
      };
      // Measures only after enough traffic has filled the hot tail, the pools and the bounded tables.
      await sleep(10_000);
      const filledBytes = Math.min(1024, FLAT_MINUTES * 100) * MIB;
      while (((await cluster.metric(leader, 'ledgermq_log_end_position_bytes')) ?? 0) < filledBytes) await sleep(1_000);
      const samples = [await sample()];
      for (const endMs = performance.now() + FLAT_MINUTES * 60_000; performance.now() < endMs; await sleep(1_000))
        samples.push(await sample());
      sending = false;
      await load;
      const meanOf = (of: readonly number[]): number => of.reduce((sum, one) => sum + one, 0) / of.length;
      const middle = meanOf(samples);
      const spread = Math.max(...samples.map((one) => Math.abs(one / middle - 1)));
      const mib = (bytes: number): string => (bytes / 2 ** 20).toFixed(0);
      const tenths = Array.from({ length: 10 }, (_, at) =>
        samples.slice((at * samples.length) / 10, ((at + 1) * samples.length) / 10),
      );
      if (follower === 'frozen') cluster.local.replica(victim).signal('SIGCONT');
      console.log(
        `${follower} follower: leader's memory over ${FLAT_MINUTES} min: ${mib(Math.min(...samples))} … ${mib(Math.max(...samples))} MiB, ±${(100 * spread).toFixed(1)} % (aim ±${100 * FLAT} %); by tenths of the time ${tenths
          .filter(({ length }) => length > 0)
          .map((part) => mib(meanOf(part)))
          .join(', ')}`,
      );
      expect(spread).toBeLessThan(FLAT * SLACK);
    },
    120_000 + FLAT_MINUTES * 120_000,
  );
});
