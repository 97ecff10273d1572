import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Command } from 'commander';
import { counted } from '../../base/counted.ts';
import { CommandError, type Context, Exit } from '../context.ts';
import type { DemoReport } from '../demo/demo-run.ts';
import { integer, seconds } from '../input/options.ts';
import { typedPath } from '../input/typed-path.ts';
import { grouped, note, write, writeJson } from '../output/output.ts';

interface DemoFlags {
  readonly groups: number;
  readonly dir?: string;
  readonly input?: string;
  readonly timeout: number;
  readonly json?: boolean;
}

const PROGRESS_MS = 2000;

export function register(program: Command, context: Context): void {
  program
    .command('demo')
    .description(
      'Sends 200,000 real flight records through three replicas to a group of three consumers, in order for each origin airport. Kills the leader midway (kill -9) and starts it again. Counts lost, duplicated and reordered messages, and compares the replicas.',
    )
    .option('--groups <n>', 'number of broker groups, each with three replicas', integer(1, 9), 1)
    .option(
      '--dir <dir>',
      'directory for the data and logs of each run, which are not deleted (default: a temporary directory, deleted after success)',
      typedPath,
    )
    .option('--input <file>', 'send each line of this file as a message instead', typedPath)
    .option('--timeout <s>', 'stop after this many seconds with exit code 4', seconds, 180)
    .option('--json', 'print one JSON document')
    .action((flags: DemoFlags) => demo(context, flags));
}

async function demo(context: Context, flags: DemoFlags): Promise<void> {
  const { flights, linesOf } = await import('../demo/demo-input.ts');
  const { cacheDirectory } = await import('../demo/demo-data.ts');
  const { LocalCluster } = await import('../local/local-cluster.ts');
  const { DemoRun } = await import('../demo/demo-run.ts');
  const { onStopSignal } = await import('../process/signals.ts');
  const say = (text: string): void => note(context, text);
  const messages = await (flags.input === undefined
    ? flights({ cacheDir: cacheDirectory(context.env), say })
    : linesOf(flags.input));
  const deadlineMs = performance.now() + flags.timeout * 1000;
  const dir = flags.dir ?? mkdtempSync(join(tmpdir(), 'ledgermq-demo-'));
  say(`${counted(messages.length, 'message')} read; starting ${counted(3 * flags.groups, 'replica')} in ${dir}`);
  // A signal can end this process at once: the replicas then stop by themselves.
  onStopSignal(
    () => process.exit(Exit.failed),
    () => process.exit(Exit.failed),
  );
  let passed = false;
  const cluster = await LocalCluster.start({
    groups: flags.groups,
    dir: flags.dir === undefined ? dir : join(dir, `demo-${Date.now()}`),
  });
  try {
    const run = new DemoRun(cluster, messages, deadlineMs, say);
    const ticker = setInterval(() => say(run.state), PROGRESS_MS);
    const report = await run.run().finally(() => clearInterval(ticker));
    passed = isClean(report, messages.length);
    if (flags.json) writeJson(context, report);
    else write(context, textOf(report, passed));
    if (!passed) context.exit = Exit.failed;
  } catch (error) {
    if (error instanceof CommandError) throw error;
    throw new CommandError(performance.now() > deadlineMs ? Exit.timedOut : Exit.failed, (error as Error).message, {
      cause: error,
    });
  } finally {
    await cluster.stop();
    if (passed && flags.dir === undefined) rmSync(dir, { recursive: true, force: true });
    else say(`data and logs: ${cluster.dir}`);
  }
}

function isClean(report: DemoReport, messages: number): boolean {
  const { sent, consumed, lost, duplicated, outOfOrder, verify } = report;
  return (
    sent === messages &&
    sent === consumed &&
    lost === 0 &&
    duplicated === 0 &&
    outOfOrder === 0 &&
    verify.every(({ identical }) => identical)
  );
}

function textOf(report: DemoReport, passed: boolean): string {
  const { verify, killed } = report;
  const lines: [string, string][] = [
    [
      'sent',
      `${counted(report.sent, 'message')} of ${counted(report.keys, 'key')}, all acknowledged by a majority of disks`,
    ],
    ['consumed', grouped(report.consumed)],
    ['lost', grouped(report.lost)],
    ['duplicated', grouped(report.duplicated)],
    ['out of order', grouped(report.outOfOrder)],
    [
      'gap',
      `${grouped(report.gapMs)} ms without an acknowledgement when replica ${killed.replicaId}, the leader of group ${killed.brokerName}, was killed`,
    ],
    ['rate', `${grouped(report.msgsPerS)} messages/s, the gap included`],
    ...verify.map((group): [string, string] => [
      verify.length === 1 ? 'replicas' : `replicas ${group.brokerName}`,
      group.identical ? `identical: entries ${group.fromIndex} … ${group.toIndex}` : 'DIFFERENT',
    ]),
    ['verdict', passed ? 'nothing lost, nothing twice, everything in order' : 'FAILED'],
  ];
  return lines.map(([name, value]) => `${name.padEnd(13)}${value}\n`).join('');
}
