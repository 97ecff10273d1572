/**
 * A test's folder decides its tier, and the innermost folder wins. Every folder that is not named here belongs to the tier `unit`, whose
 * files start no process and take at most 5 s each. `npm test` runs `unit` and `smoke`; `.ci/run` runs all tiers.
 */
export const TIER_FOLDERS = {
  /** Simulator seeds and one real cluster, so that the everyday run sees the whole product work. */
  smoke: ['test/integration/smoke'],
  /** Real brokers, real processes and long simulations. They need only the checkout. */
  integration: ['test/integration'],
  /** These need root, the registries or installed programs. `.ci/run` installs them. */
  system: [
    'test/external/package',
    'test/external/stores',
    'test/external/backup',
    'test/external/volumes',
    'test/external/prometheus',
    'test/external/ingress',
    'test/external/browser',
    'test/jepsen-lite/browser',
    'test/jepsen-lite/harness',
  ],
  /** One whole application on nine brokers behind nginx. It fills two cores, so it runs alone. */
  application: ['test/external/application'],
  /** RocketMQ's own clients, from their registries. Each file fills two cores, and the clients have deadlines, so it runs alone. */
  clients: ['test/external/rocketmq-clients', 'test/external/rocketmq-remoting'],
  /** These need kubectl and Helm, and the scenarios a cluster. `test/external/k8s/cluster.sh test` provides all three. */
  kubernetes: ['test/external/k8s/rendered', 'test/external/k8s/cluster'],
  /** Tests of `npm run chaos` itself, which only the full form runs. A chaos run fills two cores, so it runs alone. */
  chaos: ['test/jepsen-lite/whole-runs'],
} as const;

/** `npm run release-check` runs every tier in its full form. Otherwise long matrices run only a part of their cases. */
export const IS_FULL = process.env['LEDGERMQ_FULL'] === '1';

/** Long files that `.ci/run` leaves to the release check. They also run when their path is named. */
export const ONLY_IN_FULL_FORM: readonly string[] = [
  // Node's client runs the same scenarios.
  'test/external/rocketmq-clients/{go,java,python}/**',
  // Real processes under faults and load. The simulator, the chaos run and the whole application use the same features.
  'test/integration/e2e/{consumer-failover,consuming,delay,flush,orderly,repair,replaced-replicas,storage}.test.ts',
  'test/integration/e2e/{bounds,many-groups,nine-brokers}.test.ts',
  'test/integration/jepsen-lite/worker.test.ts',
  // The other files in this folder open the data of each release, mix all releases, and downgrade a replica.
  'test/integration/upgrade/{compression,rolling-upgrade,securing}.test.ts',
  // Long runs of features whose single cases have their own tests.
  'test/integration/sim/{reuse,standby-seeds}.test.ts',
  'test/external/volumes/quarter.test.ts',
  // Incidents of real brokers. The other files in these folders check the pages and each alert.
  'test/external/browser/{cluster,health}.test.ts',
  'test/external/prometheus/{faults,standby}.test.ts',
];
