import { homedir } from 'node:os';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { parseDurationMs } from '../../../../src/base/units.ts';
import type { Context } from '../../../../src/cli/context.ts';
import { filterOption, parseFilter } from '../../../../src/cli/input/filters.ts';
import { byteRate, hours, seconds, secondsOrNone, size } from '../../../../src/cli/input/options.ts';
import { parseTime, showTime, timeOption } from '../../../../src/cli/input/times.ts';
import { typedPath } from '../../../../src/cli/input/typed-path.ts';
import { formatFields, formatTable, note, write, writeJson } from '../../../../src/cli/output/output.ts';

const NOW_MS = new Date(2026, 11, 24, 12, 30).getTime();
const local = (month: number, date: number, hour = 0, minute = 0, second = 0, ms = 0): number =>
  new Date(2026, month - 1, date, hour, minute, second, ms).getTime();

/** @returns the text that a command writes to stdout and stderr */
function captured(run: (context: Context) => void): string {
  const stream = new PassThrough();
  run({ stdout: stream, stderr: stream } as unknown as Context);
  return String(stream.read() ?? '');
}

describe('command line: values as people type them', () => {
  test('a duration with a fraction is a whole number of ms when it can be', () => {
    for (let tenths = 1; tenths < 240; tenths++) expect(parseDurationMs(`${tenths / 10}h`, 1)).toBe(tenths * 360_000);
    expect([parseDurationMs('2.01s', 1), parseDurationMs('1.1', 3_600_000), parseDurationMs('0.5ms', 1)]).toEqual([
      2_010, 3_960_000, 0.5,
    ]);
  });

  test.each([
    ['1796306400', 1_796_306_400_000],
    ['1796306400.5', 1_796_306_400_500],
    ['1796306400000', 1_796_306_400_000],
    ['0', 0],
    ['now', NOW_MS],
    ['-15m', NOW_MS - 900_000],
    ['now-2h', NOW_MS - 7_200_000],
    ['now - 1d', NOW_MS - 86_400_000],
    ['+90s', NOW_MS + 90_000],
    ['yesterday 14:00', local(12, 23, 14)],
    ['2026-12-03', local(12, 3)],
    ['2026-12-03 14:05', local(12, 3, 14, 5)],
    ['2026-12-03T14:05:06.789', local(12, 3, 14, 5, 6, 789)],
    ['2026-12-03T14:05:06.789Z', Date.UTC(2026, 11, 3, 14, 5, 6, 789)],
    ['2026-12-03 14:05 +01:00', Date.UTC(2026, 11, 3, 13, 5)],
    ['2026-12-03t9:05:06.5z', Date.UTC(2026, 11, 3, 9, 5, 6, 500)],
    ['2026-12-03T14:05-0530', Date.UTC(2026, 11, 3, 19, 35)],
    ['2026-05-01T14:29:59.123+02:00 (Europe/Berlin)', Date.UTC(2026, 4, 1, 12, 29, 59, 123)],
    [showTime(NOW_MS), NOW_MS],
  ])('the time %s is understood', (text, expected) => {
    expect(parseTime(text, NOW_MS)).toBe(expected);
  });

  test.each([
    ['3.12.2026', 'not a time'],
    ['12/24/2026 10:00', 'not a time'],
    ['2026-12', 'not a time'],
    ['2 hours ago', 'not a time'],
    ['Thu, 03 Dec 2026 14:00:00 GMT', 'not a time'],
    ['2026-05-01 14:29:59 (UTC-05:00)', 'not a time'],
    ['2026-05-01 14:29:59 (Europe/Berlin)', 'not a time'],
    ['15m', 'write -15m for the past or +15m for the future'],
    ['20261203', 'neither seconds (10 digits) nor milliseconds'],
    ['202612031400', 'neither seconds'],
    ['2026-02-30', 'no such time'],
    ['2026-12-03 25:00', 'no such time'],
    ['2026-12-31T23:59:60Z', 'no such time'],
    ['0099-12-03', 'no such time'],
    ['2026-12-03T14:00+25:00', 'no such time'],
    ['2026-12-03T14:00+01:75', 'no such time'],
    ['3 Dec 2026 14:00 CET', 'not a time'],
    ['yesterday', 'yesterday 14:00'],
    ['-5', 'not a time'],
    ['1970-01-21T18:00:00Z', 'it is a time in 1970'],
    ['0000003600', 'it is a time in 1970'],
    ['', 'not a time'],
  ])('the time %s is refused, with forms that work', (text, cause) => {
    expect(() => parseTime(text, NOW_MS)).toThrow(cause);
    expect(() => parseTime(text, NOW_MS)).toThrow('2026-12-03T14:00:00Z');
  });

  test.each([
    ['JST-9', 9],
    ['GMT+2', -2],
    ['', 0],
  ])('a time without a zone follows TZ=%s', (zone, hoursAhead) => {
    vi.stubEnv('TZ', zone);
    onTestFinished(() => void vi.unstubAllEnvs());
    expect(parseTime('2026-12-03 14:00', NOW_MS)).toBe(Date.UTC(2026, 11, 3, 14 - hoursAhead));
  });

  test('the time that was understood is shown with its zone, and one to come is refused where messages are stored', () => {
    const text = captured((context) => expect(timeOption(context, 'past')('2026-01-31')).toBe(local(1, 31)));
    expect(text).toBe(`2026-01-31 is ${showTime(local(1, 31))}\n`);
    expect(text).toMatch(/2026-01-31T00:00:00\.000[+-]\d\d:\d\d \(.+\)/);
    captured((context) => {
      expect(() => timeOption(context, 'past')('2099-01-01')).toThrow('is in the future');
      expect(timeOption(context)('2099-01-01')).toBeGreaterThan(NOW_MS);
    });
  });

  test.each([
    [seconds, '1.5', 1.5],
    [seconds, '2m', 120],
    [seconds, '500ms', 0.5],
    [secondsOrNone, '0', 0],
    [hours(1, 1000), '48', 48],
    [hours(1, 1000), '2d', 48],
    [size(1), '1048576', 2 ** 20],
    [size(1), '1 MiB', 2 ** 20],
    [byteRate, '1MiB/s', 2 ** 20],
    [byteRate, '1000', 1000],
  ])('sizes and durations have units: %o %s', (parse, text, expected) => {
    expect(parse(text)).toBe(expected);
  });

  test.each([
    [seconds, '0', 'above 0'],
    [seconds, '', 'above 0'],
    [seconds, '5 parsecs', 'above 0'],
    [hours(1, 1000), '90m', 'whole number of hours'],
    [size(1), '1MB', 'write 1MiB, or 1000000'],
    [size(8, 100), '1KiB', '8 … 100'],
  ])('what has no clear unit is refused: %o %s', (parse, text, cause) => {
    expect(() => parse(text)).toThrow(cause);
  });

  test.each([
    ['paid || refunded', { filter: 'paid || refunded' }],
    ["'paid'", { filter: 'paid' }],
    ['"amount > 100"', { sql: 'amount > 100' }],
    ["TAGS = 'a'", { sql: "TAGS = 'a'" }],
    ["'a' = x AND y = 'b'", { sql: "'a' = x AND y = 'b'" }],
  ])('the filter %s is understood', (text, expected) => {
    expect(parseFilter(text)).toEqual(expected);
  });

  test.each([
    ['paid,refunded', "'paid || refunded'"],
    ['paid; refunded', "'paid || refunded'"],
    ['paid | refunded', 'has no meaning'],
    ['paid or refunded', "For tags, write 'paid || refunded'"],
    ['new || paid*', '* is no wildcard within a tag'],
    ['TAGS = paid', "TAGS = 'paid'"],
    ["TAGS = 'a' AND TAGS = 'b'", 'The filter matches no message'],
  ])('the filter %s, which can match nothing, is refused', (text, cause) => {
    expect(() => parseFilter(text)).toThrow(cause);
  });

  test('a user property that is named like a reserved one gets a warning', () => {
    expect(captured((context) => void filterOption(context)("tags = 'paid'"))).toContain("message's own, write TAGS");
  });

  test('an unambiguous filter has no warning', () => {
    for (const text of [
      '*',
      'a || b',
      "TAGS = 'a' OR TAGS = 'b'",
      "amount > 100 and TAGS = 'a'",
      'paid AND amount > 5',
      "paid = 'true' OR refunded = 'true'",
      "TAGS = 'paid*'",
      'kind = TAGS',
    ])
      expect(captured((context) => void filterOption(context)(text))).toBe('');
  });

  test('a path is read as a shell would have read it, but for one that is there as it stands', () => {
    expect(typedPath('~/x')).toBe(join(homedir(), 'x'));
    expect(typedPath('"no such directory" ')).toBe('no such directory');
    expect(typedPath('src')).toBe('src');
    for (const path of ['$HOME/x', '%USERPROFILE%\\x']) expect(() => typedPath(path)).toThrow('write the full path');
  });

  test("a user's text breaks no table, no line and no terminal; JSON has it exactly", () => {
    const text = 'a\nb\t\u001b[31mred\u009b\u202e\u061c';
    const shown = 'a\\nb\\t\\x1b[31mred\\x9b\\u202e\\u061c';
    expect(formatTable(['x'], [[text]])).toBe(`X\n${shown}\n`);
    expect(formatFields([['name', text]], 6)).toBe(`name  ${shown}\n`);
    expect(captured((context) => write(context, 'a\n\u001b[2J'))).toBe('a\n\\x1b[2J');
    expect(captured((context) => note(context, '\u0007'))).toBe('\\x07\n');
    expect(JSON.parse(captured((context) => writeJson(context, { text })))).toEqual({ text });
  });
});
