import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { defineConfig, type TestProjectConfiguration } from 'vitest/config';
import { COLLECTOR } from './test/sim/seed-process.ts';
import { IS_FULL, ONLY_IN_FULL_FORM, TIER_FOLDERS } from './test/tools/tiers.ts';

// The suites rely on the pinned runtime (fs, net and stream behaviour differ between majors).
if (!process.versions.node.startsWith('24.')) {
  throw new Error(`tests run on the pinned Node 24, not ${process.versions.node}: use npm test`);
}

// Each test file gets a process of its own, which would strip the types of the whole source again.
process.env['NODE_COMPILE_CACHE'] ??= join(tmpdir(), 'node-compile-cache');

const words = process.argv.slice(2).filter((word) => word !== 'run');
const namesTier = words.some((word) => word.startsWith('--project'));
const namesPath = words.some((word) => word.includes('test/'));
const withSystem = namesTier || process.env['LEDGERMQ_CI'] === '1';
const withIntegration = withSystem || namesPath;
if (!withIntegration) process.stdout.write('Tiers unit and smoke. For the others: npm test -- --project integration, or .ci/run\n');

const testsIn = (folders: readonly string[]): string[] => folders.map((folder) => `${folder}/**/*.test.ts`);
const exclude = ['**/node_modules/**', ...(IS_FULL || namesPath ? [] : ONLY_IN_FULL_FORM)];
const NAMED_FOLDERS: readonly string[] = Object.values(TIER_FOLDERS).flat();
const testsInside = (folders: readonly string[]): string[] =>
  testsIn(NAMED_FOLDERS.filter((inner) => folders.some((outer) => inner.startsWith(`${outer}/`))));
const tier = (
  name: keyof typeof TIER_FOLDERS,
  options: { fileParallelism?: boolean; execArgv?: string[] } = {},
): TestProjectConfiguration => ({
  extends: true,
  test: { name, include: testsIn(TIER_FOLDERS[name]), exclude: [...exclude, ...testsInside(TIER_FOLDERS[name])], ...options },
});

export default defineConfig({
  test: {
    projects: [
      {
        extends: true,
        test: {
          name: 'unit',
          include: testsIn(['test']),
          exclude: testsInside(['test']),
          setupFiles: ['test/tools/support/no-processes.ts'],
          // Loading the source takes longer than most of these files, so a worker keeps it. That rules out vi.mock().
          isolate: false,
          experimental: { nodeLoader: false },
          restoreMocks: true,
          unstubEnvs: true,
          unstubGlobals: true,
        },
      },
      tier('smoke'),
      // Many of these files simulate a cluster in their own process. Brokers in other processes do not inherit the flags.
      ...(withIntegration ? [tier('integration', { execArgv: COLLECTOR })] : []),
      ...(withSystem ? [tier('system'), tier('application'), tier('clients', { fileParallelism: false })] : []),
      ...(namesTier ? [tier('kubernetes')] : []),
      ...(namesTier || (withSystem && namesPath) ? [tier('chaos', { fileParallelism: false })] : []),
    ],
    // Node runs the source itself. Vite's runner would put a getter before each call into another module.
    experimental: { viteModuleRunner: false },
    setupFiles: ['test/tools/support/property-seed.ts'],
    pool: 'forks',
    maxWorkers: 2,
    testTimeout: 120_000,
    hookTimeout: 60_000,
    expect: { poll: { timeout: 30_000 } },
    // The summary of .ci/run has no diffs, so the message of a failure must show the values.
    chaiConfig: { truncateThreshold: 2_000 },
    reporters: process.env['VITEST_JSON'] ? ['default', 'json'] : ['default'],
    ...(process.env['VITEST_JSON'] ? { outputFile: { json: process.env['VITEST_JSON'] } } : {}),
  },
});
