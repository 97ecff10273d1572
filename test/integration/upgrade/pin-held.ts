import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { MIB, until } from '../e2e/test-cluster.ts';
import { clientOf, EIGHTH_RELEASE, NINTH_RELEASE, raiseWith, shiftedClock, unpackBuild } from './builds.ts';
import { BACKLOG_AGE_MS, hasFirstSegment } from './data-level-9.ts';
import {
  BUSY_TOPICS,
  HELD_LEVELS,
  hasDelays,
  leaveDelays,
  leaveMessages,
  leaveWork,
  SENT,
  TRIMMED,
} from './held-content.ts';
import { OneReplica } from './one-replica.ts';
import { pin } from './pinned-files.ts';

/**
 * Usage: node test/integration/upgrade/pin-held.ts LEVEL. Creates builds/held-LEVEL.tar.gz: a data directory after a
 * SIGKILL, with its feature level held. 0.8.0 writes that of level 13, and 0.7.0 the lower ones.
 */
const level = HELD_LEVELS.find((each) => each === Number(process.argv[2]));
if (level === undefined) throw new Error(`name one of these levels: ${HELD_LEVELS.join(', ')}`);
const [saved, logged] = BUSY_TOPICS;
const TIMEOUT_MS = 120_000;

const replica = await OneReplica.make(['--snapshot-interval-bytes', '16MiB']);
const build = unpackBuild(level < EIGHTH_RELEASE.level ? EIGHTH_RELEASE : NINTH_RELEASE, replica.dir);
await replica.start(build.program, { ...shiftedClock(-BACKLOG_AGE_MS), LEDGERMQ_FEATURE_LEVEL_AUTO_RAISE: 'off' });
if (level > 1) raiseWith(build, [replica.endpoint], level);
const client = new (clientOf(build))({ endpoints: replica.endpoint, logger: false });

/** Writes more than a segment, which is also the interval of snapshots. */
async function fill(): Promise<void> {
  const producer = client.producer({ compressType: 'none' });
  for (let bytes = 0; bytes <= 17 * MIB; bytes += MIB)
    await producer.send({ topic: 'filler', body: new Uint8Array(MIB) });
}

function isInSnapshot(topic: string): boolean {
  const dir = join(replica.dataDir, 'snapshot');
  return readdirSync(dir).some((name) => readFileSync(join(dir, name)).includes(topic));
}

for (const topic of ['filler', TRIMMED]) await client.admin().createTopic(topic, { queues: 1 });
await client.producer().sendMany(SENT.map((body) => ({ topic: TRIMMED, body })));
if (hasDelays(level)) await leaveDelays(client, TRIMMED);
await fill();
await replica.stop();
await replica.start(build.program, shiftedClock(0));
await until('the first segment is deleted', () => !hasFirstSegment(replica.dataDir), TIMEOUT_MS);

for (const topic of BUSY_TOPICS) {
  await leaveMessages(client, topic);
  if (hasDelays(level)) {
    await leaveDelays(client, topic);
    await leaveWork(client, topic);
  }
  if (topic === saved) {
    await fill();
    await until('the snapshot is saved', () => isInSnapshot(saved), TIMEOUT_MS);
  }
}
await client.admin().deleteTopic('filler');
await replica.kill();
if (isInSnapshot(logged)) throw new Error(`a snapshot has the topic ${logged}`);

pin(`held-${level}`, replica.dir, ['data'], { writtenAtMs: Date.now() });
await replica[Symbol.asyncDispose]();
// The client with the held messages is still open.
process.exit();
