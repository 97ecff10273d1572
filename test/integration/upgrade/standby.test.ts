import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/admin/settings/state/feature-level.ts';
import { LedgerClient } from '../../../src/index.ts';
import { cli } from '../../tools/support/cli/run.ts';
import { tempDisk } from '../../tools/support/temp-disk.ts';
import { drain, texts, until } from '../e2e/test-cluster.ts';
import { buildsForTests, clientOf, EIGHTH_RELEASE, NINTH_RELEASE, TODAYS_PROGRAM } from './builds.ts';
import { OneReplica } from './one-replica.ts';

const QUEUE = { topic: 'orders', brokerName: 'a', queueId: 0 };
const TIMEOUT_MS = 90_000;

const [last, old] = buildsForTests(NINTH_RELEASE, EIGHTH_RELEASE);

test.each(['standby', 'site that serves'])(
  'two sites of 0.7.0 lose nothing in a promotion, if the %s is upgraded first',
  async (first) => {
    const archive = join(tempDisk().directory, 'archive');
    mkdirSync(archive);
    const shared = ['--archive-url', archive, '--archive-key-file', 'none', '--archive-interval-ms', '200'];
    const ofWest = [...shared, '--cluster-id', 'west', '--standby-of', 'east'];
    await using east = await OneReplica.make([...shared, '--cluster-id', 'east']);
    await using west = await OneReplica.make(ofWest);
    const standby = (command: string) => cli(['standby', command, ...ofWest, '--port', new URL(west.endpoint).port]);
    const untilFollowing = () => until('west follows', async () => (await standby('status')).exit === 0, TIMEOUT_MS);

    // An empty replica with `standbyOf` never creates a cluster.
    await east.start(old.program);
    await east.stop();
    await east.start(old.program, { LEDGERMQ_STANDBY_OF: 'west' });
    await west.start(old.program);
    await using client = new (clientOf(last))({ endpoints: [east.endpoint, west.endpoint], logger: false });
    const send = (body: string) => client.producer().send({ topic: QUEUE.topic, body });
    await client.admin().createTopic(QUEUE.topic, { queues: 1 });
    await send('before');
    await untilFollowing();

    if (first !== 'standby') {
      await east.stop();
      await east.start(TODAYS_PROGRAM);
      await expect
        .poll(async () => JSON.stringify(await standby('status')), { timeout: TIMEOUT_MS })
        .toMatch(/supports only 13; upgrade this site/);
    }
    await west.stop();
    await send('between');
    await west.start(TODAYS_PROGRAM);
    await untilFollowing();

    const promoted = await standby('promote');
    expect(promoted, promoted.stderr).toMatchObject({ exit: 0, stdout: expect.stringContaining('nothing is lost') });
    await send('after');
    await west.untilLevel(NEWEST_FEATURE_LEVEL);
    await using reader = new LedgerClient({ endpoints: west.endpoint });
    expect(texts(await drain(reader, QUEUE))).toEqual(['before', 'between', 'after']);
  },
);
