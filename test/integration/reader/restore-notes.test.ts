import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/admin/settings/state/feature-level.ts';
import { NodeDisk } from '../../../src/io/node/disk.ts';
import { cli, type Ran } from '../../tools/support/cli/run.ts';
import { SecureBroker } from './secure-broker.ts';

const MIB = 1024 * 1024;
let broker: SecureBroker;

beforeAll(async () => {
  broker = await SecureBroker.start((directory) => {
    mkdirSync(join(directory, 'archive'));
    return { archiveUrl: join(directory, 'archive'), archiveKeyFile: 'none' };
  });
  expect((await broker.cli('archive', 'sync')).exit).toBe(0);
}, 60_000);

afterAll(() => broker?.stop());

/** Restores to a volume with 1,000 MiB beside its reserve. */
async function restore(usedMib: number, ...flags: string[]): Promise<Ran> {
  const space = vi
    .spyOn(NodeDisk.prototype, 'space')
    .mockResolvedValue({ totalBytes: 1_032 * MIB, freeBytes: (1_032 - usedMib) * MIB });
  onTestFinished(() => space.mockRestore());
  const settings = [
    '--cluster-id',
    'drill',
    '--segment-bytes',
    '16MiB',
    '--data-dir',
    broker.path(`restored-${usedMib}`),
  ];
  const ran = await cli(['archive', 'restore', '--from', broker.path('archive'), '--json', ...settings, ...flags]);
  expect(ran, ran.stderr).toMatchObject({ exit: 0 });
  return ran;
}

test('a restore says which feature level the group will have', async () => {
  const { stdout, stderr } = await restore(740);
  expect(stderr).toMatch(new RegExp(`will have feature level ${NEWEST_FEATURE_LEVEL}.*older releases cannot run it`));
  expect(stderr).not.toContain('% full');
  expect(JSON.parse(stdout)).toMatchObject({ featureLevel: NEWEST_FEATURE_LEVEL });
});

test('a restore warns of a disk from which retention would delete messages at once', async () => {
  expect((await restore(800)).stderr).toMatch(/warning: the disk of \S+ is 80 % full.*before you start the replica/);
});

test('a restore without an archive says that missing broker groups go unreported, also with --keep-offsets', async () => {
  const unreported = /counts as a drill.*reports no missing broker group until it has an archive/;
  const { stderr: plain } = await restore(100);
  expect(plain).toMatch(unreported);
  expect(plain).toContain('offsets will be shifted');

  const { stderr: keeping } = await restore(101, '--keep-offsets');
  expect(keeping).toMatch(unreported);
  expect(keeping).not.toContain('offsets will be shifted');

  const { stderr: real } = await restore(102, '--archive-url', broker.path('archive'), '--archive-key-file', 'none');
  expect(real).not.toContain('counts as a drill');
});
