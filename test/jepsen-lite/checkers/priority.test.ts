import { expect, test } from 'vitest';
import type { HistoryLine } from '../history.ts';
import { feed } from './operation.ts';
import { PriorityChecker } from './priority.ts';
import { Windows } from './windows.ts';

type Step = readonly [f: string, type: 'ok' | 'info', value: object];

const sent = (priority: number, queueId = priority): Step => [
  'send',
  'ok',
  { topic: 't', priority, runs: [['s/-', 0, 1, `t/a/${queueId}`, 0]] },
];
const popped = (priority: number): Step => [
  'pop',
  'ok',
  { polls: [{ queue: `t/a/${priority}`, runs: [[0, 1, 's/-', 0]] }] },
];
const UNANSWERED: Step = ['pop', 'info', {}];

test.each<[string, readonly Step[], readonly RegExp[]]>([
  ['the highest first', [sent(0), sent(1), popped(1), popped(0)], []],
  ['a higher one that was stored later', [sent(0), popped(0), sent(1), popped(1)], []],
  [
    'a higher one that a pop without an answer may have taken',
    [sent(0), sent(1), UNANSWERED, popped(0), popped(1)],
    [],
  ],
  ['a higher one that was passed over', [sent(0), sent(1), popped(0), popped(1)], [/a\/1@0 was free/]],
  ['one in another queue', [sent(0, 1)], [/priority 0 are in t\/a\/1/]],
])('%s', (_, steps, faults) => {
  const lines = steps.flatMap(([f, type, value]) =>
    ['invoke', type].map((each) => ({ process: 1, f, type: each, value })),
  );
  const checker = new PriorityChecker(new Windows());
  feed(
    lines.map((line, index) => ({ ...line, index, time: index }) as HistoryLine),
    [checker],
    () => undefined,
  );
  expect(checker.end().map(({ text }) => text)).toEqual(faults.map((fault) => expect.stringMatching(fault)));
});
