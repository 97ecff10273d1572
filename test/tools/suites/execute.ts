import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdtempDisposableSync, openSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ROOT } from './files.ts';
import { type Exit, type Outcome, outcomeOfExit, outcomeOfTests } from './outcome.ts';
import type { Check, Command } from './suite.ts';

/** Runs one check. In the background it has the lowest priority, and its output is printed in one piece at its end. */
export async function execute(
  { command, env, titles }: Check,
  isBackground: boolean,
  signal: AbortSignal,
): Promise<Outcome> {
  using scratch = mkdtempDisposableSync(join(tmpdir(), 'ledgermq-check-'));
  const reportFile = join(scratch.path, 'report.json');
  const logFile = join(scratch.path, 'output.log');

  const output = isBackground ? openSync(logFile, 'w') : 'inherit';
  const [program, ...args]: Command = isBackground ? ['nice', '-n', '19', ...command] : command;
  const child = spawn(program, args, {
    cwd: ROOT,
    env: { ...process.env, ...env, VITEST_JSON: reportFile },
    stdio: ['ignore', output, output],
    signal,
  });
  const exit: Exit = await once(child, 'exit').then(
    ([code, signalName]) => code ?? signalName,
    (error: Error) => error.message,
  );

  if (output !== 'inherit') {
    closeSync(output);
    process.stdout.write(readFileSync(logFile));
  }
  return titles === undefined ? outcomeOfExit(exit) : outcomeOfTests(exit, reportFile, titles);
}
