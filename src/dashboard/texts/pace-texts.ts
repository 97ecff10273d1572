/** The pace of a consumer group in words, for the command line, the page and the causes. */

import type { GroupPace, GroupPage } from '../api/groups.ts';
import { formatDuration, formatRate } from './format.ts';

/**
 * Arrivals and completions, in the same unit. Slow ones are given per minute, because "< 0.1/s" could not be compared.
 */
export function rateTexts({ arrivedPerS, finishedPerS }: GroupPace): readonly [arrived: string, finished: string] {
  const fastest = Math.max(arrivedPerS, finishedPerS);
  const text = (perS: number): string =>
    fastest > 0 && fastest < 0.5 ? `${formatRate(perS * 60)}/min` : `${formatRate(perS)}/s`;
  return [text(arrivedPerS), text(finishedPerS)];
}

/**
 * Whether messages leave the backlog by dying or expiring, or for the retries of a stream. The pace counts those as
 * finished.
 */
export function endsUnfinished({ queue, stream }: Pick<GroupPage, 'queue' | 'stream'>): boolean {
  return (
    (queue ?? stream)?.trouble?.kind === 'expiring' ||
    queue?.hasNewDeadLetters === true ||
    (stream?.failedPerMin ?? 0) > 0
  );
}

/** The name for a pace's rate of finished messages. */
export const endLabel = (hasUnfinished: boolean): string => (hasUnfinished ? 'ended in any way' : 'finished');

/** The pace, with only the messages that a handler has finished. */
export function truePace(page: Pick<GroupPage, 'pace' | 'queue' | 'stream'>): GroupPace | null {
  const { pace } = page;
  const health = page.queue ?? page.stream;
  if (pace === null || health?.finishedPerMin == null || !endsUnfinished(page)) return pace;
  return { ...pace, finishedPerS: Math.min(pace.finishedPerS, health.finishedPerMin / 60) };
}

function goneText({ goneInMs }: GroupPace): string {
  if (goneInMs === null) return 'never at this rate';
  return goneInMs === 0 ? 'nothing is ready to run' : `in ${formatDuration(Math.max(goneInMs, 1_000))} at this rate`;
}

/** The rows of `group explain` and `group describe`. */
export function paceRows(
  pace: GroupPace | null,
  isPopping: boolean,
  hasUnfinished = false,
): [name: string, value: string][] {
  if (pace === null) return [['pace', 'not known: the brokers need up to 30 s to measure it']];
  const [arrived, finished] = rateTexts(pace);
  const time = (ms: number | null, note: string): string => (ms === null ? '-' : `${formatDuration(ms)} ${note}`);
  const ofJobs: [string, string][] = [
    ['a job waits', time(pace.waitMs, 'on average')],
    ['a job takes', time(pace.handlingMs, 'on average')],
  ];
  return [
    ['arrived', `${arrived} in the last ${formatDuration(pace.overMs)}`],
    [endLabel(hasUnfinished), finished],
    ...(isPopping ? ofJobs : [['new messages wait', time(pace.waitMs, 'at this rate')] satisfies [string, string]]),
    ['backlog gone', goneText(pace)],
  ];
}
