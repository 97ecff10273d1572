import { execute } from './execute.ts';
import { testsOf } from './files.ts';
import type { Outcome } from './outcome.ts';
import type { PassedChecks } from './passed-checks.ts';
import type { Check } from './suite.ts';
import { SUITES, type SuiteName } from './suites.ts';

export interface Result extends Outcome {
  readonly name: string;
  readonly seconds: number;
}

function installationsOf(name: SuiteName): Check[] {
  const { packages, install } = SUITES[name];
  const installations: Check[] = [];
  if (packages !== undefined)
    installations.push({ name: `packages of ${name}`, command: ['.ci/install-packages', ...packages] });
  if (install !== undefined) installations.push({ name: `programs of ${name}`, command: install });
  return installations;
}

function checksOf(name: SuiteName): readonly Check[] {
  // Without a path, vitest's configuration chooses these tests.
  if (name === 'everyday') return [{ name: 'npm test', command: ['npm', 'test'], titles: '' }];

  const { tests, testCommand = ['npm', 'test', '--'], checks = [] } = SUITES[name];
  return tests === undefined ? checks : [{ name, command: [...testCommand, ...testsOf(name)], titles: '' }, ...checks];
}

/**
 * Runs the everyday tests alone, as users do. Then runs the other suites in order, and those for the background beside
 * them. A failure does not end the run, but the signal does.
 */
export async function runSuites(
  names: readonly SuiteName[],
  signal: AbortSignal,
  passedChecks?: PassedChecks,
): Promise<Result[]> {
  const results: Result[] = [];

  async function runCheck(check: Check, isBackground = false): Promise<Result> {
    console.log(`== ${check.name}${isBackground ? ', in the background' : ''}`);
    const beganS = process.uptime();
    const outcome = await execute(check, isBackground, signal);
    return { ...outcome, name: check.name, seconds: process.uptime() - beganS };
  }

  async function runSuite(name: SuiteName): Promise<void> {
    const open: Check[] = [];
    for (const check of checksOf(name)) {
      const passed = passedChecks?.countOf(check.name) ?? 0;
      if (passed > 0)
        results.push({ name: `${check.name}, in an earlier run`, passed, failed: 0, reasons: [], seconds: 0 });
      else open.push(check);
    }
    if (open.length === 0) return;

    for (const installation of installationsOf(name)) {
      const result = await runCheck(installation);
      if (result.failed > 0) return void results.push(result);
    }

    for (const check of open) {
      const result = await runCheck(check, SUITES[name].isBackground);
      // A program may exit with 0 when it is stopped.
      if (signal.aborted) return;
      results.push(result);
      if (result.failed === 0) passedChecks?.add(check.name, result.passed);
    }
  }

  if (names.includes('everyday')) await runSuite('everyday');

  const others = names.filter((name) => name !== 'everyday');
  const lanes = Map.groupBy(others, (name) => SUITES[name].isBackground);
  await Promise.all(
    [...lanes.values()].map(async (lane) => {
      for (const name of lane) if (!signal.aborted) await runSuite(name);
    }),
  );

  if (signal.aborted) results.push({ name: 'the run', passed: 0, failed: 1, reasons: ['was interrupted'], seconds: 0 });
  return results;
}
