import { describe, expect, test } from 'vitest';
import type { HistoryLine } from '../history.ts';
import { type CheckContext, type CheckResult, checkHistory } from './check.ts';

const CONTEXT: CheckContext = { seed: 1, minutes: 1, faults: {}, benchMsgsPerS: null, verify: null };
const TOPIC = 'T';
const KEYED = 'w0/k';
const UNKEYED = 'w0/-';
const READERS = { group: 'readers', topic: TOPIC, member: 'w0' };

type Step = readonly [f: string, asked: object, type: 'ok' | 'info', answered: object];

const send = (stream: string, n: number): Step => {
  const said = { topic: TOPIC, mode: 'single' };
  return ['send', { ...said, runs: [[stream, n, 1]] }, 'ok', { ...said, runs: [[stream, n, 1, '', null]] }];
};
const unanswered = (stream: string, n: number): Step => {
  const said = { topic: TOPIC, mode: 'single' };
  return ['send', { ...said, runs: [[stream, n, 1]] }, 'info', { ...said, runs: [], unknown: [[stream, n, 1]] }];
};
const receive = (...runs: (readonly [stream: string, n: number | string, count: number])[]): Step => [
  'receive',
  READERS,
  'ok',
  { ...READERS, runs },
];
const drain = (type: 'ok' | 'info' = 'ok', dropped = 0): Step => {
  const said = { group: READERS.group, topic: TOPIC };
  return ['drain', said, type, { ...said, committed: { [`${TOPIC}/a/0`]: 100 }, dropped }];
};

const diskFull: Step = ['disk-full', { phase: 'begin', id: 1 }, 'info', { phase: 'end', id: 1 }];

/** Each step ends before the next begins. */
function check(...steps: readonly Step[]): CheckResult {
  const lines = steps.flatMap(([f, asked, type, answered], at): HistoryLine[] => {
    const process = f === 'disk-full' ? 'nemesis' : at;
    return [
      { index: 2 * at, time: 20 * at, type: 'invoke', process, f, value: asked },
      { index: 2 * at + 1, time: 20 * at + 10, type, process, f, value: answered },
    ];
  });
  return checkHistory(lines, CONTEXT);
}

/** @returns the anomalies that all checkers find */
const anomalies = (...steps: readonly Step[]): string[] =>
  check(...steps).checkers.flatMap((checker) => checker.anomalies.map(({ text }) => `${checker.name}: ${text}`));

describe('messages received without queue and offset', () => {
  test('may come again, in batches, and with those of unknown outcome', () => {
    const sends = [
      send(KEYED, 0),
      send(KEYED, 1),
      send(UNKEYED, 0),
      send(UNKEYED, 1),
      unanswered(KEYED, 2),
      unanswered(UNKEYED, 2),
    ];
    const got = [receive([UNKEYED, 1, 1], [KEYED, 0, 2]), receive([KEYED, 0, 3], [UNKEYED, 0, 1])];
    expect(anomalies(...sends, ...got, drain())).toEqual([]);
  });

  test('an acknowledged one that never came is lost', () => {
    const steps = [send(UNKEYED, 0), send(UNKEYED, 1), receive([UNKEYED, 0, 1])];
    expect(anomalies(...steps, drain())).toEqual(['received: w0/-:1 was acknowledged in T, and readers never got it']);
    expect(anomalies(send(UNKEYED, 0), receive(), drain())).toEqual([
      'received: w0/-:0 was acknowledged in T, and readers never got it',
    ]);
    // It may still come.
    expect(anomalies(...steps, drain('info'))).toEqual([]);
    expect(anomalies(...steps, receive([UNKEYED, 1, 1]), drain(), send(UNKEYED, 2))).toEqual([]);
  });

  test('a reported drop excuses a missing one, and a full disk does not', () => {
    expect(anomalies(send(UNKEYED, 0), receive(), drain('ok', 1))).toEqual([]);
    expect(anomalies(send(UNKEYED, 0), diskFull, receive(), drain())).toEqual([
      'received: w0/-:0 was acknowledged in T, and readers never got it',
    ]);
  });

  test('those of one key come in order', () => {
    const sends = [send(KEYED, 0), send(KEYED, 1)];
    expect(anomalies(...sends, receive([KEYED, 1, 1]), receive([KEYED, 0, 1]), drain())).toEqual([
      'received: readers got w0/k:0 after w0/k:1',
    ]);
    // Without an answer, a message may be stored later.
    expect(
      anomalies(unanswered(KEYED, 0), send(KEYED, 1), receive([KEYED, 1, 1]), receive([KEYED, 0, 1]), drain()),
    ).toEqual([]);
  });

  test('none is invented', () => {
    expect(anomalies(send(UNKEYED, 0), receive([UNKEYED, 0, 2], ['?', 'beef', 1]), drain())).toEqual([
      'received: readers got w0/-:1, which was not sent yet',
      'received: readers got bytes that were not sent: beef',
    ]);
  });
});
