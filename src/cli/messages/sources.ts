import { accessSync, constants, existsSync } from 'node:fs';
import { join } from 'node:path';
import { groupsWithoutArchive, History } from '../../archive/history.ts';
import { showRanges } from '../../archive/restore/plan.ts';
import { NodeDisk } from '../../io/node/disk.ts';
import { LOCK_NAME } from '../../log/metadata/meta.ts';
import { ArchiveSource } from '../../reader/archive-source.ts';
import { DirectorySource } from '../../reader/directory-source.ts';
import type { ReplayHooks } from '../../reader/log-replay.ts';
import { type LogSource, SourceError } from '../../reader/source.ts';
import { type Context, usageError } from '../context.ts';
import { openArchiveFor } from '../input/archive-flags.ts';
import type { SourceFlags } from '../input/source-flags.ts';
import { typedPath } from '../input/typed-path.ts';
import { noteFailure } from '../output/failure.ts';
import { grouped, note, Progress } from '../output/output.ts';
import { lockDataDirectory } from '../process/data-directory-lock.ts';

/** The logs of a directory or an archive, one for each broker group, by name. */
export interface Sources extends Disposable {
  readonly all: readonly LogSource[];
  /** Broker groups of the archived cluster that were asked for, but have no archive. */
  readonly missingGroups: readonly string[];
}

export interface SourceOptions {
  /** Names the source in messages. Default: --from. */
  readonly flag?: string;
  /** Objects that cannot be read are faults, and no errors. */
  readonly isSalvage?: boolean;
  /** Called with the chosen histories, before their ends are looked up. */
  prepare?(histories: readonly History[]): Promise<void>;
}

/** Prints what an archive covers. @throws SourceError, StoreError, CommandError */
export async function openSources(
  context: Context,
  given: string,
  flags: SourceFlags,
  options: SourceOptions = {},
): Promise<Sources> {
  const { flag = '--from', isSalvage = false } = options;
  const place = given.includes('://') ? given : typedPath(given);
  if (!given.includes('://') && !existsSync(place)) throw new SourceError(`${flag}: ${place} does not exist`);
  if (['commitlog', 'meta.json'].some((name) => existsSync(join(place, name)))) return openDirectory(place, flags);
  const store = await openArchiveFor(context, place, flags, flag);
  try {
    const onGuess = isSalvage ? (problem: string): void => noteFailure(context, problem) : undefined;
    const histories = await History.find(store, { clusterId: flags.clusterId, brokerName: flags.brokerGroup }, onGuess);
    if (histories.length === 0) {
      const only =
        flags.clusterId === undefined && flags.brokerGroup === undefined
          ? ''
          : ' with this --cluster-id and --broker-group';
      throw new SourceError(
        `${place} is neither the data directory of a replica, which has the folder commitlog, nor an archive${only}`,
      );
    }
    const all: LogSource[] = [];
    const missing = new Set<string>();
    const chosen = oneForEachGroup(histories, flags.history ?? []);
    await options.prepare?.(chosen);
    for (const history of chosen) {
      const source = await ArchiveSource.open(history, { isSalvage });
      note(context, `the archive of group ${source.brokerName} covers ${showRanges([source.covers])}`);
      all.push(source);
      if (flags.brokerGroup === undefined)
        for (const name of await groupsWithoutArchive(history, chosen)) missing.add(name);
    }
    return { all, missingGroups: [...missing], [Symbol.dispose]: () => store.close() };
  } catch (error) {
    store.close();
    throw error;
  }
}

/** Never chooses between several: after a restore, two histories have different messages at the same offsets. */
function oneForEachGroup(histories: readonly History[], named: readonly string[]): History[] {
  const unknown = named.find((name) => !histories.some(({ place }) => place.name === name));
  if (unknown !== undefined)
    throw usageError(`--history: the archive has no history ${unknown}; "archive status" lists them`);
  const isNamed = ({ place }: History): boolean => named.includes(place.name);
  const clusters = new Set(
    (named.length === 0 ? histories : histories.filter(isNamed)).map(({ place }) => place.clusterId),
  );
  if (clusters.size > 1)
    throw usageError(`the archive has the clusters ${[...clusters].join(', ')}; choose one with --cluster-id`);
  const ofCluster = histories.filter(({ place }) => clusters.has(place.clusterId));
  return [...Map.groupBy(ofCluster, ({ place }) => place.brokerName)].flatMap(([brokerName, all]) => {
    const chosen = all.some(isNamed) ? all.filter(isNamed) : all;
    if (chosen.length === 1) return chosen;
    const names = chosen.map(({ place }) => place.name).join(', ');
    throw usageError(`broker group ${brokerName} has the histories ${names}; choose one with --history`);
  });
}

/** Locks the directory, so that no replica changes it meanwhile. A copy that cannot be written has no replica. */
async function openDirectory(directory: string, flags: SourceFlags): Promise<Sources> {
  const lock = canWrite(join(directory, LOCK_NAME)) ? await lockDataDirectory(directory) : null;
  try {
    return {
      all: [await DirectorySource.open(new NodeDisk(), directory, flags.brokerGroup)],
      missingGroups: [],
      [Symbol.dispose]: () => lock?.[Symbol.dispose](),
    };
  } catch (error) {
    lock?.[Symbol.dispose]();
    throw error;
  }
}

function canWrite(path: string): boolean {
  try {
    accessSync(path, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

export const describeMissingGroup = (brokerName: string): string =>
  `broker group ${brokerName} is not in this archive, so its messages are left out`;

export const mebibytes = (sizeBytes: number): string => `${grouped(Math.ceil(sizeBytes / 2 ** 20))} MiB`;

/** Shows how far a replay of the source is. @param more adds to each line */
export function showingProgress(context: Context, source: LogSource, more: () => string = () => ''): ReplayHooks {
  const shown = new Progress(context);
  const { brokerName, startPosition, endPosition } = source;
  return {
    onPosition: (position) =>
      shown.tick(
        () =>
          `${brokerName}: at ${mebibytes(position - startPosition)} of ${mebibytes(Math.max(position, endPosition) - startPosition)}${more()}`,
      ),
  };
}
