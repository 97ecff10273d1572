import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { checkAgain } from './judge.ts';

test('a repeated check replaces the earlier result, and keeps the facts of the run', () => {
  const out = mkdtempSync(join(tmpdir(), 'ledgermq-judge-'));
  onTestFinished(() => rmSync(out, { recursive: true }));
  const context = { seed: 1, minutes: 1, faults: {}, benchMsgsPerS: 1, verify: [] };
  const facts = {
    context,
    outcome: { problems: [], doubts: [] },
    recoveryMs: [7],
    crashes: { all: 2, withReusedSegment: 1, withCompressedSegment: 2 },
  };
  const earlier = {
    verdict: 'invalid',
    reasons: ['false alarm'],
    checkers: [{ name: 'lost', anomalies: [{ text: 'false alarm' }] }],
  };
  writeFileSync(join(out, 'history.jsonl'), '');
  writeFileSync(join(out, 'result.json'), JSON.stringify({ ...earlier, ...facts }));
  expect(checkAgain(out).verdict).toBe('unknown');
  const written = readFileSync(join(out, 'result.json'), 'utf8');
  expect(written).not.toContain('false alarm');
  expect(JSON.parse(written)).toMatchObject({ verdict: 'unknown', ...facts });
});
