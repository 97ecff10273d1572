import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { Report, Row } from '../../../../src/cli/bench/report.ts';
import { reportText, warningsOf } from '../../../../src/cli/bench/report-text.ts';
import { Exit } from '../../../../src/cli/context.ts';
import { cli, type Ran } from '../../../tools/support/cli/run.ts';

describe('a short report', () => {
  const parent = mkdtempSync(join(tmpdir(), 'ledgermq-report-'));
  let ran: Ran;
  let report: Report;
  beforeAll(async () => {
    ran = await cli(['bench', '--json', '--seconds', '0.3', '--dir', parent]);
    report = JSON.parse(ran.stdout) as Report;
  }, 120_000);
  afterAll(() => rmSync(parent, { recursive: true, force: true }));

  test('is what bench prints without a subcommand, and leaves nothing behind', () => {
    expect(report.rows.map(({ mode }) => mode)).toEqual([
      'sync-1',
      'sync-16',
      'sync-64',
      'async-1024',
      'batch-64',
      'consume',
      'e2e-1024',
    ]);
    expect(report.low_rate).toMatchObject({ mode: 'e2e-rate-200', errors: 0 });
    expect(report.curve).toHaveLength(5);
    // On a busy machine, a row this short may see no acknowledgement.
    expect(ran.exit).toBe(report.rows.every((row) => row.msgs_per_s > 0) ? Exit.done : Exit.failed);
    expect(report.rows.some((row) => row.msgs_per_s > 0)).toBe(true);
    expect(report.rows.map(({ errors }) => errors)).toEqual([0, 0, 0, 0, 0, 0, 0]);
    expect(readdirSync(parent)).toEqual([]);
  });

  test('has the limits of the machine, and what each row used', () => {
    const {
      large_writes: large,
      small_writes: small,
      loopback_mb_per_s: loopback,
      core_mb_per_s: core,
    } = report.limits;
    for (const rate of [
      large.holes_mb_per_s,
      large.written_mb_per_s,
      small.holes_mb_per_s,
      small.written_mb_per_s,
      loopback,
      core,
    ])
      expect(rate).toBeGreaterThan(0);
    if (process.platform === 'linux')
      for (const { usage } of [...report.rows, ...report.curve]) expect(usage.busiest_loop).not.toBeNull();
  });

  test('names each row with its evidence in the text', () => {
    const text = reportText(report);
    for (const { name, evidence } of report.rows) expect(text).toContain(`${name}: ${evidence}.`);
    expect(text).toMatch(new RegExp(`end to end at 200/s .* ${report.low_rate.p99_ms.toFixed(2)}\n`));
    expect(text).not.toMatch(/NaN|undefined|null|Infinity/);
  });

  test('warns of what falsifies the figures, and of nothing else', () => {
    const usage = {
      cpu: 0.9,
      cpu_others: 0.05,
      cpu_stolen: 0.005,
      io_wait: 0,
      busiest_loop: { of: 'load', cpu: 0.5 },
      written_bytes: 1,
    } as const;
    const row: Row = {
      ...(report.rows[0] as Row),
      msgs_per_s: 100,
      limit_msgs_per_s: { disk: 100, network: 900, processor: 900 },
      usage,
    };
    const machine = { ...report.machine, cores: 2, host_cores: 2, file_system: 'ext4' };
    const sound: Report = { ...report, machine, rows: [row], low_rate: row, curve: [] };
    const blind = {
      ...usage,
      cpu_others: null,
      cpu_stolen: null,
      io_wait: null,
      busiest_loop: null,
      written_bytes: null,
    };
    const cases: [Partial<Report>, string][] = [
      [{ machine: { ...machine, file_system: 'tmpfs' } }, 'is in memory'],
      [{ machine: { ...machine, host_cores: 8 } }, '2 of 8 cores'],
      [{ settings: { flush: 'async', replication: 'quorum' } }, 'do not wait for the disk'],
      [{ rows: [{ ...row, errors: 3 }] }, '3 messages failed'],
      [{ low_rate: { ...row, errors: 2 } }, '2 messages failed'],
      [{ rows: [{ ...row, msgs_per_s: 200 }] }, 'the speed of the disk changes'],
      [{ rows: [{ ...row, usage: { ...usage, cpu_others: 0.5 } }] }, '50% of the cores'],
      [{ curve: [{ ...row, usage: { ...usage, cpu_stolen: 0.04 } }] }, 'withheld the cores for up to 4%'],
      [{ rows: [{ ...row, usage: blind }] }, '/proc'],
    ];
    expect(warningsOf(sound)).toEqual([]);
    for (const [change, words] of cases)
      expect(warningsOf({ ...sound, ...change })).toEqual([expect.stringContaining(words)]);
    expect(reportText({ ...sound, rows: [{ ...row, usage: blind, written_per_byte: null }] })).toMatch(
      / 90% +- +- +-\n/,
    );
  });
});

test.each([[['bench', 'prodce']], [['bench', '--seconds', '0']], [['bench', '--endpoint', 'ws://127.0.0.1:1']]])(
  'wrong usage starts no report: %j',
  async (args) => {
    expect(await cli(args)).toMatchObject({ exit: Exit.usage, stdout: '' });
  },
);
