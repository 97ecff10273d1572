import { type Command, InvalidArgumentError } from 'commander';
import { parseDurationMs } from '../../base/units.ts';
import type { Message } from '../../client/types.ts';
import { unquoted } from '../../config/parse-value.ts';
import { checkDedupKey, MAX_DEDUP_WINDOW_MS } from '../../protocol/dedup.ts';
import type { LedgerError } from '../../protocol/errors.ts';
import { usageError } from '../context.ts';

export interface DedupFlags {
  readonly body?: string;
  readonly dedupKey?: string;
  /** In ms. */
  readonly dedupWindow?: number;
  readonly dedupUntilFinishedBy?: string;
  readonly replace?: boolean;
  readonly group?: string;
  readonly runNow?: boolean;
}

export function withDedupFlags(command: Command): Command {
  return command
    .option(
      '--dedup-key <key>',
      'drop the message if one with this key was stored within its window; needs --body',
      dedupKeyOf,
    )
    .option(
      '--dedup-window <duration>',
      'how long the key stays taken, like 90s or 1h, up to 7d (default: 5m, and for a job until it starts)',
      windowMsOf,
    )
    .option(
      '--dedup-until-finished-by <group>',
      'the key is also free once this consumer group has finished its message; needs --dedup-window',
    )
    .option(
      '--replace',
      'store the job, and remove the one that has its --dedup-key; a running one gets no further attempt',
    )
    .option(
      '--group <group>',
      "the workers whose job has the key, or goes next (default: the topic's only group of workers)",
    );
}

export function dedupKeyOf(text: string): string {
  try {
    checkDedupKey(text, 'The key');
  } catch (error) {
    throw new InvalidArgumentError((error as LedgerError).detail);
  }
  return text;
}

/** A plain number could mean seconds or ms, and a wrong guess would drop messages. */
function windowMsOf(text: string): number {
  const windowMs = parseDurationMs(unquoted(text), Number.NaN);
  if (windowMs >= 1 && windowMs <= MAX_DEDUP_WINDOW_MS) return Math.ceil(windowMs);
  throw new InvalidArgumentError('Use a duration with a unit, from 1ms to 7d, like 90s or 1h');
}

export function dedupFields(flags: DedupFlags): Pick<Message, 'dedupKey' | 'dedupWindowMs' | 'dedupUntilFinishedBy'> {
  const { body, dedupKey, dedupWindow, dedupUntilFinishedBy } = flags;
  if (dedupUntilFinishedBy !== undefined && dedupWindow === undefined)
    throw usageError(
      '--dedup-until-finished-by needs --dedup-window: the longest time that the job may stay unfinished',
    );

  const jobFlag = (['replace', 'group'] as const).find((name) => flags[name] !== undefined);
  const needsKey = jobFlag === 'replace' || (jobFlag === 'group' && flags.runNow !== true);
  if (needsKey && dedupKey === undefined) throw usageError(`--${jobFlag} needs --dedup-key`);
  if (jobFlag !== undefined && dedupUntilFinishedBy !== undefined)
    throw usageError(`give either --${jobFlag} or --dedup-until-finished-by, not both`);

  if (dedupKey === undefined) {
    if (dedupWindow !== undefined) throw usageError('--dedup-window needs --dedup-key');
    return {};
  }
  if (body === undefined)
    throw usageError('--dedup-key needs --body: of several lines with one key, only the first would be stored');
  if (dedupWindow === undefined) return { dedupKey };
  return { dedupKey, dedupWindowMs: dedupWindow, ...(dedupUntilFinishedBy !== undefined && { dedupUntilFinishedBy }) };
}
