import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { lockDataDirectory } from '../../../../src/cli/process/data-directory-lock.ts';

const MODULE = join(import.meta.dirname, '../../../../src/cli/process/data-directory-lock.ts');
/**
 * Locks a directory until it is killed. The garbage collector runs first, so a lock without a reference would be lost.
 */
const HOLDER = `const { lockDataDirectory } = await import(process.argv[1]);
  await lockDataDirectory(process.argv[2]);
  for (let i = 0; i < 3; i++) { await new Promise(setImmediate); gc(); }
  console.log('held');
  setInterval(() => undefined, 1000);`;
/** A separate network namespace, as each pod has. Also works without root where the system allows it. */
const OTHER_NETWORK = ['unshare', '--map-root-user', '--net'];

describe('the lock on a directory', () => {
  let dir: string;
  let holder: ChildProcess | null = null;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), 'ledgermq-hold-'));
  });
  afterEach(() => {
    holder?.kill('SIGKILL');
    rmSync(dir, { recursive: true, force: true });
  });

  const startHolder = async (...before: string[]): Promise<ChildProcess> => {
    const [program, ...words] = [
      ...before,
      process.execPath,
      '--expose-gc',
      '--input-type=module',
      '-e',
      HOLDER,
      MODULE,
      dir,
    ];
    holder = spawn(program as string, words, { stdio: ['ignore', 'pipe', 'inherit'] });
    await once(holder.stdout as NodeJS.ReadableStream, 'data');
    return holder;
  };

  test('keeps others out for as long as its process lives, and not longer, however it ends', async () => {
    const first = await startHolder();
    await expect(lockDataDirectory(dir)).rejects.toThrow(`${dir} is in use by another ledgermq process`);
    first.kill('SIGKILL');
    await once(first, 'exit');
    using _ = await lockDataDirectory(dir);
    await expect(lockDataDirectory(dir)).rejects.toThrow('is in use');
  });

  test.skipIf(spawnSync(OTHER_NETWORK[0] as string, [...OTHER_NETWORK.slice(1), 'true']).status !== 0)(
    'keeps out a process of another pod: another network, the same volume',
    async () => {
      await startHolder(...OTHER_NETWORK);
      await expect(lockDataDirectory(dir)).rejects.toThrow('is in use');
    },
  );
});
