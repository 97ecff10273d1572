import { type Command, Option } from 'commander';

/** Accepts flags that scripts of 0.7.0 pass, and that ask for what the command always does. */
export function withIgnoredFlags(command: Command, ...flags: readonly ('--keep-order' | '--yes')[]): Command {
  for (const flag of flags) command.addOption(new Option(flag).hideHelp());
  return command;
}
