import type { Command } from 'commander';
import { type Context, Exit } from '../context.ts';
import { KEEP_OFFSETS } from '../input/keep-offsets.ts';
import { typedPath } from '../input/typed-path.ts';
import { note, writeJson } from '../output/output.ts';

interface RecoverFlags {
  readonly dataDir: string;
  readonly reason: string;
  readonly keepOffsets?: boolean;
  readonly json?: boolean;
}

export function registerRecover(raft: Command, context: Context): void {
  raft
    .command('recover')
    .description(
      'Recovers a broker group after a majority of its replicas is lost for good. Stop the replica of this directory first; at its next start it continues alone.\nMessages that only the lost replicas had stored are lost. Do not start those replicas with their old directories again. The start is refused if the group still has a leader, unless this is a copy with addresses of its own.',
    )
    .requiredOption('--data-dir <dir>', 'data directory of the replica that continues', typedPath)
    .requiredOption('--reason <text>', 'reason for the recovery and the person who decided it; written to the log')
    .option(...KEEP_OFFSETS)
    .option('--json', 'one JSON document')
    .action((flags: RecoverFlags) => recover(context, flags));
}

async function recover(context: Context, flags: RecoverFlags): Promise<void> {
  const { NodeDisk } = await import('../../io/node/disk.ts');
  const { lockDataDirectory } = await import('../process/data-directory-lock.ts');
  const { writeRecoverNote } = await import('../../replica/membership/forced-recovery.ts');
  const disk = new NodeDisk();
  if (!(await disk.exists(`${flags.dataDir}/meta.json`))) {
    context.exit = Exit.failed;
    note(context, `${flags.dataDir} is not the data directory of a replica: it has no meta.json`);
    return;
  }
  // A running replica would read the note only at its next start, perhaps long after the majority has returned.
  using _ = await lockDataDirectory(flags.dataDir);
  await writeRecoverNote(disk, flags.dataDir, {
    reason: flags.reason,
    ...(flags.keepOffsets && { keepsOffsets: true }),
  });
  if (flags.json) writeJson(context, { dataDir: flags.dataDir, reason: flags.reason });
  else
    note(
      context,
      `now start the replica of ${flags.dataDir}: it continues alone, and adds the others when they start with empty directories`,
    );
}
