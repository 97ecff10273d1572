import { expect, test } from 'vitest';
import type { Cluster } from '../../../src/dashboard/cluster.ts';
import { recentPlot } from '../../../src/dashboard/readings/recent-plot.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import type { HistoryResponse } from '../../../src/protocol/operations/history.ts';
import { fakePort } from '../../tools/support/fake-port.ts';
import { ManualClock } from '../../tools/support/manual-clock.ts';

/** An answer whose last values are these. */
const noted = (step: number, ...values: number[]): HistoryResponse => ({
  step,
  values: [...Array(240 - values.length).fill(-1), ...values],
});

function plot(answers: Readonly<Record<string, HistoryResponse | null>>, now: number | null = null) {
  const cluster = {
    clock: new ManualClock(),
    port: fakePort(Object.keys(answers), async (brokerName: string) => {
      const body = answers[brokerName];
      if (body === null) throw new LedgerError('UNKNOWN_OPERATION');
      return { body };
    }),
  } as unknown as Cluster;
  return recentPlot(cluster, { group: 'billing' }, 'lag', now);
}

test('adds up the broker groups step by step, although one has begun the next step', async () => {
  const found = await plot({ a: noted(101, 1, 2, 3, 4), b: noted(100, 10, 20, 30), c: { step: 101, values: [] } });
  expect(found).toEqual({
    timesMs: [98, 99, 100].map((step) => (step + 0.5) * 15_000),
    series: [{ label: 'lag', values: [11, 22, 33] }],
  });
});

test('an unknown value of one broker group is a gap, and the present value comes last', async () => {
  const found = await plot({ a: noted(100, 1, 2, 3), b: noted(100, 10, -1, 30) }, 40);
  expect(found?.series[0]?.values).toEqual([11, null, 33, 40]);
});

test('without the part of a broker group, there is no plot', async () => {
  expect(await plot({ a: noted(100, 1, 2), b: null })).toBeNull();
  expect(await plot({ a: { step: 100, values: [] } })).toBeNull();
});
