import { describe, expect, test } from 'vitest';
import { type Ceilings, ceilingsOf, judge, writtenPerByte } from '../../../../src/cli/bench/judgement.ts';
import type { Limits } from '../../../../src/cli/bench/limits.ts';
import type { Usage } from '../../../../src/cli/bench/usage.ts';

const CEILINGS: Ceilings = { disk: 100_000, network: 500_000, processor: 1_000_000 };
const CALM: Usage = {
  cpu: 0.4,
  cpu_others: 0,
  cpu_stolen: 0,
  io_wait: 0.02,
  busiest_loop: { of: 'replica', cpu: 0.3 },
  written_bytes: 1500,
};
const WITHOUT_PROC: Usage = {
  cpu: 0.4,
  cpu_others: null,
  cpu_stolen: null,
  io_wait: null,
  busiest_loop: null,
  written_bytes: null,
};

describe('the limits of a row', () => {
  const limits: Limits = {
    large_writes: { write_bytes: 2 ** 20, holes_mb_per_s: 300, written_mb_per_s: 450 },
    small_writes: { write_bytes: 2 ** 16, holes_mb_per_s: 150, written_mb_per_s: 240 },
    loopback_mb_per_s: 1200,
    core_mb_per_s: 4000,
  };

  test('count each replica, hop and pass', () => {
    const work = { writes: 'large_writes', hops: 3, passes: 4 } as const;
    expect(ceilingsOf(work, limits, 2, 1000)).toEqual({ disk: 100_000, network: 400_000, processor: 2_000_000 });
    expect(ceilingsOf({ ...work, writes: 'small_writes' }, limits, 2, 1000).disk).toBe(50_000);
  });

  test('have no disk without writes, and no use for more cores than passes', () => {
    const ceilings = ceilingsOf({ writes: null, hops: 1, passes: 2 }, limits, 64, 1000);
    expect(ceilings).toEqual({ disk: null, network: 1_200_000, processor: 4_000_000 });
  });
});

describe('the bottleneck', () => {
  test.each<[string, number, Partial<Ceilings>, Partial<Usage>, string, string]>([
    ['near the limit of the disk', 80_000, {}, {}, 'disk', "80% of the disk's limit"],
    ['near the limit of loopback', 400_000, { disk: null }, {}, 'network', "80% of loopback's limit"],
    ['all cores busy', 30_000, {}, { cpu: 0.95 }, 'processor', 'the cores are 95% busy'],
    ['one replica busy', 30_000, {}, { busiest_loop: { of: 'replica', cpu: 0.9 } }, 'processor', 'a replica uses 90%'],
    [
      'the load busy',
      30_000,
      {},
      { busiest_loop: { of: 'load', cpu: 0.9 } },
      'processor',
      'the load generator uses 90%',
    ],
    ['waiting for the disk', 30_000, {}, { io_wait: 0.3 }, 'disk', 'wait for the disk 30%'],
    ['busy, with some waiting', 30_000, {}, { cpu: 0.86, io_wait: 0.14 }, 'processor', '86% busy'],
    [
      'two exhausted, the cores more',
      75_000,
      {},
      { cpu: 0.98 },
      'processor',
      "98% busy; the rate is 75% of the disk's",
    ],
    ['two exhausted, the disk more', 97_000, {}, { cpu: 0.88 }, 'disk', "97% of the disk's limit; the cores are 88%"],
    ['nothing exhausted', 30_000, {}, {}, 'unclear', 'wait for each other'],
    ['no messages', 0, {}, { cpu: 1 }, 'unclear', 'no message'],
    ['without /proc, near a limit', 80_000, {}, WITHOUT_PROC, 'disk', "80% of the disk's limit"],
    ['without /proc, far from the limits', 30_000, {}, WITHOUT_PROC, 'unclear', 'does not show waiting'],
  ])('%s', (_, rate, ceilings, usage, bottleneck, evidence) => {
    expect(judge(rate, { ...CEILINGS, ...ceilings }, { ...CALM, ...usage }, 2)).toEqual({
      bottleneck,
      evidence: expect.stringContaining(evidence),
    });
  });

  test('waiting for the disk is not diluted by many idle cores', () => {
    expect(judge(30_000, CEILINGS, CALM, 64).bottleneck).toBe('disk');
  });
});

test('bytes written for each acknowledged byte are unknown without a count of either', () => {
  expect(writtenPerByte(CALM, 1000)).toBe(1.5);
  expect(writtenPerByte(CALM, 0)).toBeNull();
  expect(writtenPerByte(WITHOUT_PROC, 1000)).toBeNull();
  expect(writtenPerByte({ ...CALM, written_bytes: 0 }, 1000)).toBeNull();
});
