import { expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../src/broker/admin/settings/state/feature-level.ts';
import type { Topics } from '../../../../src/broker/admin/topics/state/topics.ts';
import { StateLimits } from '../../../../src/broker/limits.ts';
import type { Once } from '../../../../src/broker/state/commands.ts';
import { FORGOTTEN, ResultTable } from '../../../../src/broker/state/result-table.ts';
import { packedForm } from '../../../tools/support/packed-form.ts';

const NO_TOPICS = {} as Topics;
const newestTable = () => new ResultTable({ featureLevel: NEWEST_FEATURE_LEVEL });
const tableOfLevel12 = () => new ResultTable({ featureLevel: 12 });

function once(client: number, number: number, open = 1, redo = false): Once {
  return {
    type: 'once',
    client,
    number,
    open,
    redo,
    note: [],
    command: { type: 'quotaRemove', kind: 'client', name: 'c' },
  };
}

/** Handles a request as apply does. @returns null if it was executed, else the remembered answer */
function ask(table: ResultTable, request: Once, logTimeMs = 0, results: readonly number[] = []): unknown {
  const before = table.begin(request, logTimeMs);
  if (before === null) table.remember(request, 7, results, NO_TOPICS);
  return before;
}

test('an answer is kept until its client says that it has it; a late copy of the request does nothing', () => {
  const table = newestTable();
  expect(ask(table, once(1, 1), 0, [5])).toBeNull();
  expect(ask(table, once(1, 1))).toMatchObject({ index: 7, results: [5] });
  expect(ask(table, once(1, 1, 1, true))).toBeNull();
  expect(ask(table, once(1, 2, 2))).toBeNull();
  expect(table.find(once(1, 1))).toBeNull();
  expect(ask(table, once(1, 1))).toBe(FORGOTTEN);
  // Requests can overtake each other: one that arrives late is not a repetition.
  expect(ask(table, once(1, 4, 2))).toBeNull();
  expect(ask(table, once(1, 3, 2))).toBeNull();
});

test('what a client asked goes some time after its last request, and with too many clients the one that asked longest ago', () => {
  const table = tableOfLevel12();
  ask(table, once(1, 1));
  ask(table, once(2, 1), 1_000);
  ask(table, once(3, 1), StateLimits.answerMs);
  expect([1, 2, 3].map((client) => table.find(once(client, 1)) !== null)).toEqual([false, true, true]);
  for (let client = 4; client < StateLimits.maxAnsweredClients + 4; client++)
    ask(table, once(client, 1), StateLimits.answerMs);
  expect([2, 3, 4].map((client) => table.find(once(client, 1)) !== null)).toEqual([false, false, true]);
});

test.each([1, 6, 1_000])('answers outlast a jump of log time by %i times their lifetime', (times) => {
  const table = newestTable();
  ask(table, once(1, 1), 1_000, [5]);
  ask(table, once(2, 1), times * StateLimits.answerMs + 1_000);
  expect(ask(table, once(1, 1), times * StateLimits.answerMs + 2_000)).toMatchObject({ results: [5] });
});

test('answers expire between rare requests too, and at the same request after a snapshot', () => {
  const table = newestTable();
  ask(table, once(1, 1), StateLimits.answerMs);

  const requests = StateLimits.answerMs / StateLimits.answerPauseMs;
  for (let number = 1; number <= requests; number++) {
    const copy = newestTable();
    copy.unpack(packedForm(table));
    for (const each of [table, copy]) ask(each, once(2, number), (number + 1) * StateLimits.answerMs);
    expect(packedForm(copy)).toEqual(packedForm(table));
    expect(table.find(once(1, 1)) === null).toBe(number === requests);
  }
});

test('a client that never says that it is done loses its own oldest answers, and no other one does', () => {
  const table = newestTable();
  const results = new Array<number>(4_096).fill(0);
  ask(table, once(1, 1));
  for (let number = 1; number <= 300; number++) ask(table, once(2, number), 0, results);
  expect(table.size).toBeLessThanOrEqual(StateLimits.maxAnswerNumbers);
  expect(table.find(once(1, 1))).not.toBeNull();
  expect(ask(table, once(2, 1))).toBe(FORGOTTEN);
  expect(table.find(once(2, 300))).not.toBeNull();
  const copy = newestTable();
  copy.unpack(packedForm(table));
  expect(copy.size).toBe(table.size);
  expect(packedForm(copy)).toEqual(packedForm(table));
  expect(ask(copy, once(2, 1))).toBe(FORGOTTEN);
});

test.each([1, 4, 5])('%i of 5 clients expire together, and the others keep their order', (count) => {
  const [table, expected] = [tableOfLevel12(), tableOfLevel12()];
  for (let client = 0; client < 5; client++) {
    for (const each of client < count ? [table] : [table, expected]) ask(each, once(client, 1), client);
  }
  for (const each of [table, expected]) ask(each, once(9, 1), StateLimits.answerMs + count - 1);
  expect([packedForm(table), table.size]).toEqual([packedForm(expected), expected.size]);
});
