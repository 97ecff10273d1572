import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { freeBasePort } from '../../../src/cli/local/local-ports.ts';
import { LocalReplica } from '../../../src/cli/local/local-replica.ts';
import { LedgerClient } from '../../../src/index.ts';
import { until } from '../e2e/test-cluster.ts';
import { RELEASES, TODAYS_PROGRAM, unpackBuild } from './builds.ts';

const HOST = '127.0.0.1';
const QUEUE = { topic: 'jobs', brokerName: 'a', queueId: 0 };
/**
 * Single small messages fill 60 % of a segment, and large ones the rest. The pinned data directories have too little
 * padding.
 */
const BODIES = Array.from({ length: 2508 }, (_, n) => String(n).padEnd(n < 2500 ? 0 : 1_000_000));

/** Later releases compress by themselves. */
const UNCOMPRESSED = RELEASES.filter(({ level }) => level < 9);

test.each(UNCOMPRESSED)(
  'a segment that $name wrote is compressed after the upgrade, and read whole',
  async (release) => {
    const dir = mkdtempSync(join(tmpdir(), 'ledgermq-compression-'));
    const [port, dataDir] = [await freeBasePort(HOST, 1), join(dir, 'data')];
    const args = ['--port', String(port), '--data-dir', dataDir, '--segment-bytes', '16MiB', '--flush', 'async'];
    const replica = new LocalReplica({ brokerName: 'a', replicaId: 1, host: HOST, port, dataDir, args, env: {} });
    onTestFinished(async () => {
      await replica.end('SIGKILL', 0);
      rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
    });
    const start = async (program: string): Promise<LedgerClient> => {
      replica.program = program;
      replica.spawn(() => undefined);
      await until('the replica is ready', () => replica.isReady(), 30_000);
      return new LedgerClient({ endpoints: replica.endpoint });
    };
    {
      await using client = await start(unpackBuild(release, dir).program);
      await client.admin().createTopic(QUEUE.topic, { queues: 1 });
      const producer = client.producer({ compressType: 'none' });
      for (const body of BODIES) await producer.send({ topic: QUEUE.topic, body });
    }
    await replica.end('SIGTERM', 20_000);

    await using client = await start(TODAYS_PROGRAM);
    const raw = join(dataDir, 'commitlog', '0'.repeat(20));
    await until('the segment is compressed', () => existsSync(`${raw}.zst`) && !existsSync(raw), 30_000);
    const puller = client.pullConsumer();
    const read: string[] = [];
    while (read.length < BODIES.length)
      read.push(...(await puller.pull(QUEUE, read.length)).messages.map((message) => message.text()));
    expect(read).toEqual(BODIES);
  },
);
