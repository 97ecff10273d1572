import type { Command } from 'commander';
import type { History } from '../../archive/history.ts';
import type { Survey } from '../../archive/restore-points.ts';
import { counted } from '../../base/counted.ts';
import { bucketOf, type ObjectStore, StoreError } from '../../io/object-store.ts';
import { CommandError, type Context, Exit } from '../context.ts';
import { type ArchiveFlags, openArchiveFor, withArchiveFlags } from '../input/archive-flags.ts';
import { timeOption } from '../input/times.ts';
import { typedPath } from '../input/typed-path.ts';
import { noteFailure } from '../output/failure.ts';
import { type Cell, formatTable, grouped, note, Progress, write, writeJson } from '../output/output.ts';

export interface ObjectFlags extends ArchiveFlags {
  readonly from: string;
  readonly group?: string;
  readonly history?: string;
  readonly json?: boolean;
}
interface VerifyFlags extends ObjectFlags {
  readonly deep?: boolean;
}
interface CopyFlags extends ObjectFlags {
  readonly to: string;
  readonly time?: number;
}
interface PruneFlags extends ObjectFlags {
  readonly before?: number;
}

export const FROM_FLAG = ['--from <url>', "the archive: the brokers' archiveUrl", typedPath] as const;
const GROUP_FLAG = ['--group <brokerName>', 'broker group (default: all)'] as const;

/** `archive verify`, `copy` and `prune`, which need no broker. */
export function registerObjects(archive: Command, context: Context): void {
  const command = (name: string, description: string): Command =>
    withArchiveFlags(
      archive
        .command(name)
        .description(description)
        .requiredOption(...FROM_FLAG),
    ).option('--json', 'print one JSON document');
  command(
    'verify',
    'Downloads an archive, and checks that each object is intact and continues the log. Fails if one is damaged or missing.',
  )
    .option(...GROUP_FLAG)
    .option('--history <name>', 'history (default: all)')
    .option('--deep', 'then replay the log, and compare its state with the snapshot at the head of each segment')
    .action((flags: VerifyFlags) => verify(context, flags));
  command(
    'copy',
    'Copies what a restore to one time needs into another archive, with the same keys. An interrupted copy can be continued.',
  )
    .requiredOption('--to <url>', 'a directory, or s3://BUCKET/PREFIX at the same server', typedPath)
    .option('--time <time>', 'the time (default: the end)', timeOption(context, 'past'))
    .option(...GROUP_FLAG)
    .option('--history <name>', 'copy only this history; needed if a group has several')
    .action((flags: CopyFlags) => copy(context, flags));
  command('prune', 'Deletes a history that has ended. Leaders prune only the one that they write.')
    .requiredOption('--history <name>', 'the history; `archive status --from URL` lists them')
    .option(
      '--before <time>',
      'delete only what restores to this time and later ones do not need',
      timeOption(context, 'past'),
    )
    .action((flags: PruneFlags) => prune(context, flags));
}

/** Runs `work` with the histories that the flags select. There is at least one. */
async function withHistories(
  context: Context,
  flags: ObjectFlags,
  work: (all: History[], store: ObjectStore) => Promise<void>,
): Promise<void> {
  const { History } = await import('../../archive/history.ts');
  const store = await openArchiveFor(context, flags.from, flags);
  try {
    const histories = await History.find(store, { brokerName: flags.group, name: flags.history });
    const what = `${flags.history === undefined ? 'no archive' : `no history ${flags.history}`}${flags.group === undefined ? '' : ` of broker group ${flags.group}`}`;
    if (histories.length === 0)
      throw new CommandError(Exit.failed, `${store.url} has ${what}; give the brokers' archiveUrl as --from`);
    await work(histories, store);
  } finally {
    store.close();
  }
}

export function showHistories(context: Context, flags: ObjectFlags): Promise<void> {
  return withHistories(context, flags, async (all) => {
    const { describeHole, surveyOf } = await import('../../archive/restore-points.ts');
    const { isoTime } = await import('../../archive/restore/plan.ts');
    const surveys = new Map<History, Survey>();
    for (const history of all) surveys.set(history, await surveyOf(history));
    const histories = [...surveys].map(([{ place, info }, { ranges, logBytes, status, lacksEnd }]) => {
      const isActive = Date.now() < (status?.freshUntilMs ?? 0);
      return { ...place, segmentBytes: info.segmentBytes, isActive, lacksEnd, logBytes, ranges };
    });
    const rows = histories.flatMap(({ clusterId, brokerName, name, isActive, logBytes, ranges }): Cell[][] =>
      (ranges.length === 0
        ? [[null, null]]
        : ranges.map(({ fromMs, untilMs }) => [isoTime(fromMs), isoTime(untilMs)])
      ).map((times) => [...[clusterId, brokerName, name, isActive ? 'active' : 'ended', logBytes], ...times]),
    );
    if (flags.json) writeJson(context, { histories });
    else
      write(
        context,
        formatTable(['cluster', 'group', 'history', 'state', 'log bytes', 'restorable from', 'until'], rows),
      );
    for (const [history, { lacksEnd, holes, ranges }] of surveys) {
      for (const hole of holes.filter(({ kind }) => kind === 'gap')) note(context, describeHole(history, hole));
      if (lacksEnd || holes.some(({ kind }) => kind === 'lost'))
        noteFailure(context, `${history.url}: objects are missing; \`ledgermq archive verify\` names them`);
      else if (ranges.length === 0)
        noteFailure(context, `${history.url} cannot be restored: its first upload is not complete`);
    }
    await reportMissingGroups(context, flags, all);
  });
}

/** An archive without one of its cluster's groups is no whole backup, unless the flags ask for a part. */
async function reportMissingGroups(context: Context, flags: ObjectFlags, all: readonly History[]): Promise<void> {
  if (flags.group !== undefined || flags.history !== undefined) return;
  const { groupsWithoutArchive } = await import('../../archive/history.ts');
  for (const history of all) {
    const lacking = await groupsWithoutArchive(history, all);
    if (lacking.length > 0)
      noteFailure(
        context,
        `${history.url}: its cluster also had the broker groups ${lacking.join(', ')}, which have no archive here`,
      );
  }
}

function verify(context: Context, flags: VerifyFlags): Promise<void> {
  return withHistories(context, flags, async (all) => {
    const { verifyHistory } = await import('../../archive/verify.ts');
    const { showRanges } = await import('../../archive/restore/plan.ts');
    const progress = new Progress(context, 2_000);
    const histories = [];
    for (const history of all) {
      const read = await verifyHistory(history, (logBytes) =>
        progress.tick(() => `${history.url}: ${grouped(logBytes)} bytes of log`),
      );
      const goesDeep = flags.deep === true && read.problems.length === 0;
      const found = goesDeep
        ? { ...read, ...(await (await import('../messages/inspect.ts')).replayHistory(context, history)) }
        : read;
      histories.push({ ...history.place, ...found });
      const verdict =
        found.problems.length === 0
          ? `intact${goesDeep ? ', replayed' : ''}`
          : counted(found.problems.length, 'problem');
      if (!flags.json)
        write(
          context,
          `${history.url}: ${counted(found.objects, 'object')}, ${grouped(found.logBytes)} bytes of log, ${verdict}\n`,
        );
      if (!flags.json && found.problems.length === 0) write(context, `  restorable: ${showRanges(found.ranges)}\n`);
      for (const gap of found.knownGaps) note(context, gap);
      for (const problem of found.problems) noteFailure(context, problem);
    }
    await reportMissingGroups(context, flags, all);
    if (flags.json) writeJson(context, { histories });
  });
}

function copy(context: Context, flags: CopyFlags): Promise<void> {
  return withHistories(context, flags, async (all, store) => {
    const { copyHistory } = await import('../../archive/copy.ts');
    const { isoTime, planRestore } = await import('../../archive/restore/plan.ts');
    const { chooseHistory } = await import('../../archive/restore/source.ts');
    const { makeDirectory } = await import('../../io/node/make-directory.ts');
    const target = await openArchiveFor(context, flags.to, flags, '--to');
    using _ = { [Symbol.dispose]: (): void => target.close() };
    if (target.url === store.url) throw new StoreError('--to must be another archive than --from');
    const sources: History[] = [];
    for (const [brokerName, histories] of Map.groupBy(all, ({ place }) => place.brokerName))
      sources.push(await chooseHistory(store, histories, brokerName, flags.history));
    if (bucketOf(flags.to) === null) makeDirectory(flags.to);
    const progress = new Progress(context, 2_000);
    const timeMs = flags.time ?? null;
    const groups = [];
    for (const source of sources) {
      const { plan } = await planRestore(source, timeMs);
      const { url } = await copyHistory(source, plan, target, (position) =>
        progress.tick(
          () => `group ${source.place.brokerName}: ${grouped(plan.endPosition - position)} bytes of log are left`,
        ),
      );
      groups.push({ ...source.place, untilMs: plan.untilMs });
      if (!flags.json) write(context, `${url} can be restored to ${isoTime(plan.untilMs)}\n`);
    }
    await reportMissingGroups(context, flags, all);
    if (flags.json) writeJson(context, { groups });
  });
}

function prune(context: Context, flags: PruneFlags): Promise<void> {
  return withHistories(context, flags, async (all) => {
    const { pruneBefore } = await import('../../archive/prune.ts');
    const progress = new Progress(context, 2_000);
    for (const history of all) {
      const isWanted = (): boolean => {
        progress.tick(() => `deleting in ${history.url} …`);
        return true;
      };
      if (flags.before !== undefined) await pruneBefore(history, flags.before, isWanted);
      else if (Date.now() < ((await history.status())?.freshUntilMs ?? 0))
        throw new StoreError(
          `a leader has just written to ${history.url}, so it has not ended; archiveRetentionHours bounds its size`,
        );
      else await history.delete(isWanted);
      if (!flags.json) write(context, `${flags.before === undefined ? 'deleted' : 'pruned'} ${history.url}\n`);
    }
    if (flags.json) writeJson(context, { histories: all.map(({ place }) => place) });
  });
}
