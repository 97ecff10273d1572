/** The pace of a consumer group in words, for the command line, the page and the causes. */
import type { GroupPace } from '../api/groups.ts';
import { formatDuration, formatRate } from './format.ts';

/** Arrivals and completions, in the same unit. Slow ones are given per minute, because "< 0.1/s" could not be compared. */
export function rateTexts({ arrivedPerS, finishedPerS }: GroupPace): readonly [arrived: string, finished: string] {
  const fastest = Math.max(arrivedPerS, finishedPerS);
  const text = (perS: number): string => (fastest > 0 && fastest < 0.5 ? `${formatRate(perS * 60)}/min` : `${formatRate(perS)}/s`);
  return [text(arrivedPerS), text(finishedPerS)];
}

function goneText({ goneInMs }: GroupPace): string {
  if (goneInMs === null) return 'never at this rate';
  return goneInMs === 0 ? 'nothing is ready to run' : `in ${formatDuration(Math.max(goneInMs, 1_000))} at this rate`;
}

/** The rows of `group explain` and `group describe`. */
export function paceRows(pace: GroupPace | null, isPopping: boolean): [name: string, value: string][] {
  if (pace === null) return [['pace', 'not known: the brokers need up to 30 s to measure it']];
  const [arrived, finished] = rateTexts(pace);
  const time = (ms: number | null, note: string): string => (ms === null ? '-' : `${formatDuration(ms)} ${note}`);
  const ofJobs: [string, string][] = [
    ['a job waits', time(pace.waitMs, 'on average')],
    ['a job takes', time(pace.handlingMs, 'on average')],
  ];
  return [
    ['arrived', `${arrived} in the last ${formatDuration(pace.overMs)}`],
    ['finished', finished],
    ...(isPopping ? ofJobs : [['new messages wait', time(pace.waitMs, 'at this rate')] satisfies [string, string]]),
    ['backlog gone', goneText(pace)],
  ];
}
