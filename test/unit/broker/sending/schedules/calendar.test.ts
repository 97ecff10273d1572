import { describe, expect, test } from 'vitest';
import { atOnce, NO_LIMIT } from '../../../../../src/base/task.ts';
import { Calendar, type DueTimes, NEVER, recurrenceOf } from '../../../../../src/broker/sending/schedules/calendar.ts';
import type { ScheduleTiming } from '../../../../../src/protocol/operations/schedules.ts';

const at = Date.parse;
const calendarOf = (timing: Partial<ScheduleTiming>): Calendar => new Calendar({ missed: 'once', ...timing });
const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;

/** The next times after noon on Wednesday, 6 January 2027, without the year. */
function next(cron: string, count: number): string {
  const calendar = calendarOf({ cron });
  const times = calendar.from(calendar.after(at('2027-01-06T12:00:00Z')), count);
  return times.map((ms) => new Date(ms).toISOString().slice(5, 19).replace(/:00$/, '')).join(' ');
}

describe('cron patterns as people type them', () => {
  test.each([
    ['0 5 * * *', '01-07T05:00 01-08T05:00'],
    ['  0\t5  * * * ', '01-07T05:00'],
    ['30 0 5 * * *', '01-07T05:00:30'],
    ['00 05 * * *', '01-07T05:00'],
    ['@daily', '01-07T00:00'],
    ['@Weekly', '01-10T00:00'],
    ['@hourly', '01-06T13:00 01-06T14:00'],
    ['0 5 * * 0', '01-10T05:00'],
    ['0 5 * * 7', '01-10T05:00'],
    ['0 5 * * 5-7', '01-08T05:00 01-09T05:00 01-10T05:00 01-15T05:00'],
    ['0 5 * * sat-sun', '01-09T05:00 01-10T05:00 01-16T05:00'],
    ['0 5 * * Sun-Mon', '01-10T05:00 01-11T05:00 01-17T05:00'],
    ['0 5 * * monday,Thursday', '01-07T05:00 01-11T05:00'],
    ['0 5 * * tues', '01-12T05:00'],
    ['0 0 1 march *', '03-01T00:00'],
    ['0 0 1 jul *', '07-01T00:00'],
    ['0 5 ? * 1', '01-11T05:00'],
    ['0 0 5 * * ?', '01-07T05:00 01-08T05:00'],
    ['0 0 5 ? * WED', '01-13T05:00 01-20T05:00'],
    ['0 0 5 ? * MON-FRI *', '01-07T05:00 01-08T05:00 01-11T05:00'],
    ['0 0 5 15 * ?', '01-15T05:00 02-15T05:00'],
    ['0 5/20 * * * ?', '01-06T12:05 01-06T12:25 01-06T12:45 01-06T13:05'],
    ['0 0 5 ? * FRI#3', '01-15T05:00 02-19T05:00'],
    ['0 5 * * FRIL', '01-29T05:00'],
    ['0 5 L * *', '01-31T05:00 02-28T05:00'],
    ['0 5 29 2 *', '02-29T05:00'],
  ])('%j', (cron, expected) => {
    expect(next(cron, expected.split(' ').length)).toBe(expected);
  });

  test.each([
    ['', 'it has 0 fields'],
    ['0 5 * *', 'it has 4 fields'],
    ['60 * * * *', 'the minute is 60'],
    ['*/90 * * * *', 'the minute is */90'],
    ['*/0 * * * *', 'the minute is */0'],
    ['0 24 * * *', 'the hour is 24'],
    ['0 22-2 * * *', 'the hour is 22-2'],
    ['0 5:30 * * *', 'the hour is 5:30'],
    ['0 5pm * * *', 'the hour is 5PM'],
    ['0 5,,6 * * *', 'the hour is 5,,6'],
    ['0 5 0 * *', 'the day of month is 0'],
    ['0 5 * 13 *', 'the month is 13'],
    ['0 5 * MON *', 'the month is MON'],
    ['0 5 * * 8', 'the day of week is 8'],
    ['0 5 * * mo', 'the day of week is MO'],
    ['0 0 5 ? * L', 'the day of week is L'],
    ['0 0 5 ? * 2', '1 is Sunday to Quartz'],
    ['0 0 5 ? * 2-6', '1 is Sunday to Quartz'],
    ['0 0 5 ? * 6#3', '1 is Sunday to Quartz'],
    ['0 0 5 * * 2 *', '1 is Sunday to Quartz'],
    ['0 0 5 * * ? 2027', 'the year is 2027'],
    ['0 5 * * ? 2027', 'the year is 2027'],
    ['0 12 * * ? *', 'the month is ?'],
    ['0 12 ? * MON *', 'the hour is ?'],
    ['0 5 1 * MON', 'both a day of month (1) and a day of week (MON)'],
    ['0 5 */2 * 1', 'both a day of month'],
    ['0 5 30 2 *', 'never matches'],
    ['@reboot', 'the known names are'],
    ['@every 5m', 'an interval is an option of its own'],
    ['0 5 * * * Europe/Berlin', 'the time zone is an option of its own'],
    ['0 0 5 * * SAT CEST', 'the time zone is an option of its own'],
    ['0 5 * * * +01:00', 'the time zone is an option of its own'],
    ['@daily UTC', 'the time zone is an option of its own'],
    ['0 25 * * SAT', 'the hour is 25'],
    ['CRON_TZ=Asia/Tokyo 0 5 * * *', 'the time zone is an option of its own'],
  ])('%j is refused', (cron, problem) => {
    expect(() => calendarOf({ cron })).toThrow(problem);
  });

  test.each(['Berlin', 'Europe/Berln', 'EST', 'BST', '+01:00', ''])('the time zone %j is refused', (timeZone) => {
    expect(() => calendarOf({ cron: '@daily', timeZone })).toThrow('like Europe/Berlin');
  });
});

describe('changes of the clocks, compared with a search through every quarter of an hour', () => {
  const STEP_MS = 15 * MINUTE_MS;
  const CHANGES = [
    ['Europe/Berlin', '2027-03-28', '02:30'],
    ['Europe/Berlin', '2027-10-31', '02:30'],
    ['America/Havana', '2027-03-14', '00:00'],
    ['America/Havana', '2027-11-07', '00:30'],
    ['America/Santiago', '2027-04-04', '23:30'],
    ['Australia/Lord_Howe', '2027-10-02', '02:15'],
    ['Australia/Lord_Howe', '2027-04-03', '01:45'],
    ['Antarctica/Troll', '2027-03-28', '01:15'],
    ['Antarctica/Troll', '2027-10-31', '02:30'],
  ] as const;

  /** Each instant of five days, with its local date and time. */
  function instants(timeZone: string, day: string): [timeMs: number, local: string][] {
    const format = new Intl.DateTimeFormat('sv-SE', { timeZone, dateStyle: 'short', timeStyle: 'short' });
    const all = Array.from({ length: (5 * DAY_MS) / STEP_MS }, (_, i) => at(day) - 2 * DAY_MS + i * STEP_MS);
    return all.map((timeMs) => [timeMs, format.format(timeMs)]);
  }

  function expectTimes(timing: Partial<ScheduleTiming>, expected: readonly number[]): void {
    const calendar = calendarOf({ ...timing, missed: 'all' });
    const [first, last] = [expected[0] as number, expected.at(-1) as number];
    expect(calendar.from(first, expected.length)).toEqual(expected);
    expect(expected.slice(0, -1).map((timeMs) => calendar.after(timeMs + 1_500))).toEqual(expected.slice(1));
    expect(atOnce(calendar.due(first, last + 999, NO_LIMIT)).duesMs).toEqual(expected);
  }

  test.each(CHANGES)(
    '%s on %s: %s comes once a day, at the first instant that is not earlier',
    (timeZone, day, time) => {
      const days = Map.groupBy(instants(timeZone, day), ([, local]) => local.slice(0, 10));
      const expected = [...days.values()]
        .slice(1, -1)
        .map((ofDay) => ofDay.find(([, local]) => local.slice(11) >= time)?.[0] as number);
      const [hour, minute] = time.split(':');
      expectTimes({ cron: `${minute} ${hour} * * *`, timeZone }, expected);
    },
  );

  test.each(CHANGES)('%s on %s: so does each time of a list, and those in a gap share one run', (timeZone, day) => {
    const days = Map.groupBy(instants(timeZone, day), ([, local]) => local.slice(0, 10));
    const times = ['00', '01', '02', '03', '14', '23'].flatMap((hour) => [`${hour}:15`, `${hour}:45`]);
    const expected = [...days.values()]
      .slice(1, -1)
      .flatMap((ofDay) => times.map((time) => ofDay.find(([, local]) => local.slice(11) >= time)?.[0] as number));
    expectTimes({ cron: '15,45 0-3,14,23 * * *', timeZone }, [...new Set(expected)]);
  });

  test.each(CHANGES)('%s on %s: patterns with a wildcard follow the clock', (timeZone, day) => {
    const expected = instants(timeZone, day).filter(([, local]) => / (23|0[0-3]):(00|30)$/.test(local));
    expectTimes(
      { cron: '*/30 23,0-3 * * *', timeZone },
      expected.map(([timeMs]) => timeMs),
    );
  });

  test('a due time from other zone data shifts a daily run, and does not repeat it', () => {
    const calendar = calendarOf({ cron: '0 5 * * *', missed: 'all' });
    for (const stored of ['2027-01-06T04:00Z', '2027-01-06T06:00Z'])
      expect(atOnce(calendar.due(at(stored), at('2027-01-07T07:00Z'), NO_LIMIT)).duesMs).toEqual([
        at(stored),
        at('2027-01-07T05:00Z'),
      ]);
  });
});

describe('intervals, start and end', () => {
  test('an interval counts from 1970, or from its start', () => {
    expect(calendarOf({ everyMs: 7_000 }).after(14_000)).toBe(21_000);
    const calendar = calendarOf({ everyMs: 7_000, startAtMs: 100_500, endAtMs: 114_500 });
    expect(calendar.from(calendar.after(5), 5)).toEqual([100_500, 107_500, 114_500]);
  });

  test('a pattern includes its start and its end', () => {
    const [startAtMs, endAtMs] = [at('2027-01-06T05:00Z'), at('2027-01-07T05:00Z')];
    const calendar = calendarOf({ cron: '0 5 * * *', startAtMs, endAtMs });
    expect(calendar.from(calendar.after(5), 5)).toEqual([startAtMs, endAtMs]);
    expect(atOnce(calendar.due(startAtMs, endAtMs + 9 * DAY_MS, NO_LIMIT))).toEqual({
      duesMs: [endAtMs],
      nextDueMs: NEVER,
    });
  });
});

describe.each([{ everyMs: 20_000 }, { cron: '*/20 * * * * *' }])('missed occurrences of %j', (times) => {
  const FIRST_MS = at('2027-01-06T00:00Z');
  const END_MS = FIRST_MS + 365 * DAY_MS;
  const due = (missed: ScheduleTiming['missed'], nowMs: number): DueTimes =>
    atOnce(calendarOf({ ...times, missed }).due(FIRST_MS, nowMs, NO_LIMIT));

  test('once: the latest', () => {
    expect(due('once', END_MS + 19_999)).toEqual({ duesMs: [END_MS], nextDueMs: END_MS + 20_000 });
  });

  test('all: the latest thousand, oldest first', () => {
    expect(due('all', FIRST_MS + 40_000).duesMs).toEqual([FIRST_MS, FIRST_MS + 20_000, FIRST_MS + 40_000]);
    expect(due('all', END_MS).duesMs).toEqual(Array.from({ length: 1_000 }, (_, i) => END_MS - (999 - i) * 20_000));
  });

  test('skip: those of the last minute', () => {
    expect(due('skip', END_MS + 1).duesMs).toEqual([END_MS - 40_000, END_MS - 20_000, END_MS]);
  });

  test('the search does not walk through the outage', () => {
    const timing = { ...times, missed: 'once' } as const;
    const recurrence = recurrenceOf(timing);
    let searches = 0;
    const counted = (search: 'after' | 'before') => (timeMs: number) => {
      searches++;
      return recurrence[search](timeMs);
    };
    atOnce(
      new Calendar(timing, { after: counted('after'), before: counted('before'), isDaily: false }).due(
        FIRST_MS,
        END_MS,
        NO_LIMIT,
      ),
    );
    expect(searches).toBe(3);
  });
});
