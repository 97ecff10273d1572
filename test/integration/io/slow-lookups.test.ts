import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';

/** A network namespace of its own, so that no lookup reaches a name server. */
const UNSHARE = ['--map-root-user', '--net'];
const canBlockLookups = spawnSync('unshare', [...UNSHARE, 'getconf', 'GNU_LIBC_VERSION']).status === 0;

const PROGRAM = `
  import { NodeDisk } from '${new URL('../../../src/io/node/disk.ts', import.meta.url)}';
  import { brokerLookup } from '${new URL('../../../src/io/node/names.ts', import.meta.url)}';
  let answered = 0;
  for (let at = 0; at < 16; at++) brokerLookup(1)('broker-' + at, {}, () => answered++);
  const file = await new NodeDisk().open(process.argv[1], { access: 'readwrite', create: true });
  for (let at = 0; at < 20; at++) {
    await file.write(Buffer.alloc(4096), at * 4096);
    await file.sync();
  }
  console.log('written; lookups answered: ' + answered);
`;

test.runIf(canBlockLookups)(
  'files are written and synced while more lookups hang than the pool has threads',
  async () => {
    const directory = mkdtempSync(join(tmpdir(), 'ledgermq-lookups-'));
    // For a name without dots, glibc opens the file HOSTALIASES. A pipe without a writer blocks that thread for ever.
    const aliases = join(directory, 'aliases');
    execFileSync('mkfifo', [aliases]);
    const child = spawn(
      'unshare',
      [...UNSHARE, process.execPath, '--input-type=module', '-e', PROGRAM, join(directory, 'log')],
      {
        env: { ...process.env, HOSTALIASES: aliases },
        stdio: ['ignore', 'pipe', 'inherit'],
      },
    );
    onTestFinished(() => {
      child.kill('SIGKILL');
      rmSync(directory, { recursive: true });
    });
    expect(String(await once(child.stdout, 'data'))).toBe('written; lookups answered: 0\n');
  },
);
