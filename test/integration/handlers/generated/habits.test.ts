/**
 * Composes handlers from habits, and runs each on every kind of consumer that it suits. By the handler's own journal:
 *
 *  1. Every attempt sees what was sent.
 *  2. A message is finished only if its work has succeeded. Otherwise it is a dead letter, or a broadcasting consumer
 *     has reported it.
 *  3. A caller gets the result of its own job, or the job is a dead letter that says why it has none.
 *  4. A message that has succeeded by its own methods is not repeated for a neighbour.
 *  5. Once the work succeeds, the consumer reaches the end.
 */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { simulate } from '../../jobs/cluster.ts';
import { BATCH_SIZE, KINDS, type Kind } from '../kinds.ts';
import {
  CHANGES,
  endingOf,
  FILTERS,
  type Habits,
  LEAVES_BEHIND,
  READS,
  RETURNS,
  SETTLES,
  SORTS,
  TAKES,
  THROWS,
} from './habits.ts';
import type { Fault } from './journal.ts';
import { type Case, MAX_ATTEMPTS, RETRY_MS, Trial } from './trial.ts';

const CASES = Number(process.env['LEDGERMQ_HANDLERS'] ?? 60);

const anyOf = <T extends object>(table: T) => fc.constantFrom(...(Object.keys(table) as (keyof T)[]));

/**
 * The first habit of a table is the plain one. Half of the handlers have it, so that one odd habit does not hide the
 * others.
 */
const plainOrAnyOf = <T extends object>(table: T) =>
  fc.oneof({ withCrossShrink: true }, fc.constant(Object.keys(table)[0] as keyof T), anyOf(table));

const ofAnyHandler = {
  changes: plainOrAnyOf(CHANGES),
  throws: plainOrAnyOf(THROWS),
  settles: plainOrAnyOf(SETTLES),
  leavesBehind: plainOrAnyOf(LEAVES_BEHIND),
  returns: anyOf(RETURNS),
};

const ofSingleHandler: fc.Arbitrary<Habits> = fc.record({
  ...ofAnyHandler,
  sorts: fc.constant('never'),
  filters: fc.constant('never'),
  takes: fc.constant('by reading'),
  reads: anyOf(READS),
});

const ofBatchHandler: fc.Arbitrary<Habits> = fc.record({
  ...ofAnyHandler,
  sorts: anyOf(SORTS),
  filters: plainOrAnyOf(FILTERS),
  takes: plainOrAnyOf(TAKES),
  reads: fc.constant('one by one'),
});

const fault: fc.Arbitrary<Fault> = fc.oneof(
  { withCrossShrink: true },
  { weight: 1, arbitrary: fc.constant({ of: 'nothing' } as const) },
  {
    weight: 3,
    arbitrary: fc.record({
      of: fc.constant('one message'),
      index: fc.nat(2 * BATCH_SIZE),
      times: fc.constantFrom(1, 4, 2 * MAX_ATTEMPTS),
    }),
  },
  // A batch has shrunk to one message at its fifth attempt.
  {
    weight: 3,
    arbitrary: fc.record({
      of: fc.constant('all messages'),
      forMs: fc.constantFrom(RETRY_MS, 8 * RETRY_MS, 20 * RETRY_MS),
    }),
  },
);

const circumstances = {
  fault,
  messages: fc.integer({ min: 1, max: 2 * BATCH_SIZE }),
  isTyped: fc.boolean(),
  isCompressed: fc.boolean(),
  keepResult: fc.constantFrom<Case['keepResult']>(true, true, 'state'),
  wrapper: fc.constantFrom('none', 'tracing', 'idempotent'),
  deployedAtMs: fc.option(fc.integer({ min: RETRY_MS, max: 8 * RETRY_MS }), { freq: 2 }),
};

/** Batches have more habits, and fewer kinds of consumer. */
const cases: fc.Arbitrary<Case> = fc.oneof(
  { weight: 1, arbitrary: fc.record({ hasBatches: fc.constant(false), habits: ofSingleHandler, ...circumstances }) },
  { weight: 2, arbitrary: fc.record({ hasBatches: fc.constant(true), habits: ofBatchHandler, ...circumstances }) },
);

function suits({ hasBatches, habits }: Case, { traits }: Kind): boolean {
  const { needs } = endingOf(habits);
  if (hasBatches !== traits.includes('batch')) return false;
  if (traits.includes('http')) return needs === undefined;
  if (traits.includes('loop')) return needs === undefined || needs === 'methods';
  return needs !== 'job' || traits.includes('worker');
}

async function brokenPromisesOf(generated: Case): Promise<string[]> {
  const kinds = KINDS.filter((kind) => suits(generated, kind));
  const broken = await simulate(1, ['a'], (cluster) =>
    Promise.all(kinds.map((kind) => new Trial(generated, kind, cluster).run())),
  );
  return broken.flat();
}

test(
  'no habit of a handler changes a retry, loses a message, mixes results up or stops its consumer',
  { timeout: 300_000 + CASES * 2_000 },
  () =>
    fc.assert(
      fc.property(cases, async (generated) => {
        expect(await brokenPromisesOf(generated)).toEqual([]);
      }),
      // The bias towards small values would leave the first cases without batches that can shrink.
      { numRuns: CASES, plugins: [fc.unbiased()] },
    ),
);
