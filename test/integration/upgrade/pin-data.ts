import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { markRead } from '../../tools/support/mark-read.ts';
import { until } from '../e2e/test-cluster.ts';
import { clientOf, RELEASES, shiftedClock, unpackBuild } from './builds.ts';
import { COMMITTED, MESSAGES, messageOf, QUEUES } from './data-content.ts';
import { keepSomethingOfEverything } from './data-features.ts';
import { fillLog, keepLevel7 } from './data-level-7.ts';
import { keepLevel8 } from './data-level-8.ts';
import {
  BACKLOG_AGE_MS,
  hasCompressedSegment,
  hasFirstSegment,
  keepLevel9,
  lastSegmentOf,
  leaveBacklogs,
} from './data-level-9.ts';
import { keepLevel10 } from './data-level-10.ts';
import { keepLevel11 } from './data-level-11.ts';
import { expectLevel12In, leaveLevel12 } from './data-level-12.ts';
import { expectLevel13In, leaveLevel13 } from './data-level-13.ts';
import { ENDED_AGE_MS, expectLevel14In, keepLevel14, leaveLevel14 } from './data-level-14.ts';
import { OneReplica } from './one-replica.ts';
import { pin } from './pinned-files.ts';

/**
 * Usage: node test/integration/upgrade/pin-data.ts BUILD. Creates builds/BUILD-data.tar.gz: a data directory of that
 * build after a SIGKILL.
 */
const release = RELEASES.find(({ name }) => name === process.argv[2]);
if (release === undefined) throw new Error('name the build of the newest release, such as level-14');
const replica = await OneReplica.make(['--snapshot-interval-bytes', '16MiB']);
const { dir, dataDir, endpoint } = replica;
const pinned = unpackBuild(release, dir);
mkdirSync(join(dir, 'archive'));
writeFileSync(join(dir, 'archive-key'), randomBytes(32).toString('base64'), { mode: 0o600 });
await replica.start(pinned.program, {
  ...shiftedClock(-BACKLOG_AGE_MS),
  LEDGERMQ_ARCHIVE_URL: join(dir, 'archive'),
  LEDGERMQ_ARCHIVE_KEY_FILE: join(dir, 'archive-key'),
});

const client = new (clientOf(pinned))({ endpoints: endpoint });
await client.admin().createTopic('orders', { queues: QUEUES });
await client.admin().createTopic('gone', { queues: 1 });
const producer = client.producer({ compressType: 'none' });
await producer.send({ topic: 'gone', body: 'deleted with its topic' });
await leaveBacklogs(client);
const level12 = await leaveLevel12(client);
const level13 = await leaveLevel13(client);
await leaveLevel14(client);
await markRead(client, 'gone');
await fillLog(client, 'gone');

await replica.stop();
await replica.start(pinned.program, shiftedClock(-ENDED_AGE_MS));
await until('the backlog is relocated', () => !hasFirstSegment(dataDir), 60_000);
await client.admin().deleteTopic('gone');

const openSegment = lastSegmentOf(dataDir);
await replica.stop();
await replica.start(pinned.program, shiftedClock(0));
await until('the segment is ended early', () => lastSegmentOf(dataDir) !== openSegment, 60_000);

// A snapshot follows these entries, so `log inspect` compares today's way of applying them with that of the release.
const level14 = await keepLevel14(new (clientOf(pinned))({ endpoints: endpoint, logger: false }), pinned, endpoint);
const saved = {
  ...(await keepLevel8(new (clientOf(pinned))({ endpoints: endpoint, logger: false }))),
  ...(await keepLevel9(client)),
  ...(await keepLevel10(client)),
  ...(await keepLevel11(client)),
};
const sends: Promise<unknown>[] = [];
for (let number = 0; number < MESSAGES; number++) {
  sends.push(producer.send(messageOf(number)));
  if (sends.length === 100) await Promise.all(sends.splice(0));
}
await Promise.all(sends);
await until('a segment is compressed', () => hasCompressedSegment(dataDir), 60_000);

await client.admin().resetOffset('billing', { topic: 'orders', brokerName: 'a', queueId: 0 }, COMMITTED);
const logged = { ...(await keepLevel7(client)), ...(await keepSomethingOfEverything(client)) };
await client.close();
execFileSync(process.execPath, [pinned.program, 'archive', 'sync', '--endpoint', endpoint]);
await replica.kill();

await expectLevel12In(dataDir);
await expectLevel13In(dataDir, level13, release.level);
await expectLevel14In(dataDir, level14);
const ids = { ...saved, ...level12, ...level13, ...level14, ...logged };
pin(`${release.name}-data`, dir, ['data', 'archive', 'archive-key'], ids);
await replica[Symbol.asyncDispose]();
// The clients with the popped message and the open transactions are still open.
process.exit();
