import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { expect, test } from 'vitest';
import { ROOT } from '../../tools/seeds/scenarios.ts';
import { tempDisk } from '../../tools/support/temp-disk.ts';

/** Notes its arguments, and fails if they have $FAIL. As vitest, it reports $REPORT. */
const NPM = `#!/bin/sh
echo "$*" >>"$CALLS"
case "$*" in *"$FAIL"*) exit 1 ;; test*) echo "$REPORT" >"$VITEST_JSON" ;; esac
`;

/** @param tests the status of each title */
function reportOf(tests: Record<string, string>) {
  const assertionResults = Object.entries(tests).map(([fullName, status]) => ({ fullName, status }));
  const count = (wanted: string) => assertionResults.filter(({ status }) => status === wanted).length;
  const totals = { numPassedTests: count('passed'), numFailedTests: count('failed'), numPendingTests: count('skipped') };
  return JSON.stringify({ ...totals, testResults: [{ name: 'file', status: 'passed', assertionResults }] });
}

/** A repository with the real scripts, whose npm does nothing. */
function checkout() {
  const { directory } = tempDisk();
  const [work, calls] = [join(directory, 'work'), join(directory, 'calls')];
  mkdirSync(work);
  cpSync(join(ROOT, '.ci'), join(work, '.ci'), { recursive: true });
  writeFileSync(join(directory, 'npm'), NPM, { mode: 0o755 });
  const git = (...args: string[]): unknown =>
    execFileSync('git', ['-c', 'user.name=t', '-c', 'user.email=t@example.com', ...args], { cwd: work });
  const commit = (): unknown => git('commit', '-q', '--allow-empty', '--no-gpg-sign', '-m', 'next');
  git('init', '-q');
  git('add', '.');
  commit();
  const check = (failing = 'nothing', tiers = ['static', 'simulator'], report = '') => {
    writeFileSync(calls, '');
    const env = { ...process.env, PATH: directory + delimiter + process.env['PATH'], CALLS: calls, FAIL: failing, REPORT: report };
    const { status, stdout } = spawnSync('bash', ['.ci/release', ...tiers], { cwd: work, env, encoding: 'utf8' });
    const ran = readFileSync(calls, 'utf8').split('\n');
    return { status, total: stdout.trim().split('\n').at(-1), ran: ran.filter((call) => call !== '' && !call.includes('install-missing')) };
  };
  return { work, commit, check };
}

test('the release check continues at the block of seeds that has failed, and begins anew with other files', () => {
  const { work, commit, check } = checkout();
  const first = check('--start 2621');
  expect(first).toMatchObject({ status: 1, total: '6 passed, 1 failed' });
  expect(check()).toEqual({
    status: 0,
    total: '7 passed, 0 failed',
    ran: ['run -s sim -- --start 2621 --seeds 200', 'run -s sim -- --start 2821 --seeds 200'],
  });
  expect(check().ran).toEqual([]);
  commit();
  expect(check().ran).toHaveLength(first.ran.length + 1);
  writeFileSync(join(work, 'uncommitted'), '');
  expect(check().ran).toHaveLength(first.ran.length + 1);
});

test.each(['static simulator', 'simulator'])('a seed that fails again fails the tiers %s, and is replayed once in each run', (names) => {
  const { check } = checkout();
  const tiers = names.split(' ');
  const first = check('--replay', tiers);
  expect(first).toMatchObject({ status: 1, total: expect.stringContaining(', 1 failed') });
  expect(first.ran.filter((call) => call.includes('--replay'))).toHaveLength(1);
  expect(check('nothing', tiers)).toMatchObject({ status: 0, ran: ['run -s seeds -- --replay'] });
});

// The tier has one whole suite, in which every skipped test counts as failed, the demo, and twelve blocks of seeds.
test.each([
  ['leaves out tests without a seed', { 'seed 1': 'passed', other: 'skipped' }, '14 passed, 1 failed'],
  ['fails if a seed is skipped', { 'seed 1': 'passed', 'seed 2': 'skipped' }, '14 passed, 13 failed'],
  ['fails if no test has a seed', { other: 'skipped' }, '1 passed, 13 failed'],
])('a block of further seeds %s', (_, tests, total) => {
  expect(checkout().check('nothing', ['integration'], reportOf(tests)).total).toBe(total);
});
