import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { cli } from '../../../tools/support/cli/run.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';

const LONG = { timeout: 60_000 };

test('the status of the site that serves only warns of a standby that has not been started', LONG, async () => {
  await using unpaired = await OneBroker.start(() => ({ clusterId: 'east' }));
  await unpaired.server.stop();
  const { directory, port } = unpaired;
  const archiveUrl = join(directory, 'archive');
  mkdirSync(archiveUrl);
  const paired = { clusterId: 'east', standbyOf: 'west', archiveUrl, archiveKeyFile: 'none' };
  await using _east = await OneBroker.start(() => ({ ...paired, port, dataDir: join(directory, 'data') }));

  const site = [
    '--cluster-id',
    'east',
    '--standby-of',
    'west',
    '--archive-url',
    archiveUrl,
    '--archive-key-file',
    'none',
  ];
  const status = () => cli(['standby', 'status', ...site]);
  await expect.poll(async () => (await status()).stdout, LONG).toContain('serving');
  expect(await status()).toMatchObject({
    exit: 0,
    stderr: expect.stringContaining('warning: no replica of site west has written'),
  });
});
