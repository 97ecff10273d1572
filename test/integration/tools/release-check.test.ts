import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { expect, test } from 'vitest';
import { ROOT } from '../../tools/seeds/scenarios.ts';
import { tempDisk } from '../../tools/support/temp-disk.ts';

/** Notes its arguments, and fails if they have $FAIL. */
const NPM = '#!/bin/sh\necho "$*" >>"$CALLS"\ncase "$*" in *"$FAIL"*) exit 1 ;; esac\n';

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
  const check = (failing = 'nothing') => {
    writeFileSync(calls, '');
    const env = { ...process.env, PATH: directory + delimiter + process.env['PATH'], CALLS: calls, FAIL: failing };
    const { status, stdout } = spawnSync('bash', ['.ci/release', 'static', 'simulator'], { cwd: work, env, encoding: 'utf8' });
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
