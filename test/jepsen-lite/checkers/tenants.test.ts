import { expect, test } from 'vitest';
import type { HistoryLine } from '../history.ts';
import { feed } from './operation.ts';
import { CONCURRENCY, FLOOD, INVISIBLE_MS, MAX_OVERTAKING, TenantsChecker } from './tenants.ts';

type Step = readonly [f: string, value: object, atMs?: number];

const QUIET = { id: 'a', key: 'quiet' };
const ADD: Step = ['tenant-add', QUIET];
const POP: Step = ['tenant-pop', { jobs: [QUIET] }];
const flood = (count: number, from = 0): object => ({
  jobs: Array.from({ length: count }, (_, i) => ({ id: `${from + i}`, key: FLOOD })),
});
const worked = (count: number): Step[] =>
  Array.from({ length: count }, (_, i) => ['tenant-pop', 'tenant-ack'].map((f): Step => [f, flood(1, i)])).flat();
const oneMoreAt = (atMs: number): Step[] => [
  ['tenant-pop', flood(CONCURRENCY)],
  ['tenant-pop', flood(1, CONCURRENCY), atMs],
];

function anomalies(steps: readonly Step[]): string[] {
  const lines: HistoryLine[] = [];
  for (const [f, value, atMs = 0] of steps)
    for (const type of ['invoke', 'ok'] as const)
      lines.push({ index: lines.length, time: atMs * 1e6, process: 0, type, f, value });
  const checker = new TenantsChecker();
  feed(lines, [checker], () => {});
  return checker.end().map(({ text }) => text);
}

test.each<[string, Step[], string[]]>([
  ['a job after some of the flood', [...worked(5), ADD, ...worked(MAX_OVERTAKING), POP], []],
  ['a job that comes before its confirmation', [POP, ADD], []],
  ['a place that has become free by time', oneMoreAt(INVISIBLE_MS), []],
  [
    'a job behind the flood',
    [ADD, ...worked(MAX_OVERTAKING + 1), POP],
    [`job a waited for ${MAX_OVERTAKING + 1} jobs of the flood`],
  ],
  ['a job that never comes', [ADD], ['job a was never delivered']],
  ['one job too many', oneMoreAt(1), [`${CONCURRENCY + 1} jobs of key flood are in progress`]],
])('%s', (_, steps, expected) => expect(anomalies(steps)).toEqual(expected));
