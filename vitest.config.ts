import { defineConfig } from 'vitest/config';

// The suites rely on the pinned runtime (fs, net and stream behaviour differ between majors).
if (!process.versions.node.startsWith('24.')) {
  throw new Error(`tests run on the pinned Node 24, not ${process.versions.node}: use npm test`);
}

// Packing and installing asks the registry, and Debian's packages and root are not everywhere: not for every run of the tests.
const NEEDS_MORE = [
  ['test/package', 'installs from the registry'],
  ['test/stores', 'needs redis-server and postgresql'],
  ['test/dashboard/browser', 'needs chromium'],
  ['test/jepsen-lite/browser', 'needs chromium'],
  ['test/jepsen-lite/harness', 'needs root, iproute2, nftables, libfaketime and gcc'],
  ['test/prometheus', 'needs prometheus'],
  ['test/rocketmq-clients/python', 'installs from the registry'],
  ['test/rocketmq-clients/java', 'installs from the registry, needs Java and Maven'],
  ['test/rocketmq-clients/go', 'installs from the registry, needs Go'],
  ['test/k8s/cluster', 'needs root, iproute2, nftables, Go and Python'],
] as const;
/** `npm cit` is to be over in 15 minutes on two cores: these run by their names, with -t, and in .ci/run. */
const TAKE_MINUTES = [
  'test/upgrade',
  'test/e2e/storage.test.ts',
  'test/e2e/bounds.test.ts',
  'test/e2e/command-line.test.ts',
  'test/e2e/nine-brokers.test.ts',
  'test/e2e/many-groups.test.ts',
  'test/e2e/consumer-failover.test.ts',
  'test/e2e/repair.test.ts',
  'test/sim/seeds-1.test.ts',
  'test/sim/reuse.test.ts',
  'test/sim/replay.test.ts',
  'test/sim/async-flush.test.ts',
  'test/sim/pieces.test.ts',
  'test/sim/upgrades.test.ts',
  'test/routing/gossip.test.ts',
];
const isWholeRun = process.argv.slice(2).every((word) => word === 'run');
const withAll = process.env['LEDGERMQ_CI'] === '1';
if (!withAll) {
  const leftOut = NEEDS_MORE.map(([directory, why]) => `${directory} (${why})`).join(', ');
  process.stdout.write(`${leftOut} are left out: LEDGERMQ_CI=1 npm test, and .ci/run, run them.\n`);
}
if (isWholeRun && !withAll)
  process.stdout.write(`${TAKE_MINUTES.join(', ')} take minutes and are left out: npm test -- ${TAKE_MINUTES.join(' ')}\n`);

export default defineConfig({
  test: {
    include: ['test/**/*.test.ts'],
    exclude: withAll
      ? []
      : [
          ...NEEDS_MORE.map(([directory]) => `${directory}/**`),
          ...(isWholeRun ? TAKE_MINUTES.flatMap((path) => [path, `${path}/**`]) : []),
        ],
    setupFiles: ['test/support/property-seed.ts'],
    pool: 'forks',
    maxWorkers: 2,
    testTimeout: 120_000,
    hookTimeout: 60_000,
    expect: { poll: { timeout: 30_000 } },
    reporters: process.env['VITEST_JSON'] ? ['default', 'json'] : ['default'],
    ...(process.env['VITEST_JSON'] ? { outputFile: { json: process.env['VITEST_JSON'] } } : {}),
  },
});
