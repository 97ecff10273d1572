import { expect, test } from 'vitest';
import type { HistoryLine } from '../history.ts';
import { DedupChecker } from './dedup.ts';
import { feed } from './operation.ts';

/** @param sends one after the other, with a window of 100 ms. Each that has a log time is read at once */
function anomalies(...sends: readonly (readonly [key: string, duplicate: boolean, logMs?: number])[]): string[] {
  const lines: HistoryLine[] = [];
  const done = (f: string, value: object): void => {
    for (const type of ['invoke', 'ok'] as const)
      lines.push({ index: lines.length, time: lines.length, process: 0, type, f, value });
  };
  for (const [at, [key, duplicate, logMs]] of sends.entries()) {
    done('dedup-send', { id: `m${at}`, key, windowMs: 100, duplicate });
    if (logMs !== undefined) done('dedup-read', { id: `m${at}`, logMs });
  }
  const checker = new DedupChecker();
  feed(lines, [checker], () => {});
  return checker.end().map(({ text }) => text);
}

test('one message for each key and window is right, and each other outcome is found', () => {
  expect(anomalies(['a', false, 10], ['a', true], ['a', false, 110])).toEqual([]);
  expect(anomalies(['a', false, 10], ['a', false, 109])).toEqual(['m1 was stored within the window of m0, with key a']);
  expect(anomalies(['a', false, 10], ['b', false, 110], ['a', true])).toEqual([
    'm2 was dropped, and no window of key a was open',
  ]);
  expect(anomalies(['a', false, 10], ['a', true, 200])).toEqual(['m1 was dropped or refused, and is stored']);
});
