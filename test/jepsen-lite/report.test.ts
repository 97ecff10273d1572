import { expect, test } from 'vitest';
import { type CheckContext, checkHistory } from './checkers/check.ts';
import { encodeHistory, ModelHistory } from './checkers/model-history.ts';
import type { HistoryLine } from './history.ts';
import { reportPage } from './report/report.ts';

const EARLIER: CheckContext = {
  seed: 5,
  minutes: 1,
  faults: { pause: { planned: 0, fired: 0, evidence: [] } },
  benchMsgsPerS: 100,
  verify: [],
};
const CONTEXT: CheckContext = {
  ...EARLIER,
  setup: { version: '9.8.7', workloads: ['fifo', '<b>'], open: true, settings: { 'segment-bytes': 123 } },
};
const HISTORY = encodeHistory(new ModelHistory(5, 1_000).lines);

const pageOf = (lines: readonly HistoryLine[], context = CONTEXT): string =>
  reportPage(lines, checkHistory(lines, context), context);
const rowOf = (page: string, checker: string): string | undefined =>
  page.split('\n').find((line) => line.startsWith(`<tr><td>${checker}</td>`));

test('the report begins with the verdict, the version, its limits, the settings and the guarantees', () => {
  const page = pageOf(HISTORY);
  const parts = [
    '<div class="verdict',
    'LedgerMQ 9.8.7',
    'Several broker groups, flows of jobs and the standby are left to the simulator',
    'None in 1 min, seed 5',
    'fifo, &lt;b&gt;',
    'No TLS and no logins.',
    '--segment-bytes 123',
    'Every acknowledged message is in the log',
    '<h2>Timeline',
    '<h2>Gaps',
  ];

  expect(parts.filter((part) => !page.includes(part))).toEqual([]);
  expect(parts.toSorted((a, b) => page.indexOf(a) - page.indexOf(b))).toEqual(parts);
});

test('a checker is green only if it has seen something', () => {
  const page = pageOf(HISTORY);
  expect(rowOf(page, 'lost')).toContain('class="good"');
  expect(rowOf(page, 'schedules')).toContain('class="doubt idle">saw nothing');

  const empty = pageOf([]);
  expect(empty).not.toContain('class="good"');
  expect(empty).toMatch(/; (\d+) of \1 checkers saw nothing/);
});

test('the report of a kept run does not claim the version that checks it again', () => {
  expect(pageOf(HISTORY, EARLIER)).toContain('<dt>Version</dt><dd>not recorded</dd>');
});
