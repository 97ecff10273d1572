import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/settings/state/feature-level.ts';
import type { LocalReplica, ReplicaExit } from '../../../src/cli/local/local-replica.ts';
import { LedgerClient } from '../../../src/index.ts';
import type { Meta } from '../../../src/log/metadata/meta.ts';
import { dense, drain, texts, until } from '../e2e/test-cluster.ts';
import {
  clientOf,
  EIGHTH_RELEASE,
  FIFTH_RELEASE,
  FOURTH_RELEASE,
  RELEASES,
  type Release,
  SEVENTH_RELEASE,
  SIXTH_RELEASE,
  shiftedClock,
  TODAYS_PROGRAM,
  unpackBuild,
} from './builds.ts';
import { checkLevel10, finishLevel10, type Level10Ids } from './data-level-10.ts';
import { checkLevel11, finishLevel11, keepLevel11, type Level11Ids } from './data-level-11.ts';
import { crashWithDeferredWrites, DEFERRED_QUEUE, deferredBody, onlyInRing } from './deferred-crash.ts';
import { UpgradeGroup } from './upgrade-group.ts';

interface PinnedRings extends Level10Ids, Level11Ids {
  readonly sent: number;
  readonly writtenAtMs: number;
}

const SLOW = { timeout: 240_000 };

const ringsOf = ({ name }: Release): string => join(import.meta.dirname, 'builds', `${name}-rings`);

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
async function pinnedGroup(release: Release, writtenAtMs: number): Promise<UpgradeGroup> {
  const group = await UpgradeGroup.make({ env: shiftedClock(writtenAtMs - Date.now()) });
  execFileSync('tar', ['-xzf', `${ringsOf(release)}.tar.gz`, '-C', group.dir]);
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

test('after a crash just behind the raise, each release of a lower level refuses the directory and changes nothing', async () => {
  await using group = await UpgradeGroup.make();
  await group.start(TODAYS_PROGRAM);
  await using client = new LedgerClient({ endpoints: group.endpoints, logger: false });
  const sent = await crashWithDeferredWrites(group, client, TODAYS_PROGRAM, (counts) => Math.max(...counts) > 0);
  for (const [at, release] of RELEASES.filter(({ level }) => level < NEWEST_FEATURE_LEVEL).entries()) {
    const replica = group.replica(1 + (at % group.replicas.length));
    const before = filesOf(replica);
    expect((await runToEnd(replica, unpackBuild(release, group.dir).program)).code, release.name).toBeGreaterThan(0);
    expect(replica.lastWords, release.name).toContain(`has format ${NEWEST_FEATURE_LEVEL}`);
    expect(filesOf(replica), release.name).toEqual(before);
  }
  await group.start(TODAYS_PROGRAM);
  await expectAllSent(group, sent);
}, 240_000);

test.for([
  { version: '0.7.0', release: EIGHTH_RELEASE },
  { version: '0.6.0', release: SEVENTH_RELEASE },
  { version: '0.5.0', release: SIXTH_RELEASE },
])(
  'after a crash at its level, $version continues with the rings and a flow of this release',
  SLOW,
  async ({ release }) => {
    await using group = await UpgradeGroup.make({ env: { LEDGERMQ_FEATURE_LEVEL_AUTO_RAISE: 'off' } });
    await group.start(TODAYS_PROGRAM);
    await group.json('cluster', 'upgrade', '--level', String(release.level));
    await using before = new LedgerClient({ endpoints: group.endpoints, logger: false });
    const ids = await keepLevel11(before);
    const sent = await crashWithDeferredWrites(group, before, TODAYS_PROGRAM, (counts) => Math.max(...counts) > 0);

    const build = unpackBuild(release, group.dir);
    await group.start(build.program);
    await expectAllSent(group, sent);
    await using client = new (clientOf(build))({ endpoints: group.endpoints });
    await checkLevel11(client, ids);
    await finishLevel11(client, ids);
  },
);

test.each([
  { name: 'of 0.7.0', release: EIGHTH_RELEASE, older: null },
  { name: 'of 0.6.0', release: SEVENTH_RELEASE, older: null },
  { name: 'of 0.5.0', release: SIXTH_RELEASE, older: null },
  { name: 'of 0.4.0', release: FIFTH_RELEASE, older: null },
  { name: 'of 0.4.0, after 0.3.0 has led on them', release: FIFTH_RELEASE, older: FOURTH_RELEASE },
])('directories keep what only their rings have: $name', async ({ release, older }) => {
  const pinned = JSON.parse(readFileSync(`${ringsOf(release)}.json`, 'utf8')) as PinnedRings;
  await using group = await pinnedGroup(release, pinned.writtenAtMs);
  for (const { dataDir } of group.replicas) expect(onlyInRing(dataDir)).toBeGreaterThan(1);
  if (older !== null) {
    const { program } = unpackBuild(older, group.dir);
    for (const replica of group.replicas) void runToEnd(replica, program);
    // It ends when it applies the raise, which its own no-op has committed.
    await until('a replica has ended', () => group.replicas.some(({ running }) => !running), 60_000);
    expect(group.replicas.find(({ running }) => !running)?.logTail()).toContain('start the newer release');
    await group.kill();
    expect(group.replicas.filter(({ dataDir }) => existsSync(join(dataDir, 'raft', 'last-write')))).toEqual(
      group.replicas,
    );
  }
  await group.start(TODAYS_PROGRAM);
  await expectAllSent(group, pinned.sent);
  await using client = new LedgerClient({ endpoints: group.endpoints });
  await checkLevel10(client, pinned);
  await finishLevel10(client);
  if (release.level < 11) return;
  await checkLevel11(client, pinned);
  await finishLevel11(client, pinned);
});
