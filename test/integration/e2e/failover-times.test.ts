import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { LedgerClient } from '../../../src/index.ts';
import { checkStored, Load } from './failover-load.ts';
import { TestCluster, until } from './test-cluster.ts';

/** Targets from docs/guarantees.md. The test fails only beyond SLACK times these, because the machine may be busy. */
const KILL_P50_MS = 1_000;
const KILL_MAX_MS = 3_000;
const SILENT_P50_MS = 1_500;
const TRANSFER_MS = 200;
const SLACK = 3;
const QUEUES = 4;
/**
 * For a real measurement: `LEDGERMQ_KILLS=300 npm test -- test/integration/e2e/failover-times -t 'kill -9 of the
 * leader'`.
 */
const KILLS = Number(process.env['LEDGERMQ_KILLS'] ?? 5);
/** For a real measurement: `LEDGERMQ_PAUSES=50 npm test -- test/integration/e2e/failover-times -t 'falls silent'`. */
const PAUSES = Number(process.env['LEDGERMQ_PAUSES'] ?? 3);

let cluster: TestCluster;
let client: LedgerClient;
beforeAll(async () => {
  cluster = await TestCluster.start();
  client = cluster.client();
});
afterAll(() => cluster.stop());

describe('the time of a failover', () => {
  test(
    'kill -9 of the leader, again and again under load: a leader is elected, nothing is lost',
    async () => {
      const queues = await cluster.createTopic('killed', QUEUES);
      const load = new Load(client, queues);
      const gapsMs: number[] = [];
      for (let round = 0; round < KILLS; round++) {
        const leader = await cluster.local.waitLeader();
        gapsMs.push(await load.gapMs(() => cluster.local.kill(leader)));
        await cluster.local.restart(leader);
      }
      await load.stop();
      gapsMs.sort((left, right) => left - right);
      const [p50, max] = [gapsMs[Math.floor(KILLS / 2)] as number, gapsMs.at(-1) as number];
      console.log(
        `kill -9 of the leader, ${KILLS} times: gap p50 ${p50.toFixed(0)} ms, max ${max.toFixed(0)} ms (aim ${KILL_P50_MS}, ${KILL_MAX_MS})`,
      );
      expect(p50).toBeLessThan(KILL_P50_MS * SLACK);
      expect(max).toBeLessThan(KILL_MAX_MS * SLACK);
      await checkStored(client, load, queues);
      expect(await cluster.json('verify')).toMatchObject({ identical: true });
    },
    60_000 + KILLS * 10_000,
  );

  test(
    'the leader falls silent, its connections stand: another one is elected, nothing is lost',
    async () => {
      const queues = await cluster.createTopic('silent', QUEUES);
      const load = new Load(client, queues);
      const gapsMs: number[] = [];
      for (let round = 0; round < PAUSES; round++) {
        const leader = await cluster.local.waitLeader();
        gapsMs.push(
          await load.gapMs(async () => {
            cluster.local.replica(leader).signal('SIGSTOP');
          }),
        );
        cluster.local.replica(leader).signal('SIGCONT');
        await until('it serves again', async () => (await cluster.local.replica(leader).isReady()) === true);
      }
      await load.stop();
      gapsMs.sort((left, right) => left - right);
      const [p50, max] = [gapsMs[Math.floor(PAUSES / 2)] as number, gapsMs.at(-1) as number];
      console.log(
        `silent leader, ${PAUSES} times: gap p50 ${p50.toFixed(0)} ms, max ${max.toFixed(0)} ms (aim p50 ${SILENT_P50_MS})`,
      );
      expect(p50).toBeLessThan(SILENT_P50_MS * SLACK);
      await checkStored(client, load, queues);
      expect(await cluster.json('verify')).toMatchObject({ identical: true });
    },
    60_000 + PAUSES * 10_000,
  );

  test('planned transfer under load: the named replica leads, no send fails', async () => {
    const queues = await cluster.createTopic('handed-over', QUEUES);
    const load = new Load(client, queues);
    const gapsMs: number[] = [];
    const admin = client.admin();
    for (let round = 0; round < 4; round++) {
      const leader = await cluster.local.waitLeader();
      const target = (leader % 3) + 1;
      gapsMs.push(await load.gapMs(() => admin.transferLeadership('a', target)));
      expect(await cluster.local.waitLeader()).toBe(target);
    }
    await load.stop();
    console.log(`planned transfer: gap max ${Math.max(...gapsMs).toFixed(0)} ms (aim ${TRANSFER_MS})`);
    expect(Math.max(...gapsMs)).toBeLessThan(TRANSFER_MS * SLACK);
    await checkStored(client, load, queues);
  }, 60_000);
});
