import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import timers from 'node:timers/promises';
import { AdminSession } from '../../../../src/cli/connection/admin-session.ts';
import { patch, together } from '../../../sim/canaries/canary.ts';
import { ARCHIVE_KEY } from '../../../sim/store.ts';
import { cli, type Ran } from '../../../tools/support/cli/run.ts';
import type { Stage } from './stage.ts';

/** Runs a command of `ledgermq` against the simulated cluster. `URL` stands for its archive. @returns all its output */
export async function runCommand(stage: Stage, args: readonly string[]): Promise<string> {
  const { stdout, stderr } = await (args.includes('URL')
    ? stage.inRealTime(() => onArchive(stage, args))
    : onBrokers(stage, args));
  return stdout + stderr;
}

/** The command gets the simulator's network and clock. */
async function onBrokers(stage: Stage, args: readonly string[]): Promise<Ran> {
  // Simulated minutes would pass while its modules are loaded.
  await stage.inRealTime(() =>
    Promise.all([cli([...args, '--help']), import('../../../../src/cli/commands/page-answers.ts')]),
  );

  const restore = together(
    patch(AdminSession, 'connect', (connect) => () => connect(stage.clientOptions)),
    patch(timers, 'setTimeout', () => stage.sleep),
    patch(performance, 'now', () => () => stage.nowMs),
  );
  syncBuiltinESMExports();
  try {
    return await cli(args);
  } finally {
    restore();
    syncBuiltinESMExports();
  }
}

/** The command reads a copy of the store in a directory. */
async function onArchive({ store }: Stage, args: readonly string[]): Promise<Ran> {
  const scratch = mkdtempSync(join(tmpdir(), 'ledgermq-archive-'));
  const archive = join(scratch, 'archive');
  const keyFile = join(scratch, 'key');
  try {
    writeFileSync(keyFile, ARCHIVE_KEY, { mode: 0o600 });
    for (const [name, bytes] of store.contents.objects) {
      mkdirSync(dirname(join(archive, name)), { recursive: true });
      writeFileSync(join(archive, name), bytes);
    }

    return await cli([...args.map((word) => (word === 'URL' ? archive : word)), '--archive-key-file', keyFile]);
  } finally {
    rmSync(scratch, { recursive: true });
  }
}
