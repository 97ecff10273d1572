import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/admin/settings/state/feature-level.ts';
import type { LocalReplica, ReplicaExit } from '../../../src/cli/local/local-replica.ts';
import { LedgerClient } from '../../../src/index.ts';
import type { Meta } from '../../../src/log/metadata/meta.ts';
import { dense, drain, texts } from '../e2e/test-cluster.ts';
import {
  clientOf,
  EIGHTH_RELEASE,
  FOURTH_RELEASE,
  NINTH_RELEASE,
  RELEASES,
  shiftedClock,
  TODAYS_PROGRAM,
  unpackBuild,
} from './builds.ts';
import { checkLevel10, finishLevel10, type Level10Ids } from './data-level-10.ts';
import { checkLevel11, finishLevel11, keepLevel11, type Level11Ids } from './data-level-11.ts';
import { crashWithDeferredWrites, DEFERRED_QUEUE, deferredBody, onlyInRing } from './deferred-crash.ts';
import { factsOf, unpack } from './pinned-files.ts';
import { UpgradeGroup } from './upgrade-group.ts';

interface PinnedRings extends Level10Ids, Level11Ids {
  readonly sent: number;
  readonly writtenAtMs: number;
}

/** Name, size and time of change of each file. Every start writes the lock. */
function filesOf({ dataDir }: LocalReplica): string[] {
  const names = readdirSync(dataDir, { recursive: true, encoding: 'utf8' }).filter((name) => name !== 'lock');
  return names.sort().map((name) => {
    const { size, mtimeMs } = statSync(join(dataDir, name));
    return `${name} ${size} ${mtimeMs}`;
  });
}

function runToEnd(replica: LocalReplica, program: string): Promise<ReplicaExit> {
  replica.program = program;
  return new Promise((resolve) => replica.spawn(resolve));
}

/** The replicas get a clock at which nothing has expired, and know each other by today's ports. */
async function pinnedGroup(name: string, writtenAtMs: number): Promise<UpgradeGroup> {
  const group = await UpgradeGroup.make({ env: shiftedClock(writtenAtMs - Date.now()) });
  unpack(name, group.dir);
  for (const { dataDir } of group.replicas) {
    const path = join(dataDir, 'meta.json');
    const meta = JSON.parse(readFileSync(path, 'utf8')) as Required<Meta>;
    const others = meta.others.map((other) => ({
      ...other,
      port: Number(new URL(group.replica(other.replicaId).endpoint).port),
    }));
    writeFileSync(path, JSON.stringify({ ...meta, others }));
  }
  return group;
}

async function expectAllSent(group: UpgradeGroup, sent: number): Promise<void> {
  await using client = new LedgerClient({ endpoints: group.endpoints });
  expect(texts(await drain(client, DEFERRED_QUEUE))).toEqual(dense(sent).map(deferredBody));
  expect(await group.json('verify')).toMatchObject({ identical: true });
}

test('after a crash just behind the raise, older releases refuse the directory and change nothing', async () => {
  await using group = await UpgradeGroup.make();
  await group.start(TODAYS_PROGRAM);
  await using client = new LedgerClient({ endpoints: group.endpoints, logger: false });
  const sent = await crashWithDeferredWrites(group, client, TODAYS_PROGRAM, (counts) => Math.max(...counts) > 0);
  for (const [at, release] of [EIGHTH_RELEASE, FOURTH_RELEASE].entries()) {
    const replica = group.replica(1 + at);
    const before = filesOf(replica);
    expect((await runToEnd(replica, unpackBuild(release, group.dir).program)).code, release.name).toBeGreaterThan(0);
    expect(replica.lastWords, release.name).toContain(`has format ${NEWEST_FEATURE_LEVEL}`);
    expect(filesOf(replica), release.name).toEqual(before);
  }
  await group.start(TODAYS_PROGRAM);
  await expectAllSent(group, sent);
});

test('after a crash at its level, 0.8.0 continues with the rings and a flow of this release', async () => {
  await using group = await UpgradeGroup.make({ env: { LEDGERMQ_FEATURE_LEVEL_AUTO_RAISE: 'off' } });
  await group.start(TODAYS_PROGRAM);
  await group.json('cluster', 'upgrade', '--level', String(NINTH_RELEASE.level));
  await group.untilLevel(NINTH_RELEASE.level);
  await using before = new LedgerClient({ endpoints: group.endpoints, logger: false });
  const ids = await keepLevel11(before);
  const sent = await crashWithDeferredWrites(group, before, TODAYS_PROGRAM, (counts) => Math.max(...counts) > 0);

  const build = unpackBuild(NINTH_RELEASE, group.dir);
  await group.start(build.program);
  await expectAllSent(group, sent);
  await using client = new (clientOf(build))({ endpoints: group.endpoints });
  await checkLevel11(client, ids);
  await finishLevel11(client, ids);
});

test.each([
  ...RELEASES.filter(({ level }) => level >= 10).map(({ name, level }) => ({ name: `${name}-rings`, level })),
  { name: 'level-10-rings-after-9', level: 10 },
])('the directories $name keep what only their rings have', async ({ name, level }) => {
  const pinned = factsOf<PinnedRings>(name);
  await using group = await pinnedGroup(name, pinned.writtenAtMs);
  for (const { dataDir } of group.replicas) expect(onlyInRing(dataDir)).toBeGreaterThan(1);

  await group.start(TODAYS_PROGRAM);
  await expectAllSent(group, pinned.sent);
  await using client = new LedgerClient({ endpoints: group.endpoints });
  await checkLevel10(client, pinned);
  await finishLevel10(client);
  if (level < 11) return;
  await checkLevel11(client, pinned);
  await finishLevel11(client, pinned);
});
