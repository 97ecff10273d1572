import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { type Command, InvalidArgumentError } from 'commander';
import { counted } from '../../base/counted.ts';
import type { Dashboard } from '../../dashboard/start.ts';
import { DEFAULT_ENDPOINT } from '../connection/addresses.ts';
import { brokersOf } from '../connection/brokers.ts';
import { otherTarget } from '../connection/chosen-context.ts';
import { type Context, Exit, programName, usageError } from '../context.ts';
import { integer } from '../input/options.ts';
import { typedPath } from '../input/typed-path.ts';
import { inheritedSetting } from '../local/inherited-settings.ts';
import type { ClusterEvent, LocalCluster } from '../local/local-cluster.ts';
import { note, write, writeJson } from '../output/output.ts';

interface DevOptions {
  readonly groups: number;
  readonly replicas: number;
  readonly dir: string;
  readonly basePort: number;
  readonly clusterId: string;
  readonly standbyOf?: string;
  readonly json?: boolean;
}

export function register(program: Command, context: Context): void {
  program
    .command('dev')
    .description(
      'Runs a local cluster until Ctrl-C. Each replica is a process of its own and is restarted if it crashes.\nSet LEDGERMQ_… environment variables to change settings of the replicas.',
    )
    .option('--groups <n>', 'number of broker groups; their names are a, b, c …', integer(1, 9), 1)
    .option('--replicas <n>', 'replicas of each group: 1, 3 or 5', replicaCount, 3)
    .option('--dir <dir>', 'directory for data and logs; an existing one is used again', typedPath, './data')
    .option(
      '--base-port <port>',
      'client port of the first replica, 10 more for each further one, and 1 less for the dashboard; 0 = choose free ports',
      port,
      7460,
    )
    .option('--cluster-id <id>', 'name of the cluster', 'local')
    .option('--standby-of <id>', 'name of another local cluster with the same archive: an empty cluster follows it')
    .option('--json', 'print one line of JSON when the cluster is ready, then one for each event')
    .action((options: DevOptions) => dev(context, options));
}

async function dev(context: Context, options: DevOptions): Promise<void> {
  const { LocalCluster } = await import('../local/local-cluster.ts');
  const { endProcess } = await import('../../io/node/line-output.ts');
  const { onStopSignal } = await import('../process/signals.ts');
  const { npmEnded } = await import('../process/npm-end.ts');
  const { lockDataDirectory } = await import('../process/data-directory-lock.ts');
  const formed = formedReplicas(options.dir);
  if (formed !== null && formed !== options.replicas) {
    const count = counted(formed, 'replica');
    throw usageError(
      `${options.dir} has the data of a broker group with ${count}: use --replicas ${formed}, or another --dir`,
    );
  }
  await lockDataDirectory(resolve(options.dir));
  context.outlivesReader = true;
  context.neverWaits = true;
  let cluster: LocalCluster | null = null;
  let stopAsked = false;
  const stopped = new Promise<void>((resolve) => {
    onStopSignal(
      () => {
        stopAsked = true;
        resolve();
      },
      () => endProcess(Exit.failed),
    );
    void npmEnded(context.env).then(() => {
      stopAsked = true;
      resolve();
    });
  });
  const starting = LocalCluster.start({
    dir: options.dir,
    groups: options.groups,
    replicas: options.replicas,
    basePort: options.basePort,
    clusterId: options.clusterId,
    restart: true,
    // Options take precedence over the environment, so this default is set only if the variable is missing.
    settings: {
      ...(context.env['LEDGERMQ_AUTO_CREATE_TOPICS'] === undefined && { autoCreateTopics: 'on' }),
      ...(options.standbyOf !== undefined && { standbyOf: options.standbyOf }),
    },
    onEvent: (event) => report(context, options, event),
  });
  // After a signal during the start, the replicas end when this process ends and closes their standard input.
  cluster = await Promise.race([starting, stopped.then(() => null)]);
  if (cluster === null) {
    return endProcess(Exit.done);
  }
  const dashboard = stopAsked ? null : await openPage(context, cluster);
  const isStandby = await cluster.isStandby();
  if (!stopAsked) ready(context, options, cluster, dashboard, isStandby);
  await stopped;
  note(context, 'stopping …');
  await dashboard?.close();
  await cluster.stop();
  if (options.json) writeJson(context, { event: 'stopped' });
  // End explicitly: an open standard input (npm's pipe or a terminal) would keep the process alive.
  endProcess(Exit.done);
}

/**
 * Number of replicas that formed the first group of this directory, which options cannot change. null: there is no data
 * yet.
 */
function formedReplicas(dir: string): number | null {
  try {
    const { formedWith } = JSON.parse(readFileSync(join(dir, 'a-1', 'meta.json'), 'utf8')) as {
      formedWith: object | null;
    };
    return formedWith === null ? null : Object.keys(formedWith).length;
  } catch {
    // The replica itself reports a damaged file.
    return null;
  }
}

/**
 * Logs in as the user in the environment, like `ledgermq dashboard`, or else as the administrator. The cluster is
 * useful without its page.
 */
async function openPage(context: Context, cluster: LocalCluster): Promise<Dashboard | null> {
  const { openDashboard } = await import('./open-dashboard.ts');
  try {
    const brokers = { ...cluster.brokers, ...brokersOf(context, { endpoint: cluster.endpoints.join(',') }) };
    return await openDashboard(brokers, undefined, cluster.basePort - 1);
  } catch (error) {
    note(context, `the dashboard did not start: ${(error as Error).message}`);
    return null;
  }
}

function ready(
  context: Context,
  options: DevOptions,
  cluster: LocalCluster,
  dashboard: Dashboard | null,
  isStandby: boolean,
): void {
  const { endpoints, admin, pids, basePort, dir } = cluster;
  if (options.json) {
    writeJson(context, { event: 'ready', dashboard: dashboard?.url ?? null, endpoints, admin, pids, basePort, dir });
    return;
  }
  const program = programName(context);
  const other = otherTarget(context, endpoints);
  const endpoint = endpoints[0] === DEFAULT_ENDPOINT && other === null ? '' : ` --endpoint ${endpoints[0]}`;
  const sites = `--cluster-id ${options.clusterId} --standby-of ${inheritedSetting('standbyOf', { ...(options.standbyOf && { standbyOf: options.standbyOf }) })}`;
  const commands = isStandby
    ? [`standby status ${sites}`, `standby promote ${sites}`]
    : [
        `topic create orders --queues 8${endpoint}`,
        `send orders --body hello --order-key customer-7${endpoint}`,
        `consume orders --group billing --from first --max 1${endpoint}`,
        `cluster status${endpoint}`,
      ];
  write(
    context,
    [
      ...(dashboard === null ? [] : [`Open the dashboard: ${dashboard.url}`, '']),
      `${pids.length === 1 ? 'One replica is running, as' : `${counted(pids.length, 'replica')} are running, each`} its own process (${pids.join(', ')}).`,
      `  clients  ${endpoints.join(',')}`,
      `  admin    ${admin.map((url) => `${url}/metrics`).join(' ')}`,
      `  data     ${dir}`,
      '',
      isStandby ? 'It is a standby, and accepts no clients. Try in a second terminal:' : 'Try in a second terminal:',
      ...commands.map((command) => `  ${program} ${command}`),
      '',
      ...(other === null ? [] : [other, '']),
      'Ctrl-C stops it.',
      '',
    ].join('\n'),
  );
}

function report(context: Context, options: DevOptions, event: ClusterEvent): void {
  if (options.json) {
    if (event.event === 'exited' ? !event.expected : event.again) writeJson(context, event);
    return;
  }
  if (event.event === 'started' && event.again)
    note(context, `replica ${event.brokerName}-${event.replicaId} was restarted (process ${event.pid})`);
  if (event.event === 'exited' && !event.expected) {
    const how = event.signal ?? `code ${event.code}`;
    const next = event.restartInMs === null ? '' : `; restarting in ${event.restartInMs / 1000} s`;
    note(context, `replica ${event.brokerName}-${event.replicaId} ended (${how})${next}`);
  }
}

function replicaCount(text: string): number {
  if (!['1', '3', '5'].includes(text)) throw new InvalidArgumentError('Use 1, 3 or 5');
  return Number(text);
}

function port(text: string): number {
  const value = Number(text);
  if (!Number.isInteger(value) || value < 0 || value > 65_000 || text.trim() === '')
    throw new InvalidArgumentError('Use a port, 0 … 65000');
  return value;
}
