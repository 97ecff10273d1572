/**
 * The list of all suites. `.ci/run`, vitest's configuration and the workflow for GitHub read it. needed.ts says which
 * suites a change needs, main.ts chooses suites by its arguments, and run.ts runs them.
 */
import { type Suite, script, simulatorSeeds, testSeeds } from './suite.ts';

const integration = (...paths: string[]): string[] => paths.map((path) => `test/integration/${path}`);
const external = (...paths: string[]): string[] => paths.map((path) => `test/external/${path}`);
const e2e = (...names: string[]): string[] => names.map((name) => `test/integration/e2e/${name}.test.ts`);

/** Hosts and faults of the chaos harness are made of these and the machine's GCC, and its tests call ps. */
const CHAOS_PACKAGES = ['iproute2', 'nftables', 'libfaketime', 'libc6-dev', 'procps'];

/** What every change must pass, in about 30 minutes on two cores. No test here may depend on free cores. */
export const GATE = {
  everyday: { tests: ['test', ...integration('smoke')] },
  static: {
    checks: [
      script('types'),
      script('types', '-p', 'src/dashboard/browser'),
      script('check'),
      { name: 'lock file', command: ['npm', 'ci', '--dry-run', '--ignore-scripts', '--loglevel=error'] },
    ],
  },
  manifests: {
    tests: external('k8s/rendered', 'prometheus/promtool.test.ts', 'prometheus/incidents'),
    testCommand: ['test/external/k8s/with-helm.sh', 'npm', 'test', '--'],
    packages: ['prometheus'],
  },
  releases: {
    tests: [...external('package/releases.test.ts'), ...integration('upgrade', 'reader/released-directories.test.ts')],
    packages: ['redis-server'],
  },
  simulated: {
    tests: integration(
      'sim',
      'handlers',
      'jobs',
      'broker',
      'replica',
      'raft',
      'routing',
      'reader/simulated.test.ts',
      'gateway/rocketmq/broker-groups.test.ts',
    ),
    checks: [script('seeds', '--replay')],
  },
  // Its seeds follow those of test/integration/smoke.
  simulator: {
    checks: [...simulatorSeeds({ first: 21, blocks: 1, perBlock: 40 }), script('canary', '--short')],
    isBackground: true,
  },
  processes: {
    tests: [
      ...e2e('failover'),
      ...external('browser/message-search.test.ts'),
      ...integration('gateway/rocketmq/node-client.test.ts', 'denied-topic'),
    ],
    checks: [script('demo', '--json')],
    packages: ['chromium'],
  },
  application: { tests: external('application'), packages: ['nginx-light'] },
} satisfies Record<string, Suite>;

/** `npm run affected` chooses among these. */
export const OTHERS = {
  foundations: { tests: integration('base', 'io', 'metrics', 'protocol') },
  log: { tests: integration('log') },
  client: { tests: integration('client', 'nestjs.test.ts', 'testing') },
  gateway: { tests: integration('gateway') },
  server: { tests: integration('server') },
  cli: { tests: [...integration('cli', 'k8s'), ...e2e('command-line')] },
  examples: { tests: integration('examples') },
  messaging: { tests: integration('e2e') },
  cluster: {
    tests: e2e(
      'balance',
      'consumer-failover',
      'failover-times',
      'follower-reads',
      'gossip',
      'many-groups',
      'paused-leader',
      'replaced-replicas',
    ),
  },
  storage: { tests: e2e('bounds', 'compression', 'flush', 'repair', 'storage') },
  upgrades: { tests: integration('upgrade/rolling-upgrade.test.ts', 'upgrade/securing.test.ts') },
  tools: { tests: integration('tools') },
  package: { tests: external('package') },
  stores: {
    tests: external('stores'),
    packages: ['redis-server', 'postgresql'],
    install: ['npm', 'ci', '--prefix', 'test/external/stores/orms'],
  },
  backup: { tests: [...external('backup'), ...integration('reader')], install: ['test/external/backup/tools.sh'] },
  volumes: { tests: external('volumes') },
  prometheus: { tests: external('prometheus', 'browser/health.test.ts'), packages: ['prometheus', 'chromium'] },
  ingress: { tests: external('ingress'), packages: ['nginx-light', 'curl'] },
  browser: { tests: external('browser'), packages: ['chromium', 'nginx-light'] },
  'rocketmq-grpc': { tests: external('rocketmq-clients'), packages: ['nginx-light'], isSerial: true },
  'rocketmq-remoting': { tests: external('rocketmq-remoting'), isSerial: true },
  kubernetes: {
    tests: external('k8s/cluster'),
    testCommand: process.env['LEDGERMQ_TEST_KUBECONFIG']
      ? ['npm', 'test', '--']
      : ['test/external/k8s/cluster.sh', 'test'],
  },
  'chaos-harness': {
    tests: [
      'test/jepsen-lite/browser',
      'test/jepsen-lite/harness',
      'test/jepsen-lite/whole-runs',
      ...integration('jepsen-lite'),
    ],
    packages: [...CHAOS_PACKAGES, 'chromium'],
    isSerial: true,
  },
  chaos: { checks: [script('chaos', '--minutes', '10', '--faults', 'all', '--seed', '1')], packages: CHAOS_PACKAGES },
  'planted-bugs': { checks: [script('canary')], isBackground: true },
  'simulator-seeds': {
    checks: [
      ...simulatorSeeds({ first: 61, blocks: 5, perBlock: 200 }),
      script('sim', '--start', '1007', '--seeds', '14', '--twice'),
    ],
    isBackground: true,
  },
  'job-seeds': {
    checks: [
      ...testSeeds('test/integration/jobs/combinations.test.ts', { first: 41, blocks: 1, perBlock: 250 }),
      ...testSeeds('test/integration/jobs/dashboard-actions/actions.test.ts', { first: 23, blocks: 1, perBlock: 300 }),
      ...testSeeds('test/integration/jobs/removal.test.ts', { first: 7, blocks: 1, perBlock: 200 }),
      ...testSeeds('test/integration/jobs/seals/order.test.ts', { first: 6, blocks: 1, perBlock: 15 }),
      ...testSeeds('test/integration/jobs/seals/limits.test.ts', { first: 5, blocks: 1, perBlock: 15 }),
      ...testSeeds('test/integration/sim/moving-keys.test.ts', { first: 4, blocks: 2, perBlock: 30 }),
      ...testSeeds('test/integration/sim/joined-retries.test.ts', { first: 6, blocks: 1, perBlock: 30 }),
    ],
  },
  'disk-seeds': {
    checks: testSeeds('test/integration/sim/full-disks.test.ts', { first: 101, blocks: 2, perBlock: 25 }),
  },
  reminders: {
    checks: ['test/integration/sim/quiet-month.test.ts', 'test/integration/sim/reminders.test.ts']
      .flatMap((file) => testSeeds(file, { first: 2, blocks: 1, perBlock: 1 }))
      .map((check) => ({ ...check, env: { ...check.env, TEST_REMINDERS: '100000' } })),
  },
  'application-seeds': {
    checks: testSeeds('test/integration/sim/application.test.ts', { first: 101, blocks: 2, perBlock: 5 }),
  },
} satisfies Record<string, Suite>;

export type OtherName = keyof typeof OTHERS;
export type SuiteName = keyof typeof GATE | OtherName;

export const SUITES: Readonly<Record<SuiteName, Suite>> = { ...GATE, ...OTHERS };
export const SUITE_NAMES = Object.keys(SUITES) as readonly SuiteName[];
