/** The results of jobs whose handlers are wrapped to run once. Both jobs of a test have the same key. */
import { registerHooks } from 'node:module';
import { DatabaseSync } from 'node:sqlite';
import { describe, expect, test } from 'vitest';
import {
  idempotent,
  idempotentInOwnTransaction,
  idempotentInTransaction,
  type JobHandler,
  MemoryMarks,
  NonRetryableError,
  type PoppedMessage,
  SqliteMarks,
} from '../../../src/index.ts';
import { type Cluster, simulate } from '../jobs/cluster.ts';

type Wrap = (work: (job: PoppedMessage) => undefined, cluster: Cluster) => JobHandler;

const key = () => 'order-1';
const INVOICE = { invoice: 7 };

const WRAPPERS = {
  idempotent: (work, { options: { io } }) => idempotent({ store: new MemoryMarks({ clock: io.clock }), key, io }, work),
  idempotentInTransaction: (work) =>
    idempotentInTransaction({ store: new SqliteMarks(new DatabaseSync(':memory:')), key }, work),
  idempotentInOwnTransaction(work) {
    const database = new DatabaseSync(':memory:');
    return idempotentInOwnTransaction<PoppedMessage>({ store: new SqliteMarks(database), key }, (job, mark) => {
      database.exec('BEGIN');
      database.exec(mark());
      const value = work(job);
      database.exec(job.ownFailure === null ? 'COMMIT' : 'ROLLBACK');
      return value;
    });
  },
} satisfies Record<string, Wrap>;

/** Runs one job, and then its duplicate. */
const twice = (wrap: Wrap, work: (job: PoppedMessage) => unknown, keepResults: (true | 'state')[] = [true, true]) =>
  simulate(1, ['a'], async (cluster) => {
    let runs = 0;
    const jobs = cluster.client().jobs('T');
    const handler = wrap((job) => (++runs && work(job)) as undefined, cluster);
    await jobs.create();
    await jobs.work(handler, { onError() {} });

    const outcomes = [];
    for (const keepResult of keepResults) outcomes.push(await jobs.outcome(await jobs.add({}, { keepResult })));
    return { runs, outcomes };
  });

const finishedWith = (result: unknown) => ({ state: 'finished', result });
const WITHOUT_RESULT = { state: 'deadLetter', reason: expect.stringContaining('has no result') };

describe('idempotent() gives a duplicate the result of the first job', () => {
  test.each<[string, (job: PoppedMessage) => unknown, unknown]>([
    ['a returned value', async () => INVOICE, INVOICE],
    ['the argument of ack()', (job) => job.ack(INVOICE).then(() => 'other'), INVOICE],
    ['null', () => null, null],
  ])('%s', async (_, work, result) => {
    const outcomes = [finishedWith(result), finishedWith(result)];
    expect(await twice(WRAPPERS.idempotent, work)).toMatchObject({ runs: 1, outcomes });
  });

  test('nothing', async () => {
    const { outcomes } = await twice(WRAPPERS.idempotent, () => {});
    expect(outcomes.map(({ state, result }) => [state, result])).toEqual(Array(2).fill(['finished', undefined]));
  });

  test('or makes it a dead letter if the first job has kept none', async () => {
    const { runs, outcomes } = await twice(WRAPPERS.idempotent, () => INVOICE, ['state', true]);
    expect([runs, outcomes[1]]).toMatchObject([1, WITHOUT_RESULT]);
  });

  test('and does not repeat work whose value cannot be stored', async () => {
    const outcomes = [{ state: 'deadLetter', reason: expect.stringContaining('cannot be stored') }, WITHOUT_RESULT];
    expect(await twice(WRAPPERS.idempotent, () => 1n)).toMatchObject({ runs: 1, outcomes });
  });
});

const WITHOUT_RESULTS = {
  idempotentInTransaction: WRAPPERS.idempotentInTransaction,
  idempotentInOwnTransaction: WRAPPERS.idempotentInOwnTransaction,
  'idempotent() with a store that lacks resultOf()'(work, { options: { io } }) {
    const store = Object.assign(new MemoryMarks({ clock: io.clock }), { resultOf: undefined });
    return idempotent({ store, key, io }, work);
  },
} satisfies Record<string, Wrap>;

describe.each(Object.entries<Wrap>(WITHOUT_RESULTS))('%s', (_, wrap) => {
  test('finishes the duplicate of a handler that returns nothing', async () => {
    const outcomes = [{ state: 'finished' }, { state: 'finished' }];
    expect(await twice(wrap, () => {})).toMatchObject({ runs: 1, outcomes });
  });

  test('refuses a value at the first job, because a duplicate would lack it', async () => {
    const refused = { state: 'deadLetter', reason: expect.stringContaining('marks cannot keep') };
    expect(await twice(wrap, () => INVOICE, [true])).toMatchObject({ runs: 1, outcomes: [refused] });
    expect(await twice(wrap, () => INVOICE, ['state'])).toMatchObject({ outcomes: [{ state: 'finished' }] });
  });
});

describe.each(Object.entries<Wrap>(WRAPPERS))('%s()', (_, wrap) => {
  test('lets the handler around it give each job its result', async () => {
    const around: Wrap = (work, cluster) => {
      const once = wrap(work, cluster);
      return (job, context) => Promise.resolve(once(job, context)).then(() => INVOICE);
    };
    const outcomes = [{ state: 'finished' }, finishedWith(INVOICE)];
    expect(await twice(around, () => 'a row', ['state', true])).toMatchObject({ runs: 1, outcomes });
    expect(await twice(around, () => 'a row', [true, true])).toMatchObject({ runs: 1, outcomes });
  });

  test('sets no mark after fail()', async () => {
    const work = (job: PoppedMessage) => (job.attempts === 0 ? job.fail(new Error('busy')) : undefined);
    expect(await twice(wrap, work, [true])).toMatchObject({ runs: 2, outcomes: [{ state: 'finished' }] });
  });

  test('obeys a NonRetryableError in a list', async () => {
    const work = () => [{ status: 'rejected', reason: new NonRetryableError('declined') }];
    const outcomes = [{ state: 'deadLetter', reason: expect.stringContaining('declined') }];
    expect(await twice(wrap, work, [true])).toMatchObject({ runs: 1, outcomes });
  });
});

/** Loads the package again with all its files, as a hot reload does. */
async function secondCopy(): Promise<{ idempotent: typeof idempotent }> {
  const hooks = registerHooks({
    resolve(specifier, context, next) {
      const isOwn = specifier.endsWith('.ts') && context.parentURL?.endsWith('?second');
      return next(isOwn ? `${specifier}?second` : specifier, context);
    },
  });
  const url = new URL('../../../src/client/idempotent/idempotent.ts?second', import.meta.url);
  return import(url.href).finally(() => hooks.deregister());
}

test('idempotent() of a second copy of the package sets no mark after giveBack(), and keeps results', async () => {
  const second = await secondCopy();
  const wrap: Wrap = (work, { options: { io } }) =>
    second.idempotent({ store: new MemoryMarks({ clock: io.clock }), key, io }, work);
  let calls = 0;
  const work = (job: PoppedMessage) => (calls++ === 0 ? job.giveBack(100) : INVOICE);

  const outcomes = [finishedWith(INVOICE), finishedWith(INVOICE)];
  expect(await twice(wrap, work)).toMatchObject({ runs: 2, outcomes });
});

test('idempotent() sets no mark after a rejection in a list', async () => {
  const work = (job: PoppedMessage) => [job.attempts === 0 ? Promise.reject(new Error('busy')) : Promise.resolve(7)];
  expect(await twice(WRAPPERS.idempotent, work, [true])).toMatchObject({ runs: 2, outcomes: [finishedWith([7])] });
});

test('each wrapper refuses a generator', () => {
  const generator = function* () {} as never;
  const store = new SqliteMarks(new DatabaseSync(':memory:'));
  expect(() => idempotent({ store: new MemoryMarks() }, generator)).toThrow('is a generator');
  expect(() => idempotentInTransaction({ store }, generator)).toThrow('is a generator');
  expect(() => idempotentInOwnTransaction({ store }, generator)).toThrow('is a generator');
});
