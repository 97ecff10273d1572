import { basename } from 'node:path';
import { clientOf, RELEASES, unpackBuild } from './builds.ts';
import { keepLevel10 } from './data-level-10.ts';
import { keepLevel11 } from './data-level-11.ts';
import { crashWithDeferredWrites } from './deferred-crash.ts';
import { pin } from './pinned-files.ts';
import { UpgradeGroup } from './upgrade-group.ts';

/**
 * Usage: node test/integration/upgrade/pin-rings.ts BUILD. Creates builds/BUILD-rings.tar.gz: the three directories of
 * a group of that build after a SIGKILL, with acknowledged writes that only the rings have. A single replica defers no
 * write.
 */
const release = RELEASES.find(({ name }) => name === process.argv[2]);
if (release === undefined) throw new Error('name the build of the newest release, such as level-14');
await using group = await UpgradeGroup.make();
const pinned = unpackBuild(release, group.dir);
await group.start(pinned.program);
await using client = new (clientOf(pinned))({ endpoints: group.endpoints, logger: false });
const ids = { ...(await keepLevel10(client)), ...(await keepLevel11(client)) };
const sent = await crashWithDeferredWrites(group, client, pinned.program, (counts) => Math.min(...counts) > 1);
const directories = group.replicas.map(({ dataDir }) => basename(dataDir));
pin(`${release.name}-rings`, group.dir, directories, { ...ids, sent, writtenAtMs: Date.now() });
