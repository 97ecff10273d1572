import { describe, expect, test } from 'vitest';
import { withLineEndsOf } from '../../../../src/dashboard/browser/actions/line-ends.ts';
import { addressOf, parsePlace } from '../../../../src/dashboard/browser/address.ts';
import { axisValues } from '../../../../src/dashboard/browser/axis.ts';
import { indentJson } from '../../../../src/dashboard/browser/indent-json.ts';
import { readTime, writeTime } from '../../../../src/dashboard/browser/time-field.ts';
import {
  formatBytes,
  formatCount,
  formatDuration,
  formatRate,
  formatTime,
  shellWord,
  visibleLines,
  visibleText,
} from '../../../../src/dashboard/texts/format.ts';

const NOON = Date.UTC(2026, 11, 24, 12);

describe('figures', () => {
  test.each([
    [formatCount(12_400), '12,400'],
    [formatCount(null), '–'],
    [formatCount(0), '0'],
    [formatRate(0.04), '< 0.1'],
    [formatRate(3.44), '3.4'],
    [formatRate(1_250.2), '1,250'],
    [formatBytes(999), '999 B'],
    [formatBytes(999_600), '1 MB'],
    [formatBytes(1_210_000), '1.2 MB'],
    [formatBytes(undefined), '–'],
    [formatDuration(0), '0 s'],
    [formatDuration(80), '80 ms'],
    [formatDuration(9_960), '10 s'],
    [formatDuration(59_999), '59 s'],
    [formatDuration(360_000), '6 min'],
    [formatDuration(7_500_000), '2 h 5 min'],
    [formatDuration(90_000_000), '1 d 1 h'],
  ])('%s', (text, expected) => {
    expect(text).toBe(expected);
  });
});

describe('times', () => {
  test('have a date on other days than today', () => {
    expect(formatTime(NOON, true, NOON + 3_600_000)).toBe('12:00:00');
    expect(formatTime(NOON, true, NOON + 86_400_000)).toBe('2026-12-24 12:00:00');
    expect(formatTime(null, true, NOON)).toBe('–');
  });

  test('are the same after a field was written and read', () => {
    for (const isUtc of [true, false]) expect(readTime(writeTime(NOON, isUtc), isUtc)).toBe(NOON);
    expect(readTime('', true)).toBeNull();
  });
});

describe('users’ text', () => {
  test('shows characters that would hide or turn text', () => {
    expect(visibleText('a\nb\u202Egnp.exe\u0000')).toBe('a↵b[U+202E]gnp.exe[U+0000]');
    expect(visibleLines('a\n\tb\u2066')).toBe('a\n\tb[U+2066]');
  });

  test('is one word of a shell', () => {
    expect(shellWord('orders.eu-1')).toBe('orders.eu-1');
    expect(shellWord("a'b; rm $x")).toBe("'a'\\''b; rm $x'");
  });
});

test.each([
  ['one kind', 'a\r\nb\r\n', 'a\nB\nc\n', 'a\r\nB\r\nc\r\n'],
  ['none before', 'a', 'a\nb', 'a\nb'],
  ['several kinds, with an added line', 'a\r\nb\nc\rd', 'a\nnew\nb\nc\nd', 'a\r\nnew\r\nb\nc\rd'],
  ['several kinds, with a line less', 'a\r\nb\nc\rd', 'a\nc\nd', 'a\r\nc\rd'],
  ['an unchanged text', 'a\r\nb\n\rc', 'a\nb\n\nc', 'a\r\nb\n\rc'],
])('an edited text keeps its line ends: %s', (_, original, edited, expected) => {
  expect(withLineEndsOf(original, edited)).toBe(expected);
  expect(withLineEndsOf(original, original)).toBe(original);
});

describe('indented JSON', () => {
  test('has the usual layout', () => {
    const value = { a: [1, { b: null }, [], {}], 'c, "d": [\\': ' { } ', e: true };
    for (const space of [0, '\t'])
      expect(indentJson(JSON.stringify(value, null, space))).toBe(JSON.stringify(value, null, 2));
    expect(indentJson('[ \n ]')).toBe('[]');
  });

  test('keeps numbers, escapes and repeated names', () => {
    expect(indentJson('{"n":9007199254740993,"n":1.10E+400,"2":"\\u00e9"}')).toBe(
      '{\n  "n": 9007199254740993,\n  "n": 1.10E+400,\n  "2": "\\u00e9"\n}',
    );
  });

  test('is not made from other text, or from endless nesting', () => {
    for (const text of ['', 'a, b', '{"a":1', '{"a":1 2}', '['.repeat(1_000) + ']'.repeat(1_000)])
      expect(indentJson(text)).toBeNull();
  });
});

test.each([
  [null, [0, 1]],
  [0.3, [0, 1]],
  [4, [0, 1, 2, 3, 4]],
  [139, [0, 50, 100, 150]],
  [900, [0, 500, 1_000]],
  [12_400, [0, 5_000, 10_000, 15_000]],
])('the labels of an axis reach %s', (max, expected) => {
  expect(axisValues(max)).toEqual(expected);
  // The plot asks again with the end of its scale.
  expect(axisValues(Math.max(...expected))).toEqual(expected);
});

describe('addresses', () => {
  test.each([['%RETRY%billing'], ['a/b?c=d#e'], ['günter & Söhne'], ['..']])('hold the name %s', (name) => {
    const place = { path: ['groups', name], query: { filter: 'a&b=c', sort: 'lag' } };
    expect(parsePlace(addressOf(place.path, place.query))).toEqual(place);
  });

  test('that people type may be broken', () => {
    expect(parsePlace('#/groups/100%')).toEqual({ path: ['groups', '100%'], query: {} });
    expect(parsePlace('')).toEqual({ path: [], query: {} });
  });
});
