import { Command, CommanderError } from 'commander';
import { VERSION } from '../base/version.ts';
import { type Context, Exit, exitOf } from './context.ts';
import { explain, suggestOption } from './output/advice.ts';
import { note } from './output/output.ts';

/** A file under commands/: adds its command to the program. Heavy modules are imported when the command runs. */
export interface CommandModule {
  register(program: Command, context: Context): void;
}

interface CommandEntry {
  readonly summary: string;
  readonly load: () => Promise<CommandModule>;
  /** The command needs all others to be loaded, because it lists them. */
  readonly needsAll?: boolean;
}

/** Only the module of the requested command is loaded, so that the program starts quickly. */
export const COMMANDS: Readonly<Record<string, CommandEntry>> = {
  dev: { summary: 'run a local cluster; each replica is a process of its own', load: () => import('./commands/dev.ts') },
  dashboard: { summary: 'show a cluster in the browser, and mend it', load: () => import('./commands/dashboard.ts') },
  demo: {
    summary: 'send and receive a real data set, kill the leader meanwhile, and check that nothing is lost',
    load: () => import('./commands/demo.ts'),
  },
  broker: { summary: 'run one replica', load: () => import('./commands/broker.ts') },
  cluster: { summary: 'show broker groups; drain, remove, upgrade, balance or resume them', load: () => import('./commands/cluster.ts') },
  raft: {
    summary: 'manage the replicas of a broker group: status, transfer, add, remove, recover',
    load: () => import('./commands/raft.ts'),
  },
  topic: { summary: 'create, update, list, describe, delete topics; move job queues', load: () => import('./commands/topic.ts') },
  group: { summary: 'manage consumer groups: list, describe, lag, reset-offset, skip, delete', load: () => import('./commands/group.ts') },
  delay: { summary: 'show delayed messages that are not delivered yet', load: () => import('./commands/delay.ts') },
  schedule: {
    summary: 'store messages by a cron pattern or an interval: set, list, show, pause, resume, run, remove',
    load: () => import('./commands/schedule.ts'),
  },
  retention: { summary: 'keep topics or dead letters for longer than the log', load: () => import('./commands/retention.ts') },
  archive: {
    summary: 'back up and restore: status, sync, verify, copy, prune, restore, replay',
    load: () => import('./commands/archive.ts'),
  },
  standby: { summary: 'work with a standby site: status, promote, rejoin', load: () => import('./commands/standby.ts') },
  quota: { summary: 'limit what clients and namespaces use', load: () => import('./commands/quota.ts') },
  definitions: {
    summary: 'keep topics, users and other definitions in a file: export, diff, apply',
    load: () => import('./commands/definitions.ts'),
  },
  context: { summary: 'save addresses and logins of clusters under names, and choose one', load: () => import('./commands/context.ts') },
  user: { summary: 'manage users and their permissions', load: () => import('./commands/user.ts') },
  transaction: {
    summary: 'list and show open transactions; commit them or roll them back',
    load: () => import('./commands/transaction.ts'),
  },
  send: { summary: 'send messages', load: () => import('./commands/send.ts') },
  consume: { summary: 'receive messages as a member of a consumer group', load: () => import('./commands/consume.ts') },
  message: { summary: 'find, export and import messages; cancel delayed ones', load: () => import('./commands/message.ts') },
  dlq: { summary: 'list, show and replay the dead letters of a consumer group', load: () => import('./commands/dlq.ts') },
  bench: { summary: 'measure throughput and latency: report, produce, consume, e2e', load: () => import('./commands/bench.ts') },
  log: { summary: 'look into the log of a stopped replica or an archive: inspect, salvage', load: () => import('./commands/log.ts') },
  verify: { summary: 'check that the logs and states of all replicas are identical', load: () => import('./commands/verify.ts') },
  completion: {
    summary: 'print a completion script for bash, zsh or fish',
    load: () => import('./commands/completion.ts'),
    needsAll: true,
  },
};

/** Creates the program and loads the commands with the given names; the others get only their summary. */
export async function createProgram(context: Context, names: readonly string[]): Promise<Command> {
  const program = new Command('ledgermq');
  program
    .description('A message broker cluster with the semantics of Apache RocketMQ, replicated by Raft, durable by default.')
    .version(VERSION)
    .helpCommand(false)
    .configureOutput({
      writeOut: (text) => void context.stdout.write(text),
      writeErr: (text) => void context.stderr.write(text),
    })
    .exitOverride()
    .addHelpText(
      'after',
      '\nExit codes: 0 done, 1 failed, 2 wrong usage, 3 no broker reachable, 4 timed out. Data goes to stdout, everything else to stderr.',
    );
  for (const [name, entry] of Object.entries(COMMANDS)) {
    if (names.includes(name)) (await entry.load()).register(program, context);
    else program.command(name).description(entry.summary);
  }
  inheritSettings(program);
  return program;
}

/** command() copies exitOverride and output settings to a subcommand, addCommand() does not. */
function inheritSettings(command: Command): void {
  for (const child of command.commands) {
    child.copyInheritedSettings(command);
    inheritSettings(child);
  }
}

/** Reports each command on the way to the one that runs, before its options are read. */
function whenChosen(command: Command, chosen: (command: Command) => void): void {
  command.hook('preSubcommand', (_parent, child) => chosen(child));
  for (const child of command.commands) whenChosen(child, chosen);
}

/**
 * Warns of unknown variables: a misspelt LEDGERMQ_ENDPOINT sends a command to another cluster, a misspelt setting has no effect. Also warns
 * of a password that other users can read.
 */
async function warnOfVariables(context: Context): Promise<void> {
  if (!Object.keys(context.env).some((name) => /^LEDGERMQ_(?!(ENDPOINT|CONTEXT|CA_FILE)$)/i.test(name))) return;
  const { CONFIG_KEYS, environmentOf } = await import('../config.ts');
  const { unknownVariables } = await import('../config/variables.ts');
  const { exposedSecret } = await import('../server/process/exposed-files.ts');
  const exposed = exposedSecret('LEDGERMQ_PASSWORD_FILE', context.env['LEDGERMQ_PASSWORD_FILE'] ?? '');
  for (const warning of [...unknownVariables(context.env, CONFIG_KEYS.map(environmentOf)), ...exposed])
    note(context, `warning: ${warning}`);
}

/** Whether a variable of this program begins with a character that a shell would have removed or expanded. */
function hasUnexpandedVariable({ env }: Context): boolean {
  return Object.entries(env).some(([name, value = '']) => name.startsWith('LEDGERMQ_') && /^["'~]/.test(value));
}

/** Runs one command line. Never throws. @returns the exit code */
export async function run(args: readonly string[], context: Context): Promise<number> {
  let chosen: Command | null = null;
  try {
    const names = args.filter((argument) => Object.hasOwn(COMMANDS, argument)).slice(0, 1);
    const program = await createProgram(context, COMMANDS[names[0] ?? '']?.needsAll === true ? Object.keys(COMMANDS) : names);
    if (hasUnexpandedVariable(context)) (await import('./input/typed-variables.ts')).cleanVariables(context);
    // A broker writes these warnings to its log.
    if (!names.includes('broker')) await warnOfVariables(context);
    whenChosen(program, (command) => {
      chosen = command;
    });
    await program.parseAsync([...args], { from: 'user' });
    return context.exit;
  } catch (error) {
    if (error instanceof CommanderError) {
      if (chosen !== null) suggestOption(context, error, chosen);
      return error.exitCode === 0 ? Exit.done : Exit.usage;
    }
    await explain(context, error, chosen);
    if (context.env['LEDGERMQ_DEBUG'] !== undefined) note(context, String((error as Error).stack));
    return exitOf(error);
  }
}
