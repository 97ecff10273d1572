/**
 * The controls of a consumer group in words, for the command line and the page. Durations are written as they can be
 * typed.
 */

import { counted } from '../../base/counted.ts';
import type {
  GroupControls,
  GroupLimit,
  GroupLimitUse,
  GroupPause,
  KeyControls,
  KeyLimit,
} from '../../client/admin/group-controls-types.ts';
import type { Remedy } from '../api/queues.ts';

const UNITS: readonly (readonly [name: string, ms: number])[] = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1_000],
];

export const UNEVEN_TEXT =
  'The broker groups differ, because one missed a change or was added later: set the controls again.';

/** In the largest unit that divides it: 500ms, 90s, 2h. */
export function durationText(ms: number): string {
  const [name, unitMs] = UNITS.find(([, each]) => ms > 0 && ms % each === 0) ?? ['ms', 1];
  return `${ms / unitMs}${name}`;
}

export const delaysText = (delaysMs: readonly number[]): string => delaysMs.map(durationText).join(',');

/** 100/s, 100/m, 5/10s; empty without a rate. */
export function rateText({ messages, perMs = 1_000 }: GroupLimit): string {
  return messages === undefined ? '' : `${messages}/${durationText(perMs).replace(/^1(?=[a-z])/, '')}`;
}

function pauseText({ leftMs, isBackOff }: GroupPause): string {
  if (leftMs === null) return 'until it is resumed';
  const [name, unitMs] = UNITS.find(([, each]) => leftMs >= 2 * each) ?? ['s', 1_000];
  return `for another ${Math.ceil(leftMs / unitMs)}${name}${isBackOff ? ', because a handler called backOff()' : ''}`;
}

function limitText(limit: GroupLimitUse): string {
  const { fair, perKey, inProgress, reached } = limit;
  const parts = [amountsText(limit), fair ? 'fair' : '', perKey === undefined ? '' : `each key ${amountsText(perKey)}`];
  return `${parts.filter((part) => part !== '').join(', ')}; ${inProgress} in progress${reached === null ? '' : `, ${reached} reached`}`;
}

function amountsText(limit: KeyLimit): string {
  return [rateText(limit), limit.concurrency === undefined ? '' : `${limit.concurrency} at once`]
    .filter((part) => part !== '')
    .join(' and ');
}

function keyControlsText(key: KeyControls): string {
  const { isPaused, messages, concurrency } = key;
  const parts = [
    isPaused && 'paused',
    messages === 0 ? 'any rate' : rateText(key),
    concurrency !== undefined && `${concurrency === 0 ? 'any number' : concurrency} at once`,
  ];
  return parts.filter(Boolean).join(', ');
}

function limitRows(limit: GroupLimitUse): [name: string, value: string][] {
  const { topic, keys = [] } = limit;
  return [
    [`limit on ${topic}`, limitText(limit)],
    ...keys.map((key): [string, string] => [
      `key ${JSON.stringify(key.orderingKey)} on ${topic}`,
      keyControlsText(key),
    ]),
  ];
}

/** One row for each control that is set. */
export function controlRows({ settings, pause, limits }: GroupControls): [name: string, value: string][] {
  const { maxAttempts, retryDelaysMs, order } = settings;
  const rows: [string, string | undefined][] = [
    ['paused', pause === null ? undefined : pauseText(pause)],
    ['max attempts', maxAttempts?.toString()],
    ['retry delays', retryDelaysMs && delaysText(retryDelaysMs)],
    ['order', order],
    ...limits.flatMap(limitRows),
  ];
  return rows.filter((row): row is [string, string] => row[1] !== undefined);
}

/**
 * Names a pause, or a limit that holds messages back.
 * @param lagOf messages of a topic that the group has not finished
 */
export function controlsCause(
  { pause, limits }: GroupControls,
  lagOf: (topic: string) => number,
  hasJobs = false,
): { readonly text: string; readonly remedy: Remedy } | null {
  const [group, messages, consumers] = hasJobs ? ['queue', 'jobs', 'workers'] : ['group', 'messages', 'consumers'];
  if (pause !== null)
    return {
      text: `The ${group} is paused ${pauseText(pause)}. Its ${consumers} get no ${messages}.`,
      remedy: { act: 'resume', topic: '' },
    };
  const limit = limits.find(({ topic, reached, inProgress }) => reached !== null && lagOf(topic) > inProgress);
  if (limit === undefined) return null;
  const atOnce = `${counted(limit.concurrency ?? 0, hasJobs ? 'job' : 'message')} at once`;
  const what = limit.reached === 'rate' ? `a rate of ${rateText(limit)}` : atOnce;
  const text = `The ${group} is limited to ${what} on ${limit.topic}, and has reached that. More ${consumers} do not help.`;
  return { text, remedy: { act: 'limit', topic: limit.topic } };
}
