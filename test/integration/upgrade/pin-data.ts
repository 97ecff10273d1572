import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freeBasePort } from '../../../src/cli/local/local-ports.ts';
import { LocalReplica } from '../../../src/cli/local/local-replica.ts';
import { until } from '../e2e/test-cluster.ts';
import { clientOf, RELEASES, shiftedClock, unpackBuild } from './builds.ts';
import { COMMITTED, MESSAGES, messageOf, QUEUES } from './data-content.ts';
import { keepSomethingOfEverything } from './data-features.ts';
import { fillLog, hasReusedSegment, keepLevel7, RETENTION_BYTES, untilSpareSegments } from './data-level-7.ts';
import { keepLevel8 } from './data-level-8.ts';
import { BACKLOG_AGE_MS, hasCompressedSegment, hasFirstSegment, keepLevel9, leaveBacklogs } from './data-level-9.ts';
import { keepLevel10 } from './data-level-10.ts';
import { keepLevel11 } from './data-level-11.ts';
import { expectLevel12In, leaveLevel12 } from './data-level-12.ts';
import { expectLevel13In, leaveLevel13 } from './data-level-13.ts';

/**
 * Usage: node test/integration/upgrade/pin-data.ts BUILD. Creates builds/BUILD-data.tar.gz: a data directory of that
 * build after a SIGKILL.
 */
const [build] = process.argv.slice(2);
const release = RELEASES.find(({ name }) => name === build);
if (release === undefined) throw new Error(`name one of these builds: ${RELEASES.map(({ name }) => name).join(', ')}`);
const hasLevel7 = release.level >= 7;
const hasLevel8 = release.level >= 8;
const hasLevel9 = release.level >= 9;
// Segments are reused below a limit of the size, which would delete the backlog of level 9.
const reusesSegments = hasLevel7 && !hasLevel9;
const dir = mkdtempSync(join(tmpdir(), 'ledgermq-pin-'));
const pinned = unpackBuild(release, dir);
const port = await freeBasePort('127.0.0.1', 1);
const dataDir = join(dir, 'data');
const args = [
  '--port',
  String(port),
  '--data-dir',
  dataDir,
  '--segment-bytes',
  '16MiB',
  '--snapshot-interval-bytes',
  '16MiB',
];
if (reusesSegments) args.push('--retention-bytes', String(RETENTION_BYTES));
if (hasLevel8) {
  mkdirSync(join(dir, 'archive'));
  writeFileSync(join(dir, 'archive-key'), randomBytes(32).toString('base64'), { mode: 0o600 });
  args.push('--archive-url', join(dir, 'archive'), '--archive-key-file', join(dir, 'archive-key'));
}
async function start(env: Record<string, string>): Promise<LocalReplica> {
  const started = new LocalReplica({ brokerName: 'a', replicaId: 1, host: '127.0.0.1', port, dataDir, args, env });
  started.program = pinned.program;
  started.spawn(() => undefined);
  await until('the replica is ready', () => started.isReady());
  return started;
}
let replica = await start(hasLevel9 ? shiftedClock(-BACKLOG_AGE_MS) : {});

const client = new (clientOf(pinned))({ endpoints: replica.endpoint });
await client.admin().createTopic('orders', { queues: QUEUES });
await client.admin().createTopic('gone', { queues: 1 });
const producer = client.producer({ compressType: 'none' });
await producer.send({ topic: 'gone', body: 'deleted with its topic' });
if (hasLevel9) await leaveBacklogs(client);
const level12 = release.level >= 12 ? await leaveLevel12(client) : {};
const level13 = release.level >= 13 ? await leaveLevel13(client) : null;
if (hasLevel7) await fillLog(client, 'gone');
if (hasLevel9) {
  await replica.end('SIGTERM', 20_000);
  replica = await start({});
  await until('the backlog is relocated', () => !hasFirstSegment(dataDir));
}
if (reusesSegments) await untilSpareSegments(dataDir);
await client.admin().deleteTopic('gone');
// A snapshot follows these entries, so `log inspect` compares today's way of applying them with that of the release.
const level8 = hasLevel8
  ? await keepLevel8(new (clientOf(pinned))({ endpoints: replica.endpoint, logger: false }))
  : {};
const level9 = hasLevel9 ? await keepLevel9(client) : {};
const level10 = release.level >= 10 ? await keepLevel10(client) : {};
const level11 = release.level >= 11 ? await keepLevel11(client) : {};
const sends: Promise<unknown>[] = [];
for (let number = 0; number < MESSAGES; number++) {
  sends.push(producer.send(messageOf(number)));
  if (sends.length === 100) await Promise.all(sends.splice(0));
}
await Promise.all(sends);
if (hasLevel9) await until('a segment is compressed', () => hasCompressedSegment(dataDir), 60_000);
const queue = { topic: 'orders', brokerName: 'a', queueId: 0 };
await client.admin().resetOffset('billing', queue, COMMITTED);
const kept = {
  ...level8,
  ...level9,
  ...level10,
  ...level11,
  ...level12,
  ...level13,
  ...(hasLevel7 ? await keepLevel7(client) : {}),
  ...(await keepSomethingOfEverything(client)),
};
await client.close();
if (hasLevel8) execFileSync(process.execPath, [pinned.program, 'archive', 'sync', '--endpoint', replica.endpoint]);
await replica.end('SIGKILL', 0);
if (reusesSegments && !hasReusedSegment(dataDir)) throw new Error('the log does not end in a reused segment');
if (release.level >= 12) await expectLevel12In(dataDir);
if (level13 !== null) await expectLevel13In(dataDir, level13);
execFileSync('tar', [
  ...['--sort=name', '--owner=0', '--group=0', '--numeric-owner', '-C', dir],
  ...[
    '-czf',
    join(import.meta.dirname, 'builds', `${build}-data.tar.gz`),
    'data',
    ...(hasLevel8 ? ['archive', 'archive-key'] : []),
  ],
]);
writeFileSync(join(import.meta.dirname, 'builds', `${build}-data.json`), `${JSON.stringify(kept, null, 2)}\n`);
rmSync(dir, { recursive: true, force: true });
// The client with the popped message is still open.
process.exit();
