import { type Command, Option } from 'commander';
import { CONFIG_KEYS, flagOf } from '../../config.ts';
import type { Disk } from '../../io/disk.ts';
import { type Context, usageError } from '../context.ts';
import { openArchiveFor, withArchiveFlags } from '../input/archive-flags.ts';
import { KEEP_OFFSETS } from '../input/keep-offsets.ts';
import { showTime, timeOption } from '../input/times.ts';
import { grouped, note, Progress, write, writeJson } from '../output/output.ts';
import { FROM_FLAG } from './archive-objects.ts';
import { configuration } from './broker.ts';

/** All other flags are settings of the replica. */
interface RestoreFlags extends Record<string, unknown> {
  readonly from?: string;
  readonly time?: number;
  readonly history?: string;
  readonly replace?: boolean;
  readonly keepOffsets?: boolean;
  readonly json?: boolean;
}

const DRILL =
  'the replica has no archiveUrl, so this counts as a drill, and the cluster reports no missing broker group until it has an archive. If clients will move to this cluster, restore with the setting archiveUrl';
const SHIFTED = 'its offsets will be shifted, so that no reader skips later messages; --keep-offsets prevents that';
const DELETED_AGAIN =
  'if other broker groups kept running, a topic that they have deleted since the restored time is deleted here, too. `ledgermq archive replay TOPIC --from URL --create --groups --waiting` brings it back';

export function registerRestore(archive: Command, context: Context): void {
  const restore = archive
    .command('restore')
    .description(
      'Writes the data directory of one replica from an archive; run it once for each broker group. It takes the settings of that replica like `ledgermq broker`: as options, variables or --config. An interrupted restore can be continued.\nThen start the replica, start the others with empty directories, and run `ledgermq cluster resume`.',
    )
    .option(FROM_FLAG[0], 'the archive (default: the setting archiveUrl)', FROM_FLAG[2])
    .option('--config <file>', 'JSON file with the settings of the new replica')
    .option(
      '--time <time>',
      'restore the state at this time (default: the end of the archive)',
      timeOption(context, 'past'),
    )
    .option('--history <name>', 'history, if the group has several')
    .option('--replace', 'keep the clusterId of the original, none of whose replicas of this group may run')
    .option(...KEEP_OFFSETS)
    .option('--json', 'print one JSON document');
  withArchiveFlags(restore);
  const known = new Set(restore.options.map(({ long }) => long));
  for (const flag of CONFIG_KEYS.map((key) => `--${flagOf(key)}`))
    if (!known.has(flag)) restore.addOption(new Option(`${flag} <value>`).hideHelp());
  restore.action((flags: RestoreFlags) => run(context, flags));
}

async function run(
  context: Context,
  { from, time, history, replace = false, keepOffsets = false, ...flags }: RestoreFlags,
): Promise<void> {
  const { describeHole } = await import('../../archive/restore-points.ts');
  const { planRestore, showRanges } = await import('../../archive/restore/plan.ts');
  const { RESTORED_LEVEL, restoreReplica } = await import('../../archive/restore/restore.ts');
  const { findSource } = await import('../../archive/restore/source.ts');
  const { nodeIo } = await import('../../io/node/io.ts');
  const { lockDataDirectory } = await import('../process/data-directory-lock.ts');
  const { config } = configuration(context, flags);
  const { clusterId, brokerName, replicaId, dataDir, archiveUrl, archiveEndpoint, archiveRegion } = config;
  if ((from ?? archiveUrl) === '') throw usageError('give the archive with --from, or as the setting archiveUrl');
  const secrets = {
    archiveCredentials: config.archiveCredentials || 'env',
    archiveKeyFile: config.archiveKeyFile || 'none',
  };
  const store = await openArchiveFor(context, from ?? archiveUrl, { archiveEndpoint, archiveRegion, ...secrets });
  using _store = { [Symbol.dispose]: (): void => store.close() };
  const timeMs = time ?? null;
  const source = await findSource(store, config, { history, replaces: replace }, Date.now());
  const { plan, survey } = await planRestore(source.history, timeMs);
  note(context, `the archive of group ${brokerName} covers ${showRanges(survey.ranges)}`);
  note(
    context,
    `the restored group will have feature level ${RESTORED_LEVEL}, whatever it had then; older releases cannot run it`,
  );
  const isDrill = !replace && archiveUrl === '';
  if (isDrill) note(context, DRILL);
  if (!keepOffsets) note(context, SHIFTED);
  if (replace) note(context, DELETED_AGAIN);
  using _directory = await lockDataDirectory(dataDir);
  const progress = new Progress(context, 2_000);
  const onProgress = (doneBytes: number, totalBytes: number): void =>
    progress.tick(() => `${grouped(doneBytes)} of ${grouped(totalBytes)} bytes of log`);
  const beganMs = performance.now();
  const io = nodeIo();
  const restored = await restoreReplica({
    io,
    config,
    source,
    plan,
    isToEnd: timeMs === null,
    keepsOffsets: keepOffsets,
    isDrill,
    onProgress,
  });
  const elapsedMs = Math.round(performance.now() - beganMs);
  const otherGroups = survey.status?.groups.filter((name) => name !== brokerName) ?? [];
  if (timeMs === null && survey.status === null)
    note(context, 'warning: the archive has no status, so missing objects at its end would go unnoticed');
  const beyond = survey.holes.find(({ after }) => after.lastIndex >= restored.lastIndex);
  if (timeMs === null && beyond !== undefined)
    note(context, `warning: the objects of an unfinished upload are left out: ${describeHole(source.history, beyond)}`);
  await warnOfFullDisk(context, io.disk, dataDir, source.history.info.segmentBytes);
  const result = { ...restored, featureLevel: RESTORED_LEVEL, elapsedMs, otherGroups };
  if (flags.json) return writeJson(context, { clusterId, brokerName, dataDir, from: source.history.place, ...result });
  write(context, `restored group ${brokerName} to entry ${restored.lastIndex} of ${showTime(restored.logTimeMs)}\n`);
  write(
    context,
    `${grouped(restored.logBytes)} bytes of log from ${source.history.url}, in ${grouped(elapsedMs)} ms\n`,
  );
  if (otherGroups.length > 0) note(context, `the cluster also had these broker groups: ${otherGroups.join(', ')}`);
  note(
    context,
    `now start replica ${replicaId}, and the others with empty directories; then run \`ledgermq cluster resume\``,
  );
}

/**
 * The size of a compressed log is known only when it is written. Retention by disk use also runs while the group is
 * suspended.
 */
async function warnOfFullDisk(context: Context, disk: Disk, dataDir: string, segmentBytes: number): Promise<void> {
  const { DISK_THRESHOLDS, usablePart, usedPercent } = await import(
    '../../broker/storage/retention/disk-thresholds.ts'
  );
  const { RESERVE_SEGMENTS } = await import('../../log/segments/segment-store.ts');
  const percent = usedPercent(usablePart(await disk.space(dataDir), RESERVE_SEGMENTS * segmentBytes));
  if (percent < DISK_THRESHOLDS.cleaning) return;
  note(
    context,
    `warning: the disk of ${dataDir} is ${Math.min(100, Math.round(percent))} % full, and the replica has yet to write its indexes. From ${DISK_THRESHOLDS.cleaning} % on, retention may delete restored messages; enlarge the volume before you start the replica`,
  );
}
