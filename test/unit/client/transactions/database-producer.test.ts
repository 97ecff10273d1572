import { DatabaseSync } from 'node:sqlite';
import { expect, test, vi } from 'vitest';
import { PostgresOutcomes } from '../../../../src/client/transactions/postgres-outcomes.ts';
import { SqliteOutcomes } from '../../../../src/client/transactions/sqlite-outcomes.ts';
import type { ErrorCode } from '../../../../src/protocol/errors.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

const DAY_MS = 24 * 3_600_000;
const NOW_MS = 100 * DAY_MS;

/**
 * Sends one message with an ordering key. The database has committed the message `committed` before.
 * @param answers by operation; others get an empty body
 */
async function sendWith(answers: Readonly<Record<number, object | ErrorCode>>) {
  const group = new ScriptedGroup();
  const all: typeof answers = { [Op.transactionEnd]: { offset: 7 }, [Op.transactionList]: 'NOT_READY', ...answers };
  group.transactions = ({ op }) => all[op] ?? {};
  using database = new DatabaseSync(':memory:');
  const store = new SqliteOutcomes(database, { clock: group.clock });
  database.exec(store.statement('committed'));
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
  ['a refusal for the feature level', 'FEATURE_LEVEL', 'FEATURE_LEVEL', 0],
  ['a full line', 'TOO_MANY', 'TOO_MANY', 0],
  ['no answer in time', 'OUTCOME_UNKNOWN', 'RETRIES_EXHAUSTED', 0],
] as const)('a join that meets %s', async (_, refusal, end, runs) => {
  expect(await sendWith({ [Op.transactionJoin]: refusal })).toMatchObject({ end, runs });
});

test.each<[string, Record<string, number>, number, number]>([
  ['a week', {}, 0, 7],
  ['a week beside a young transaction', { committed: 1 }, 0, 7],
  ['a week beside an old transaction that has no commit in this table', { foreign: 40 }, 0, 7],
  ['a day longer than the oldest open transaction with a commit', { foreign: 40, committed: 30 }, 0, 31],
  ['a day longer than the oldest of all, if one is not listed', { foreign: 40 }, 1, 41],
])('outcomes stay for %s', async (_, daysOpen, unlisted, days) => {
  const halves = Object.entries(daysOpen).map(([messageId, age], transaction) => ({
    ...{ transaction, messageId, producerGroup: 'other', topic: 't', queueId: 0, nextCheckMs: NOW_MS, checks: 1 },
    storedMs: NOW_MS - age * DAY_MS,
  }));
  const oldest = halves[0] === undefined ? {} : { oldestStoredMs: halves[0].storedMs };
  const list = { halves, total: halves.length + unlisted, logTimeMs: NOW_MS, ...oldest };
  expect(await sendWith({ [Op.transactionList]: list })).toMatchObject({ prunedDays: [days] });
});

test('no outcome is pruned while a broker group does not say what is open', async () => {
  expect(await sendWith({})).toMatchObject({ end: 7, prunedDays: [] });
});

test('a sender reads the id of its table once a minute, because an emptied table gets another one', async () => {
  const group = new ScriptedGroup();
  const answers: Record<number, object | ErrorCode> = {
    [Op.transactionEnd]: { offset: 7 },
    [Op.transactionList]: 'NOT_READY',
  };
  group.transactions = ({ op }) => answers[op] ?? {};
  using database = new DatabaseSync(':memory:');
  const store = new SqliteOutcomes(database, { clock: group.clock });
  const tableId = vi.spyOn(store, 'tableId');
  const producer = group.client().databaseProducer({ group: 'tills', store });

  const reads: number[] = [];
  for (let sends = 0; sends < 3; sends++) {
    await Promise.all([producer.sendInTransaction({ topic: 't', body: '' }, () => {}), group.clock.run(40_000)]);
    reads.push(tableId.mock.calls.length);
  }
  expect(reads).toEqual([1, 1, 2]);
});

test('a PostgreSQL client that returns no rows gets no id, because each read would invent another one', async () => {
  const store = new PostgresOutcomes(async () => ({
    query: async (command: string) => ({ command, rowCount: 1 }),
    release: () => {},
  }));
  expect(await store.tableId('proposal')).toBeUndefined();
});
