import { describe, expect, test } from 'vitest';
import type { Disk, DiskFile } from '../../../../src/io/disk.ts';
import { OpenFiles } from '../../../../src/log/indexes/open-files.ts';

/** Files that record when they are closed. The first one closes only after `release()`. */
function setup() {
  const closed: string[] = [];
  const first = Promise.withResolvers<void>();
  const open = async (path: string): Promise<DiskFile> => {
    const close = async (): Promise<void> => {
      closed.push(path);
      if (closed.length === 1) await first.promise;
    };
    return { path, close } as DiskFile;
  };
  const files = new OpenFiles({ open } as unknown as Disk, 2);
  const use = (path: string): Promise<void> => files.use(path, true, async () => undefined);
  return { files, use, closed, release: first.resolve };
}

describe('OpenFiles', () => {
  // A second close would hit a descriptor that is invalid or belongs to another file by then, which would end the
  // replica.
  test.each(['closeUnder', 'closeAll'] as const)('a file that was evicted during %s is closed once', async (which) => {
    const { files, use, closed, release } = setup();
    await use('gone/0');
    await use('gone/1');
    const done = which === 'closeAll' ? files.closeAll() : files.closeUnder('gone');
    await use('other/0');
    await use('other/1');
    release();
    await done;
    await files.closeAll();
    expect(closed).toEqual(['gone/0', 'gone/1', 'other/0', 'other/1']);
  });
});
