import { describe, expect, test } from 'vitest';
import { latencyPicture } from '../../../bench/latency-curve.ts';
import { latenciesIn, mediansTable } from '../../../bench/medians.ts';
import { median } from '../../../bench/ranges.ts';

describe('medians of measurements', () => {
  test('odd and even counts', () => {
    expect(median([9, 1, 5])).toBe(5);
    expect(median([1, 3])).toBe(2);
  });

  test('per peer, mode and size, with the ratio where the mode is the same; other lines are passed over', () => {
    const line = (peer: string, rate: number): string =>
      JSON.stringify({ peer, mode: 'sync-16', msg_bytes: 1024, msgs_per_s: rate, p50_ms: 1, p99_ms: 2 });
    const table = mediansTable(
      [
        line('ledgermq', 100),
        line('ledgermq', 300),
        line('ledgermq', 200),
        line('other', 50),
        '{"peer":"other","rss":1}',
        'noise',
      ].join('\n'),
    );
    expect(table).toContain('| sync-16 | ledgermq | 1024 | 200 | 1 | 2 | 3 |  |');
    expect(table).toContain('| sync-16 | other | 1024 | 50 | 1 | 2 | 1 | 4.00 |');
  });

  test('at a fixed rate, the ratio is that of the latencies', () => {
    const line = (peer: string, p50: number): string =>
      JSON.stringify({ peer, mode: 'e2e-rate-200', msg_bytes: 1024, msgs_per_s: 200, p50_ms: p50, p99_ms: 9 });
    expect(mediansTable([line('ledgermq', 1), line('other', 4)].join('\n'))).toContain(
      '| other | 1024 | 200 | 4 | 9 | 1 | 0.25 (p50, lower is better) |',
    );
  });

  test('rows are sorted by the number in their mode', () => {
    const lines = ['sync-16', 'sync-4', 'sync-1'].map((mode) =>
      JSON.stringify({ peer: 'ledgermq', mode, msg_bytes: 1024, msgs_per_s: 1 }),
    );
    expect(mediansTable(lines.join('\n')).match(/sync-\d+/g)).toEqual(['sync-1', 'sync-4', 'sync-16']);
  });

  test('lines without latencies have none in the table; the range of the rates and all errors are shown', () => {
    const line = (rate: number, errors: number): string =>
      JSON.stringify({ peer: 'ledgermq', mode: 'pop', msg_bytes: 1024, msgs_per_s: rate, errors });
    expect(mediansTable([line(3000, 2), line(1000, 5)].join('\n'))).toContain(
      '| pop | ledgermq | 1024 | 2,000 | – | – | 2 |  | 1,000–3,000 | 7 |',
    );
  });
});

describe('several steady rates', () => {
  const line = (peer: string, rate: number, p50: number): string =>
    JSON.stringify({ peer, mode: `e2e-rate-${rate}`, msg_bytes: 1024, msgs_per_s: rate, p50_ms: p50, p99_ms: 2 * p50 });
  const lines = [
    ...[1, 10, 4].map((p50) => line('ledgermq-worker', 50, p50)),
    line('ledgermq-worker', 1000, 10),
    line('before-worker', 50, 8),
    line('a<b', 1000, 0),
    line('a<b', 50, 3),
  ].join('\n');

  test('make a table with ranges, in which a run without a message has no latency', () => {
    expect(mediansTable(lines)).toContain('| 50 | 4 (1–10); 8 (2–20) | 3; 6 | 8; 16 |\n| 1,000 | 10; 20 | – | – |');
    expect(mediansTable(lines)).toContain('| before-worker | 1024 | 50 | 8 | 16 | 1 | 0.50 (p50');
    expect(mediansTable(line('ledgermq', 50, 2))).not.toContain('messages a second');
  });

  test('end at the last rate that a peer could hold', () => {
    const behind = JSON.stringify({ ...JSON.parse(line('before-worker', 1000, 9000)), msgs_per_s: 400 });
    expect(latenciesIn(`${lines}\n${behind}`)).toEqual(latenciesIn(lines));
  });

  test('make a picture with logarithmic axes, and a bar for each range', () => {
    const picture = latencyPicture(latenciesIn(lines));
    // 1 ms is at 300, 10 ms at 170, and 100 ms at 40.
    expect(picture).toContain('points="90,222 390,170"');
    expect(picture).toContain('d="M86 300h8m-4 0V170');
    expect(picture).toContain('>a&#60;b<');
    expect(() => latencyPicture(latenciesIn(line('ledgermq', 50, 2)))).toThrow('at least two rates');
  });
});
