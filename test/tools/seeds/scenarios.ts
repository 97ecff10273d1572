import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { globSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import type { JsonTestResults } from 'vitest/node';
import { readReport } from '../suites/outcome.ts';

export const ROOT = resolve(import.meta.dirname, '../../..');
/** Its seeds are those of `npm run sim`. */
export const SIMULATOR = 'test/integration/sim/replay.test.ts';

/** A test file whose runs depend on a seed. */
export interface Scenario {
  readonly path: string;
  /** 'seeds': it has a test for each seed of seedsOr(). 'properties': fast-check draws all its cases from one seed. */
  readonly kind: 'seeds' | 'properties';
}

export interface Failure {
  readonly seed: number;
  readonly title: string;
  readonly message: string;
}

export function findScenarios(): Scenario[] {
  const paths = globSync('test/{unit,integration,sim,jepsen-lite}/**/*.test.ts', { cwd: ROOT }).sort();
  return paths.flatMap((path): Scenario[] => {
    const text = readFileSync(join(ROOT, path), 'utf8');
    if (/\bseedsOr\(/.test(text)) return [{ path, kind: 'seeds' }];
    return /\bfc\.assert\(/.test(text) ? [{ path, kind: 'properties' }] : [];
  });
}

export function replayCommand({ path, kind }: Scenario, seed: number): string {
  if (path === SIMULATOR) return `npm run sim -- --seed ${seed} --trace`;
  return kind === 'seeds'
    ? `TEST_SEEDS=${seed} npm test -- ${path} -t 'seed ${seed}'`
    : `FC_SEED=${seed} npm test -- ${path}`;
}

/**
 * Runs the seeds in one process. Rejects if it fails without naming a seed.
 * @param seeds only one, for properties
 */
export async function runScenario(
  { path, kind }: Scenario,
  seeds: readonly number[],
  signal: AbortSignal,
): Promise<Failure[]> {
  const directory = mkdtempSync(join(tmpdir(), 'ledgermq-seeds-'));
  const reportFile = join(directory, 'report.json');
  const env = { ...process.env, VITEST_JSON: reportFile, [kind === 'seeds' ? 'TEST_SEEDS' : 'FC_SEED']: seeds.join() };
  const args = ['node_modules/vitest/vitest.mjs', 'run', path, ...(kind === 'seeds' ? ['-t', 'seed \\d+'] : [])];
  try {
    const child = spawn(process.execPath, args, { cwd: ROOT, env, signal, stdio: ['ignore', 'ignore', 'pipe'] });
    const errors = child.stderr.toArray();
    const [code] = await once(child, 'close');
    const report = readReport(reportFile);
    const failures = report === null ? [] : failuresIn(report, kind === 'seeds' ? null : (seeds[0] as number));
    if (failures.length > 0 || (code === 0 && (report?.numPassedTests ?? 0) >= seeds.length)) return failures;
    throw new Error(
      `${path} gave no result for its seeds ${seeds.join()} (exit code ${code})\n${Buffer.concat(await errors).toString()}`,
    );
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** @param seed null: each title has its own */
function failuresIn({ testResults }: JsonTestResults, seed: number | null): Failure[] {
  const failed = testResults
    .flatMap(({ assertionResults }) => assertionResults)
    .filter(({ status }) => status === 'failed');
  return failed.map(({ fullName, failureMessages }) => ({
    seed: seed ?? Number(/seed (\d+)/.exec(fullName)?.[1]),
    title: fullName,
    message: (failureMessages ?? []).join('\n'),
  }));
}
