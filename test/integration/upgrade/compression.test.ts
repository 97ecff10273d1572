import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { drain, texts, until } from '../e2e/test-cluster.ts';
import { RELEASES, shiftedClock, TODAYS_PROGRAM } from './builds.ts';
import { OneReplica } from './one-replica.ts';
import { factsOf, unpack } from './pinned-files.ts';

const QUEUE = { topic: 'jobs', brokerName: 'a', queueId: 0 };
/** Single small messages fill 60 % of the first segment, and large ones the rest. */
const BODIES = Array.from({ length: 2508 }, (_, n) => String(n).padEnd(n < 2500 ? 0 : 1_000_000));

/** Later releases compress by themselves. */
const UNCOMPRESSED = RELEASES.filter(({ level }) => level < 9);

test.each(UNCOMPRESSED)(
  'a segment that $name wrote is compressed after the upgrade, and read whole',
  async ({ name }) => {
    await using replica = await OneReplica.make();
    unpack(`${name}-padded`, replica.dir);
    const { writtenAtMs } = factsOf<{ writtenAtMs: number }>(`${name}-padded`);
    await replica.start(TODAYS_PROGRAM, shiftedClock(writtenAtMs - Date.now()));

    const raw = join(replica.dataDir, 'commitlog', '0'.repeat(20));
    await until('the segment is compressed', () => existsSync(`${raw}.zst`) && !existsSync(raw), 30_000);
    await using client = new LedgerClient({ endpoints: replica.endpoint });
    expect(texts(await drain(client, QUEUE))).toEqual(BODIES);
  },
);
