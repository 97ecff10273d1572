/* The help of the program itself. Its reader may be on call, and may never have used it. */

import type { Command } from 'commander';

export const DESCRIPTION = `A message broker cluster for job queues and streams, with the semantics of
Apache RocketMQ, replicated by Raft, durable by default.`;

const HEADINGS = {
  messages: 'Messages and jobs',
  setup: 'Set up',
  brokers: 'Run and repair brokers',
  local: 'Try it out',
} as const;

export interface Listed {
  readonly heading: keyof typeof HEADINGS;
  /** Says what the command is about. A list of its subcommands would go stale. */
  readonly summary: string;
}

type Row = readonly [command: string, purpose: string];

export const EVERYDAY: readonly Row[] = [
  ['cluster check', 'is anything wrong? Start here'],
  ['cluster status', 'which replicas run, and which ones lead?'],
  ['group list', 'which job queues and consumer groups are there?'],
  ['group explain GROUP', 'why do its jobs or messages wait?'],
  ['group jobs GROUP', 'count or list its jobs'],
  ['group pause GROUP', 'stop its deliveries'],
  ['group resume GROUP', 'continue them'],
  ['message status ID', 'what has become of a job or message?'],
  ['dlq list GROUP', 'which jobs have failed for good, and why?'],
  ['dlq retry GROUP', 'run such dead letters again'],
];

const OPTIONS: readonly Row[] = [
  ['-V, --version', 'print the version'],
  ['-h, --help', 'print this help'],
];

const CLOSING = `\`ledgermq help COMMAND\` shows the subcommands and options of a command.
Exit codes: 0 done, 1 failed, 2 wrong usage, 3 no broker reachable, 4 timed out.
Data goes to stdout, everything else to stderr.`;

function section(title: string, rows: readonly Row[], width: number): string {
  return [`${title}:`, ...rows.map(([command, purpose]) => `  ${command.padEnd(width)}  ${purpose}`)].join('\n');
}

const widthOf = (names: readonly string[]): number => Math.max(...names.map(({ length }) => length));

export function programHelp(commands: Readonly<Record<string, Listed>>): string {
  const everydayWidth = widthOf(EVERYDAY.map(([command]) => command));
  const width = widthOf([...Object.keys(commands), ...OPTIONS.map(([flags]) => flags)]);
  const sections = Object.entries(HEADINGS).map(([key, title]) => {
    const own = Object.entries(commands).filter(([, { heading }]) => heading === key);
    const rows = own.map(([name, { summary }]): Row => [name, summary]);
    return section(title, rows, width);
  });

  const parts = [
    'Usage: ledgermq [options] [command]',
    DESCRIPTION,
    section('Everyday tasks (for a job queue, GROUP is its name)', EVERYDAY, everydayWidth),
    ...sections,
    section('Options', OPTIONS, width),
    CLOSING,
  ];
  return `${parts.join('\n\n')}\n`;
}

/** Turns `help WORD…` into `WORD… --help`. It drops options, because one could take `--help` as its value. */
export function withHelpAsOption(args: readonly string[]): readonly string[] {
  if (args[0] !== 'help') return args;
  const firstOption = args.findIndex((argument) => argument.startsWith('-'));
  return [...args.slice(1, firstOption < 0 ? undefined : firstOption), '--help'];
}

/** The subcommands that a word means in place of a command, such as `cluster status`; everyday ones first. */
export function subcommandsNamed(program: Command, word: string): string[] {
  const found = program.commands.flatMap((parent) =>
    parent.commands
      .filter((child) => child.name() === word || child.name() === `${word}s`)
      .map((child) => `${parent.name()} ${child.name()}`),
  );

  const everyday = EVERYDAY.flatMap(([command]) => found.filter((name) => `${command} `.startsWith(`${name} `)));
  return [...new Set([...everyday, ...found])];
}
