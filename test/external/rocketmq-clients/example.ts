import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';

const PAGE = join(import.meta.dirname, '../../../docs/guide/rocketmq-clients.md');
const ADDRESS = '127.0.0.1:7464';

/** The program for one language in the guide. */
export interface Example {
  /** Language of its block in the page. */
  readonly fence: string;
  readonly file: string;
  /** Files and directories that it needs beside it. */
  readonly beside?: readonly string[];
  readonly run: readonly string[];
}

/** Runs the program as it is in the guide, but with this address. @returns what it prints. @throws Error if it fails */
export async function runExample({ fence, file, beside = [], run }: Example, address: string): Promise<string> {
  const [, program] = new RegExp(`^\`\`\`${fence}\n(.*?)^\`\`\``, 'ms').exec(readFileSync(PAGE, 'utf8')) ?? [];
  if (program === undefined || !program.includes(ADDRESS))
    throw new Error(`${PAGE} has no program in ${fence} that connects to ${ADDRESS}`);
  const directory = mkdtempSync(join(tmpdir(), 'ledgermq-example-'));
  try {
    writeFileSync(join(directory, file), program.replaceAll(ADDRESS, address));
    for (const path of beside) symlinkSync(path, join(directory, basename(path)));
    const [command, ...args] = run as [string, ...string[]];
    // The clients write log files into the home directory.
    const env = {
      ...process.env,
      HOME: directory,
      'user.home': directory,
      JAVA_TOOL_OPTIONS: `-Duser.home=${directory}`,
    };
    return (await promisify(execFile)(command, [...args, file], { cwd: directory, env })).stdout;
  } finally {
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  }
}
