import { DatabaseSync } from 'node:sqlite';
import { expect, test, vi } from 'vitest';
import { SqliteOutcomes } from '../../../src/client/transactions/sqlite-outcomes.ts';
import type { ErrorCode } from '../../../src/protocol/errors.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { ScriptedGroup } from '../../tools/support/scripted-broker.ts';

const DAY_MS = 24 * 3_600_000;
const NOW_MS = 100 * DAY_MS;

/** Sends one message with an ordering key. @param answers by operation; others get an empty body */
async function sendWith(answers: Readonly<Record<number, object | ErrorCode>>) {
  const group = new ScriptedGroup();
  const all: typeof answers = { [Op.transactionEnd]: { offset: 7 }, [Op.transactionList]: 'NOT_READY', ...answers };
  group.transactions = ({ op }) => all[op] ?? {};
  using database = new DatabaseSync(':memory:');
  const store = new SqliteOutcomes(database, { clock: group.clock });
  const prune = vi.spyOn(store, 'prune');
  const work = vi.fn(() => undefined);

  const sent = group
    .client()
    .databaseProducer({ group: 'tills', store })
    .sendInTransaction({ topic: 't', orderingKey: 'ann', body: '' }, work)
    .then(
      ({ offset }) => offset,
      ({ code }) => code,
    );
  await group.clock.run(40_000);
  return { end: await sent, runs: work.mock.calls.length, prunedDays: prune.mock.calls.map(([ms]) => ms / DAY_MS) };
}

test.each([
  ['a broker of 0.7.0', 'UNKNOWN_OPERATION', 7, 1],
  ['a full line', 'TOO_MANY', 'TOO_MANY', 0],
  ['no answer in time', 'OUTCOME_UNKNOWN', 'RETRIES_EXHAUSTED', 0],
] as const)('a join that meets %s', async (_, refusal, end, runs) => {
  expect(await sendWith({ [Op.transactionJoin]: refusal })).toMatchObject({ end, runs });
});

test.each([
  ['a week', {}, [7]],
  ['a week beside a young transaction', { oldestStoredMs: NOW_MS - DAY_MS }, [7]],
  ['a day longer than the oldest open transaction', { oldestStoredMs: NOW_MS - 30 * DAY_MS }, [31]],
])('outcomes stay for %s', async (_, oldest, prunedDays) => {
  const list = { halves: [], total: 0, logTimeMs: NOW_MS, ...oldest };
  expect(await sendWith({ [Op.transactionList]: list })).toMatchObject({ prunedDays });
});

test('no outcome is pruned while a broker group does not say what is open', async () => {
  expect(await sendWith({})).toMatchObject({ end: 7, prunedDays: [] });
});
