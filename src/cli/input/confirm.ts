import { createInterface } from 'node:readline';
import { CommandError, type Context, Exit } from '../context.ts';

export const YES = ['--yes', 'do not ask at a terminal whether to go on after a warning'] as const;

export interface YesFlags {
  readonly yes?: boolean;
}

const isTerminal = (stream: object): boolean => 'isTTY' in stream && stream.isTTY === true;

/** Asks at a terminal whether to go on after a warning. A script goes on. @throws CommandError if the answer is no */
export async function confirm({ stdin, stderr }: Context, { yes }: YesFlags): Promise<void> {
  if (yes === true || !isTerminal(stdin) || !isTerminal(stderr)) return;
  stderr.write('Go on? [y/N] ');
  const lines = createInterface({ input: stdin, terminal: false });
  const { value = '' } = await lines[Symbol.asyncIterator]().next();
  lines.close();
  if (!/^y(es)?$/i.test(value.trim())) throw new CommandError(Exit.failed, 'nothing was changed');
}
