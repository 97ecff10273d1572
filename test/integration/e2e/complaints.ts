import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { httpGet } from '../../../src/cli/local/local-ports.ts';
import { openCore } from '../../../src/client/open-core.ts';
import { Op } from '../../../src/protocol/operations.ts';
import type { TestCluster } from './test-cluster.ts';

/** Several heartbeats and commits fall into this time. */
const HEALTHY_MS = 10_000;
const ROUND_MS = 250;
const ASK_MS = 60_000;
/** The answers of RocketMQ's protocols that are no errors. */
const ORDINARY = [
  /code="(OK|SUCCESS|MESSAGE_NOT_FOUND|PULL_NOT_FOUND|PULL_RETRY_IMMEDIATELY)"/,
  // Each classic producer asks for the route of a template topic.
  /method="getRouteInfoByTopic",code="TOPIC_NOT_EXIST"/,
  // With this, a gateway asks a client whose calls a proxy spreads for its settings.
  /method="Heartbeat",code="UNRECOGNIZED_CLIENT_TYPE"/,
];
/** These judge the machine, which the tests share. */
const OF_THE_MACHINE = ['sendSlow', 'diskHigh', 'replicaBehind'];

/**
 * What a cluster tells its operator about faults: refusals, errors of its gateways, warnings in its logs, and findings.
 */
export async function complaintsOf(cluster: TestCluster): Promise<string[]> {
  return [
    ...(await refusalsOf(cluster)),
    ...(await gatewayErrorsOf(cluster)),
    ...warningsOf(cluster),
    ...(await findingsOf(cluster)),
  ];
}

async function refusalsOf({ local }: TestCluster): Promise<string[]> {
  const core = openCore({ endpoints: local.endpoints }, 'test', {});
  const asked = local.brokerNames.map(
    async (name) => (await core.askLeader(name, Op.diagnose, {}, ASK_MS)).body.refusals ?? [],
  );
  const refusals = await Promise.all(asked).finally(() => core.close());
  return refusals
    .flat()
    .map(({ operation, code, count, group, topic }) => `${operation} ${group} ${topic}: ${code}, ${count} times`);
}

async function gatewayErrorsOf({ local }: TestCluster): Promise<string[]> {
  const pages = await Promise.all(local.replicas.map(({ adminUrl }) => httpGet(`${adminUrl}/metrics`, ASK_MS)));
  const lines = pages.flatMap((page) => page?.text.split('\n') ?? []);
  const calls = lines.filter((line) => line.startsWith('ledgermq_rocketmq_call_milliseconds_count'));
  return calls.filter((line) => !ORDINARY.some((pattern) => pattern.test(line)));
}

/** Without those of a replica's start, which are about its settings. */
function warningsOf({ local }: TestCluster): string[] {
  const lines = local.replicas.flatMap(({ logFile }) => readFileSync(logFile, 'utf8').split('\n'));
  return lines.filter(
    (line) => /^\{"level":"(warn|error|fatal)"/.test(line) && !line.includes('"event":"doubtful configuration"'),
  );
}

async function findingsOf(cluster: TestCluster): Promise<string[]> {
  const { stdout } = await cluster.cli('cluster', 'check', '--json');
  const { problems } = JSON.parse(stdout) as { problems: { kind: string; remedy: string }[] };
  return problems.filter(({ kind }) => !OF_THE_MACHINE.includes(kind)).map(({ kind, remedy }) => `${kind}: ${remedy}`);
}

/** Repeats `round` for HEALTHY_MS. */
export async function keepBusy(round: (n: number) => Promise<unknown>): Promise<void> {
  const endMs = performance.now() + HEALTHY_MS;
  for (let n = 0; performance.now() < endMs; n++) await Promise.all([round(n), sleep(ROUND_MS)]);
}
