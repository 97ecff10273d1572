import { expect, test, vi } from 'vitest';
import { DirectoryStore } from '../../../src/io/node/directory-store.ts';
import { tempDisk } from '../../tools/support/temp-disk.ts';

// Reads as a client of NFS does: a name that was missing stays so until its directory is opened. Writes come from
// another machine.
vi.mock('node:fs', async (original) => {
  const fs = await original<typeof import('node:fs')>();
  const { dirname } = await import('node:path');
  const missing = new Set<string>();
  const lookUp = (path: string): void => {
    if (dirname(path) !== path) lookUp(dirname(path));
    if (!fs.existsSync(path)) missing.add(path);
    if (missing.has(path)) throw Object.assign(new Error('missing'), { code: 'ENOENT' });
  };
  const open = (path: string): string => {
    lookUp(path);
    for (const name of missing) if (dirname(name) === path) missing.delete(name);
    return path;
  };
  return {
    ...fs,
    readFileSync: (path: string) => fs.readFileSync(open(path)),
    readdirSync: (path: string) => fs.readdirSync(open(path)),
    opendirSync: (path: string) => fs.opendirSync(open(path)),
  };
});

test('objects and folders are found although the file system has cached that they are missing', async () => {
  const store = new DirectoryStore(tempDisk().directory);
  expect(await store.list('sites/handovers')).toEqual([]);
  await store.put('sites/handovers/1', Buffer.from('first'));
  expect(await store.list('sites/handovers')).toEqual(['1']);

  expect(await store.get('sites/handovers/2')).toBeNull();
  await store.put('sites/handovers/2', Buffer.from('second'));
  expect(String(await store.get('sites/handovers/2'))).toBe('second');
});
