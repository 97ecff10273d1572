import { isUtf8 } from 'node:buffer';
import type { Schedule } from '../../client/admin/schedule-types.ts';
import { durationText } from '../../dashboard/texts/control-texts.ts';
import { problemOf, stateOf, timesText } from '../../dashboard/texts/schedule-texts.ts';
import { excerpt, formatFields, formatTable } from './output.ts';

/** A body for JSON: as text if it is valid UTF-8. */
export function bodyFields(body: Uint8Array): { readonly body: string } | { readonly bodyBase64: string } {
  return isUtf8(body) ? { body: Buffer.from(body).toString() } : { bodyBase64: Buffer.from(body).toString('base64') };
}

/** A schedule as `--json` prints it. */
export function shownSchedule(schedule: Schedule): object {
  if (schedule.message === null) return schedule;
  const { body, ...message } = schedule.message;
  return { ...schedule, message: { ...message, ...bodyFields(body) } };
}

/**
 * `Mon 2027-01-04 05:00:00 +01:00`, in the zone of the schedule: the day of the week shows a pattern that was misread.
 */
function timeText(timeMs: number, timeZone = 'UTC'): string {
  try {
    const weekday = new Intl.DateTimeFormat('en', { timeZone, weekday: 'short' }).format(timeMs);
    const day = { year: 'numeric', month: '2-digit', day: '2-digit' } as const;
    const clock = { hour: '2-digit', minute: '2-digit', second: '2-digit', timeZoneName: 'longOffset' } as const;
    const local = new Intl.DateTimeFormat('sv-SE', { timeZone, ...day, ...clock }).format(timeMs);
    return `${weekday} ${local
      .replace('−', '-')
      .replace(/GMT(\+00:00)?$/, 'UTC')
      .replace('GMT', '')}`;
  } catch {
    // The brokers may know a zone that this machine does not.
    return new Date(timeMs).toISOString();
  }
}

export function scheduleFields(schedule: Schedule): string {
  const { name, topic, brokerName, timeZone, startAt, endAt, missed, message, lastDueAtMs, nextDueAtMs } = schedule;
  const time = (timeMs: number | null | undefined): string | null =>
    timeMs === null || timeMs === undefined ? null : timeText(timeMs, timeZone);
  const rows: [string, string | null | undefined][] = [
    ['schedule', name],
    ['topic', `${topic}, in broker group ${brokerName}`],
    ['times', timesText(schedule)],
    ['start', time(startAt)],
    ['end', time(endAt)],
    ['missed', missed],
    ['body', message && excerpt(isUtf8(message.body) ? Buffer.from(message.body).toString() : null)],
    ['tag', message?.tag],
    ['keys', message?.keys?.join(' ')],
    ['order key', message?.orderingKey],
    ['priority', message?.priority?.toString()],
    [message?.stateOnly === true ? 'keeps states in' : 'keeps results in', message?.keepResultIn],
    ['ttl', message?.ttlMs === undefined ? null : durationText(message.ttlMs)],
    ['state', stateOf(schedule)],
    ['problem', problemOf(schedule)],
    ['last', time(lastDueAtMs)],
    ...nextDueAtMs.map((timeMs, i): [string, string | null] => [i === 0 ? 'next' : '', time(timeMs)]),
  ];
  return formatFields(
    rows.flatMap(([label, value]) => (value ? [[label, value] as const] : [])),
    11,
  );
}

export function scheduleTable(schedules: readonly Schedule[]): string {
  const time = (timeMs: number | null = null): string =>
    timeMs === null ? '' : `${new Date(timeMs).toISOString().slice(0, 19)}Z`;
  const rows = schedules.map((each) => [
    each.name,
    each.topic,
    timesText(each),
    stateOf(each),
    time(each.lastDueAtMs),
    time(each.nextDueAtMs[0]),
  ]);
  return formatTable(['name', 'topic', 'times', 'state', 'last', 'next'], rows);
}
