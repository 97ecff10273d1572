import { tmpdir } from 'node:os';
import { type Command, Option } from 'commander';
import { counted } from '../../base/counted.ts';
import type { BenchResult, ProduceMode } from '../bench/load.ts';
import { type Brokers, brokersOf } from '../connection/brokers.ts';
import { type BrokerFlags, namesCluster } from '../connection/chosen-context.ts';
import { CommandError, type Context, Exit, usageError } from '../context.ts';
import { CONTEXT_FLAG, integer, notNegative, seconds, secondsOrNone, size } from '../input/options.ts';
import { typedPath } from '../input/typed-path.ts';
import type { LocalCluster } from '../local/local-cluster.ts';
import { formatTable, grouped, note, write, writeJson } from '../output/output.ts';

interface ReportFlags {
  readonly json?: boolean;
  readonly dir?: string;
  readonly seconds: number;
}
interface BenchFlags extends BrokerFlags {
  readonly json?: boolean;
  readonly topic: string;
  readonly queues: number;
  readonly size: number;
  readonly seconds: number;
  readonly warmup: number;
  readonly dir?: string;
  readonly groups?: number;
  readonly relay?: boolean;
}
interface ProduceFlags extends BenchFlags {
  readonly mode: ProduceMode;
  readonly concurrency: number;
  readonly producers: number;
}
interface ConsumeFlags extends BenchFlags {
  readonly group?: string;
  readonly backlog: number;
}
interface EndToEndFlags extends BenchFlags {
  readonly group?: string;
  readonly rate: number;
  readonly random?: boolean;
  readonly workers?: number;
  readonly concurrency: number;
}

/** V8 takes about ten seconds to compile the path of a message in a new cluster. */
const WARMUP_S = 15;
const CONSUME_TIMEOUT_S = 300;
const MAX_OWN_GROUPS = 9;
const OWN_GROUP = 'bench';
const GROUP_HELP = `consumer group, which stays (default: ${OWN_GROUP}, which is deleted afterwards)`;
const DIR_FLAG = [
  '--dir <dir>',
  'data directory of the temporary cluster (default: the temporary directory of the system)',
] as const;

export function register(program: Command, context: Context): void {
  const bench = program
    .command('bench')
    .description(
      'Measures throughput and latency. Without a subcommand, prints the report. Without --endpoint, --context and their variables, the other subcommands start a temporary local cluster with --groups broker groups of three replicas each.',
    );
  bench
    .command('report', { isDefault: true })
    .description(
      'Measures this machine and a temporary cluster on it, in about a minute. Prints rates and latencies beside the limits of disk, loopback and processors, the bottleneck of each row, and a plot of latency against throughput.',
    )
    .option('--json', 'print one JSON document')
    .option(...DIR_FLAG, typedPath)
    .option('--seconds <s>', 'duration of each row; the whole report takes about 15 times as long', seconds, 4)
    .action((flags: ReportFlags) => report(context, flags));
  const sub = (name: string, text: string): Command =>
    bench
      .command(name)
      .description(text)
      .option(
        '--endpoint <urls>',
        'broker addresses, comma-separated (or LEDGERMQ_ENDPOINT; default: start a temporary cluster)',
      )
      .option(...CONTEXT_FLAG)
      .option('--json', 'print one JSON document')
      .option('--topic <topic>', 'topic; created if it does not exist', 'bench')
      .option('--queues <n>', 'queues in each broker group if the topic is created', integer(1, 65_535), 8)
      .option('--size <bytes>', 'size of a message body', size(8, 4 * 1024 * 1024), 1024)
      .option(...DIR_FLAG, typedPath)
      .option(
        '--groups <n>',
        'broker groups of the temporary cluster, three replicas each (default: 1)',
        integer(1, MAX_OWN_GROUPS),
      )
      .option(
        '--relay',
        'relay all connections: through a follower of the temporary cluster, or through the given brokers',
      );
  sub('produce', 'Measures sending. Latency is the time from the call of send() to the acknowledgement.')
    .option('--seconds <s>', 'duration of the measurement', seconds, 20)
    .option('--warmup <s>', 'time to run before the measurement begins', secondsOrNone, WARMUP_S)
    .addOption(
      new Option(
        '--mode <mode>',
        'sync: N loops that await each acknowledgement; async: N messages in flight; batch: N batches of 32 messages in flight',
      )
        .choices(['sync', 'async', 'batch'])
        .default('async'),
    )
    .option('--concurrency <n>', 'N in the description of --mode', integer(1, 100_000), 1024)
    .option('--producers <n>', 'number of clients, each with a connection of its own', integer(1, 1000), 1)
    .action((flags: ProduceFlags) => produce(context, flags));
  sub(
    'consume',
    'Measures receiving: consumes a backlog and commits it. Latency is the time between two calls of the handler.',
  )
    .option('--group <group>', GROUP_HELP)
    .option('--backlog <n>', 'messages to send first (temporary cluster only)', integer(1, 100_000_000), 500_000)
    .action((flags: ConsumeFlags) => consume(context, flags));
  sub(
    'e2e',
    'Measures sending and receiving together. Latency is the time from the call of send() to the call of the handler.',
  )
    .option('--group <group>', GROUP_HELP)
    .option('--seconds <s>', 'duration of the measurement', seconds, 20)
    .option('--warmup <s>', 'time to run before the measurement begins', secondsOrNone, WARMUP_S)
    .option('--rate <n>', 'messages per second; 0 = as fast as --concurrency allows', notNegative, 10_000)
    .option('--concurrency <n>', 'maximum number of messages in flight', integer(1, 100_000), 16_384)
    .option(
      '--workers <n>',
      'take the messages as jobs, with this many workers (default: one consumer of a stream)',
      integer(1, 1000),
    )
    .option('--random', 'send bodies of random bytes, which cannot be compressed')
    .action((flags: EndToEndFlags) => endToEnd(context, flags));
}

async function report(context: Context, flags: ReportFlags): Promise<void> {
  const { measureReport } = await import('../bench/report.ts');
  const { reportText } = await import('../bench/report-text.ts');
  const result = await measureReport({
    parent: flags.dir ?? tmpdir(),
    seconds: flags.seconds,
    onProgress: (text) => note(context, text),
  });
  if (flags.json) writeJson(context, result);
  else write(context, reportText(result));
  if (result.rows.some((row) => row.msgs_per_s === 0)) context.exit = Exit.failed;
}

async function produce(context: Context, flags: ProduceFlags): Promise<void> {
  const { benchProduce } = await import('../bench/load.ts');
  await measured(context, flags, (brokers, onProgress) =>
    benchProduce({
      ...shared(flags, brokers, onProgress),
      mode: flags.mode,
      concurrency: flags.concurrency,
      producers: flags.producers,
    }),
  );
}

async function consume(context: Context, flags: ConsumeFlags): Promise<void> {
  const { benchConsume } = await import('../bench/load.ts');
  const { fill, lagOf, removing } = await import('../bench/backlog.ts');
  await measured(context, flags, async (brokers, onProgress, own) => {
    const { group = OWN_GROUP } = flags;
    await using _group = own || flags.group !== undefined ? null : removing(brokers, group, onProgress);
    if (own) await fill(brokers, flags, onProgress);
    const backlog = await lagOf(brokers, group, flags.topic);
    if (backlog === 0)
      throw new CommandError(
        Exit.failed,
        `nothing to consume: consumer group ${group} has already consumed all messages of ${flags.topic}`,
      );
    const result = await benchConsume({
      brokers,
      topic: flags.topic,
      group,
      backlog,
      timeoutS: CONSUME_TIMEOUT_S,
      onProgress,
    });
    const { consumed, ...shown } = result;
    if (consumed < backlog) {
      note(context, `timed out: ${grouped(consumed)} of ${counted(backlog, 'message')} consumed`);
      context.exit = Exit.timedOut;
    }
    return shown;
  });
}

async function endToEnd(context: Context, flags: EndToEndFlags): Promise<void> {
  const { benchEndToEnd } = await import('../bench/load.ts');
  const { removing } = await import('../bench/backlog.ts');
  await measured(context, flags, async (brokers, onProgress, own) => {
    const { group = OWN_GROUP, rate, concurrency, random = false, workers } = flags;
    await using _group = own || flags.group !== undefined ? null : removing(brokers, group, onProgress);
    return await benchEndToEnd({
      ...shared(flags, brokers, onProgress),
      group,
      rate,
      inFlight: concurrency,
      isRandom: random,
      workers,
    });
  });
}

function shared(flags: BenchFlags, brokers: Brokers, onProgress: (text: string) => void) {
  return {
    brokers,
    topic: flags.topic,
    sizeBytes: flags.size,
    warmupS: flags.warmup,
    seconds: flags.seconds,
    onProgress,
  };
}

/** The leader would serve its own connections without a relay. */
async function throughFollower(cluster: LocalCluster): Promise<Brokers> {
  const leader = await cluster.leader();
  return { ...cluster.brokers, endpoints: [cluster.replica(leader === 3 ? 2 : 3).endpoint], relay: 'always' };
}

/** Runs a benchmark on the given brokers or on a temporary cluster, and prints the result. */
async function measured(
  context: Context,
  flags: BenchFlags,
  run: (brokers: Brokers, onProgress: (text: string) => void, own: boolean) => Promise<BenchResult>,
): Promise<void> {
  const onProgress = (text: string): void => note(context, text);
  const { ensureTopic } = await import('../connection/client.ts');
  // A context that is only in use does not count: its cluster may be in production.
  const own = !namesCluster(context, flags);
  if (!own && flags.groups !== undefined)
    throw usageError(
      '--groups cannot be combined with --endpoint, --context or their variables: the cluster already exists',
    );
  const on = async (brokers: Brokers): Promise<BenchResult> => {
    await ensureTopic(brokers, flags.topic, flags.queues);
    return run(brokers, onProgress, own);
  };
  const onOwnCluster = async (): Promise<BenchResult> => {
    const { Scratch } = await import('../bench/scratch.ts');
    using scratch = new Scratch(flags.dir ?? tmpdir(), flags.groups ?? 1);
    return await scratch.withCluster({}, onProgress, async (cluster) =>
      on(flags.relay ? await throughFollower(cluster) : cluster.brokers),
    );
  };
  const result = own
    ? await onOwnCluster()
    : await on({ ...brokersOf(context, flags), ...(flags.relay ? { relay: 'always' } : {}) });
  if (flags.json) writeJson(context, result);
  else write(context, formatTable(Object.keys(result), [Object.values(result) as (string | number)[]]));
  if (result.msgs_per_s === 0) context.exit = Exit.failed;
}
