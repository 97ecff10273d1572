import { expect, test } from 'vitest';
import type { HistoryLine } from '../history.ts';
import { JobKeysChecker } from './job-keys.ts';
import { feed } from './operation.ts';

/**
 * @param story of one key: `+a` adds job a, `=a` is a duplicate, `(a` begins it, `)a` ends it. `a7@2` is its retry from
 * letter 7 at place 2
 */
function anomalies(until: string, story: string): string[] {
  const lines: HistoryLine[] = [];
  for (const step of story.split(' ')) {
    const [, sign = '', id, letter, place = '0'] = /^(.)([a-z])(\d)?(?:@(\d))?$/.exec(step) ?? [];
    const f = { '(': 'job-begin', ')': 'job-end' }[sign] ?? 'job-add';
    const value = { id, key: 'k', until, duplicate: sign === '=', letter, place };
    for (const type of ['invoke', 'ok'] as const)
      lines.push({ index: lines.length, time: lines.length, process: 0, type, f, value });
  }
  const checker = new JobKeysChecker();
  feed(lines, [checker], () => {});
  return checker.end().map(({ text }) => text);
}

test.each([
  ['finished', '+a =b (a (a )a +c (a (c )a )c (a7 )a7'],
  ['started', '+a =b (a +c (c )a )c'],
])('until %s, %s is right', (until, story) => expect(anomalies(until, story)).toEqual([]));

test.each([
  ['finished', '+a (a +b )a (b )b', 'job b overlaps job a, with key k'],
  ['finished', '+a (a )a +b (a7 )a7 (b )b', 'the retry of job a from letter 7 overlaps job b, with key k'],
  ['finished', '+a (a )a (a7@1 )a7 (a7@2', 'the retry of job a from letter 7 is stored at 1 and at 2'],
  ['finished', '=a (a )a', 'job a is a duplicate, and ran'],
  ['finished', '+a (a', 'job a has not ended'],
  ['started', '+a (a =b )a', 'no attempt with key k began after job b was added'],
])('until %s, %s is found', (until, story, text) => expect(anomalies(until, story)).toEqual([text]));
