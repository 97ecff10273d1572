import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { clientOf, RELEASES, unpackBuild } from './builds.ts';
import { keepLevel10 } from './data-level-10.ts';
import { keepLevel11 } from './data-level-11.ts';
import { crashWithDeferredWrites } from './deferred-crash.ts';
import { UpgradeGroup } from './upgrade-group.ts';

/**
 * Usage: node test/integration/upgrade/pin-rings.ts BUILD. Creates builds/BUILD-rings.tar.gz: the three directories of
 * a group of that build after a SIGKILL, with acknowledged writes that only the rings have. A single replica defers no
 * write.
 */
const release = RELEASES.find(({ name, level }) => name === process.argv[2] && level >= 10);
if (release === undefined) throw new Error('name a build of level 10 or later, such as level-10');
await using group = await UpgradeGroup.make();
const pinned = unpackBuild(release, group.dir);
await group.start(pinned.program);
await using client = new (clientOf(pinned))({ endpoints: group.endpoints, logger: false });
const ids = { ...(await keepLevel10(client)), ...(release.level >= 11 ? await keepLevel11(client) : {}) };
const sent = await crashWithDeferredWrites(group, client, pinned.program, (counts) => Math.min(...counts) > 1);
const path = join(import.meta.dirname, 'builds', `${release.name}-rings`);
const directories = group.replicas.map(({ dataDir }) => basename(dataDir));
execFileSync('tar', [
  '--sort=name',
  '--owner=0',
  '--group=0',
  '--numeric-owner',
  '-C',
  group.dir,
  '-czf',
  `${path}.tar.gz`,
  ...directories,
]);
writeFileSync(`${path}.json`, `${JSON.stringify({ ...ids, sent, writtenAtMs: Date.now() }, null, 2)}\n`);
