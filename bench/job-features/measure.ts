/** Runs the rows of one part in rounds, on servers of their own, and prints the table. */
import { markdownTable, rangeOf, rangeText } from '../ranges.ts';
import { Bull } from './bullmq.ts';
import { Ours } from './ours.ts';
import type { Row, Sized } from './row.ts';

/** A load that waits for a lost job must not stop the other rows. */
const LOAD_TIMEOUT_MS = 120_000;
/** BullMQ's path is mostly Lua, and its loads are the longer ones. */
const BULLMQ_WARM_UP_SHARE = 0.25;

interface Plan {
  readonly rounds: number;
  readonly isAlone: boolean;
  sizeOf(row: Sized): number;
}

/** Jobs a second in one round. */
interface Rates {
  readonly ours: number;
  readonly plain: number | undefined;
  readonly bullmq: number | undefined;
}

export interface Measured {
  readonly row: Row;
  readonly size: number;
  readonly rounds: Rates[];
  hasFailed: boolean;
}

export async function measurePart(rows: readonly Row[], { rounds, isAlone, sizeOf }: Plan): Promise<Measured[]> {
  await using ours = await Ours.start();
  await using bull = isAlone || rows.every(({ bullmq }) => bullmq === undefined) ? null : await Bull.start();
  const measured = rows.map((row): Measured => ({ row, size: sizeOf(row), rounds: [], hasFailed: false }));

  for (const warmUp of new Set(rows.flatMap((row) => row.warmUp ?? []))) {
    try {
      await inTime(warmUp.ours(ours, sizeOf(warmUp)));
      if (bull !== null && warmUp.bullmq !== undefined) await inTime(warmUp.bullmq(bull, sizeOf(warmUp)));
    } catch (error) {
      for (const each of measured) each.hasFailed ||= each.row.warmUp === warmUp;
      console.error(`the warm-up ${warmUp.name} has failed:`, error);
    }
  }

  // Round 0 is the warm-up of each row's own load.
  for (let round = 0; round <= rounds; round++) {
    const known = new Map<Row, Promise<number>>();
    const ourRate = (row: Row): Promise<number> =>
      known.getOrInsertComputed(row, () => inTime(row.ours(ours, sizeOf(row))));
    const theirRate = async ({ bullmq, bullmqShare = 1 }: Row, size: number): Promise<number | undefined> => {
      const share = bullmqShare * (round === 0 ? BULLMQ_WARM_UP_SHARE : 1);
      return bull === null || bullmq === undefined ? undefined : inTime(bullmq(bull, Math.ceil(size * share)));
    };

    for (const each of measured.filter(({ hasFailed }) => !hasFailed)) {
      const { row, size } = each;
      const startMs = performance.now();
      try {
        const plain = row.plain && (await ourRate(row.plain));
        if (round % 2 === 1) await ourRate(row);
        const bullmq = await theirRate(row, size);
        const rates = { ours: await ourRate(row), plain, bullmq };
        if (round > 0) each.rounds.push(rates);

        const seconds = ((performance.now() - startMs) / 1000).toFixed(1);
        console.error(
          `${row.name}, ${round === 0 ? 'warm-up' : `round ${round}`}: ${Math.round(rates.ours)}/s (${seconds} s)`,
        );
      } catch (error) {
        each.hasFailed = true;
        console.error(`${row.name} has failed:`, error);
      }
    }
  }
  return measured;
}

async function inTime(load: Promise<number>): Promise<number> {
  const { promise: late, reject } = Promise.withResolvers<never>();
  using _ = setTimeout(() => reject(new Error(`the load has not ended after ${LOAD_TIMEOUT_MS} ms`)), LOAD_TIMEOUT_MS);
  return await Promise.race([load, late]);
}

export function rowsTable(measured: readonly Measured[]): string {
  const rows = measured.map(({ row, size, rounds, hasFailed }) => {
    const cell = (figureOf: (rates: Rates) => number | undefined): string => {
      if (hasFailed) return 'failed';
      const figures = rounds.flatMap((rates) => figureOf(rates) ?? []);
      return figures.length === 0 ? '' : rangeText(rangeOf(figures));
    };
    return [
      row.name,
      row.title,
      size.toLocaleString('en'),
      cell(({ ours }) => ours),
      cell(({ plain }) => plain),
      cell(({ ours, plain }) => plain && ours / plain),
      cell(({ bullmq }) => bullmq),
      cell(({ ours, bullmq }) => bullmq && ours / bullmq),
    ];
  });
  return markdownTable(['row', 'load', 'size', 'a second', 'plain', '÷ plain', 'BullMQ', '÷ BullMQ'], rows);
}
