import { expect, test } from 'vitest';
import { jobsTable } from '../../../bench/jobs-table.ts';
import { highestRate } from '../../../bench/rivals/jobs/highest-rate.ts';

test.each([130, 1900, 4000, 31_000, 250_000])(
  'the search ends less than a tenth below a limit of %i',
  async (limit) => {
    const found = await highestRate(async (rate) => rate <= limit);
    expect(found).toBeLessThanOrEqual(limit);
    expect(found * 1.1).toBeGreaterThan(limit);
  },
);

test('the search survives one stall, and ends if no rate holds', async () => {
  let tries = 0;
  expect(await highestRate(async (rate) => ++tries !== 2 && rate <= 32_000)).toBe(32_000);
  expect(await highestRate(async () => false)).toBe(0);
});

test('the table has the median and the range of each figure, and marks rates that did not hold and rows that failed', () => {
  const worked = { rate: 9876, p50Ms: 2, p99Ms: 7, cpuMs: 0.15, mainThreadMs: 0.04 };
  const round = (factor: number) => ({
    highestRate: 1834 * factor,
    at200: { ...worked, p50Ms: 4.94 * factor, p99Ms: 12.3, cpuMs: 5.31, holds: true },
    at2000: { ...worked, p50Ms: 512, p99Ms: 1240, cpuMs: 0.864, holds: factor < 1 },
    smallClients: worked,
    backlogRate: 22_222,
    backlogReadBytes: 4_096,
  });
  const table = jobsTable([{ title: 'A', near: [2, 0.5, 1].map(round), distant: [] }]);
  expect(table.split('\n').map((line) => line.split('|')[2]?.trim())).toEqual([
    'A',
    '---',
    '1,800 (920–3,700)',
    '4.9 (2.5–9.9); 12',
    '5.3',
    '510; 1,200; not held in 2 of 3',
    '0.86',
    '9,900',
    '0.15',
    '22,000',
    '–',
  ]);
});

test('the floor has a dash in the rows that it lacks', () => {
  const paced = { rate: 200, p50Ms: 1, p99Ms: 2, cpuMs: 0.5, mainThreadMs: 0.1, holds: true };
  const table = jobsTable([{ title: 'A', near: [{ at200: paced, at2000: paced, smallClients: paced }], distant: [] }]);
  const cells = table.split('\n').map((line) => line.split('|')[2]?.trim());
  expect(cells.slice(2)).toEqual(['–', '1; 2', '0.5', '1; 2', '0.5', '200', '0.5', '–', '–']);
});
