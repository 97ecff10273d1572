import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { LOCK_NAME } from '../../../src/log/metadata/meta.ts';
import { directoryLost } from '../../../src/server/process/directory-watch.ts';
import { tempDisk } from '../../tools/support/temp-disk.ts';

test.each(['data/broker', 'data'])('the directory data/broker is lost when %s is moved', async (moved) => {
  const { directory } = tempDisk();
  const dataDir = join(directory, 'data/broker');
  mkdirSync(dataDir, { recursive: true });
  writeFileSync(join(dataDir, LOCK_NAME), '');
  const lost = directoryLost(dataDir);
  renameSync(join(directory, moved), join(directory, 'trash'));
  expect((await lost).message).toContain('was deleted or moved');
});
