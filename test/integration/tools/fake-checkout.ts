import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { ROOT } from '../../tools/suites/files.ts';
import { tempDisk } from '../../tools/support/temp-disk.ts';

/**
 * Notes its arguments, and reports $REPORT as vitest does. It fails if they have $FAIL, and interrupts its caller if
 * they have $STOP. Both can match the whole arguments, as in `[test]`.
 */
const PROGRAM = `#!/bin/sh
echo "$*" >>"$CALLS"
[ -z "$VITEST_JSON" ] || printf %s "$REPORT" >"$VITEST_JSON"
case "[$*]" in *"$FAIL"*) exit 1 ;; *"$STOP"*) kill $PPID && exec sleep 100 ;; esac
`;

/** Each run begins with this call, because the checkout never gets a node_modules. */
export const INSTALL = 'ci --include=dev --ignore-scripts';

/** @param tests the status of each title */
export function reportOf(tests: Record<string, string>): string {
  const assertionResults = Object.entries(tests).map(([fullName, status]) => ({ fullName, status }));
  const count = (wanted: string): number => assertionResults.filter(({ status }) => status === wanted).length;
  const totals = { numPassedTests: count('passed'), numFailedTests: count('failed') };
  return JSON.stringify({ ...totals, testResults: [{ name: 'file', status: 'passed', assertionResults }] });
}

/** A repository with the real `.ci/run`, whose npm and installations do nothing. */
export class FakeCheckout {
  readonly #outside = tempDisk().directory;
  readonly #root = join(this.#outside, 'checkout');

  constructor() {
    for (const path of ['.ci/run', 'install.ts', 'package.json', 'test/tools/suites'])
      cpSync(join(ROOT, path), join(this.#root, path), { recursive: true });
    for (const path of ['../npm', '.ci/install-packages', 'test/external/k8s/with-helm.sh']) this.write(path, PROGRAM);
    this.git('init', '-q');
    this.commit();
  }

  write(path: string, text = path): void {
    const file = join(this.#root, path);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, text, { mode: 0o755 });
  }

  git(...args: string[]): void {
    execFileSync('git', ['-c', 'user.name=t', '-c', 'user.email=t@example.com', ...args], { cwd: this.#root });
  }

  commit(): void {
    this.git('add', '.');
    this.git('commit', '-q', '--allow-empty', '--no-gpg-sign', '-m', 'next');
  }

  run(
    args: readonly string[],
    { failAt = 'nowhere', stopAt = 'nowhere', report = reportOf({ 'seed 1': 'passed' }) } = {},
  ) {
    const callsFile = join(this.#outside, 'calls');
    writeFileSync(callsFile, '');
    const PATH = [this.#outside, dirname(process.execPath), process.env['PATH']].join(delimiter);
    const env = { PATH, CALLS: callsFile, FAIL: failAt, STOP: stopAt, REPORT: report };
    const { status, stdout, stderr } = spawnSync('bash', ['.ci/run', ...args], {
      cwd: this.#root,
      env,
      encoding: 'utf8',
    });

    const calls = readFileSync(callsFile, 'utf8').split('\n');
    const ran = calls.filter((call) => call !== '' && call !== INSTALL);
    return { status, stdout, stderr, total: stdout.trim().split('\n').at(-1), calls, ran };
  }
}
