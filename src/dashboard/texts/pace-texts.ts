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

/** Whether many messages leave the backlog by dying or expiring, or for the retries of a stream. */
function endsUnfinished({ queue, stream }: Pick<GroupPage, 'queue' | 'stream'>): boolean {
  return (
    (queue ?? stream)?.trouble?.kind === 'expiring' ||
    queue?.hasNewDeadLetters === true ||
    (stream?.failedPerMin ?? 0) > 0
  );
}

type PacedPage = Pick<GroupPage, 'pace' | 'queue' | 'stream'>;
type EndLabel = 'ended' | 'finished';

/**
 * A pace counts the messages that have ended in any way. Where that would hide failures, this one has only those that a
 * handler has finished.
 */
export function truePace(page: PacedPage): GroupPace | null {
  const { pace } = page;
  const health = page.queue ?? page.stream;
  if (pace === null || health?.finishedPerMin == null || !endsUnfinished(page)) return pace;
  return { ...pace, finishedPerS: Math.min(pace.finishedPerS, health.finishedPerMin / 60) };
}

/** What truePace() counts. */
export const endLabel = (page: PacedPage): EndLabel => (truePace(page) === page.pace ? 'ended' : 'finished');

function goneText({ goneInMs }: GroupPace): string {
  if (goneInMs === null) return 'never at this rate';
  return goneInMs === 0 ? 'nothing is ready to run' : `in ${formatDuration(Math.max(goneInMs, 1_000))} at this rate`;
}

/** The rows of `group explain` and `group describe`. */
export function paceRows(
  pace: GroupPace | null,
  isPopping: boolean,
  label: EndLabel = 'ended',
  hasStoppedKeys = false,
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
    [label, finished],
    ...(isPopping ? ofJobs : [['new messages wait', time(pace.waitMs, 'at this rate')] satisfies [string, string]]),
    ['backlog gone', hasStoppedKeys ? 'not while keys are paused or rest' : goneText(pace)],
  ];
}
