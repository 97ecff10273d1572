import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { usageError } from '../context.ts';
import { write } from '../output/output.ts';

/** Maps each command, such as `ledgermq topic create`, to its possible next words: subcommands or options. */
type Words = ReadonlyMap<string, readonly string[]>;

const SHELLS: Readonly<Record<string, (words: Words) => string>> = {
  bash: bashScript,
  zsh: zshScript,
  fish: fishScript,
};

export function register(program: Command, context: Context): void {
  program
    .command('completion')
    .description(
      'Prints a script that completes commands and options in a shell.\nbash, in ~/.bashrc: source <(ledgermq completion bash)\nzsh, in ~/.zshrc after compinit: source <(ledgermq completion zsh)\nfish: ledgermq completion fish > ~/.config/fish/completions/ledgermq.fish',
    )
    .argument('<shell>', Object.keys(SHELLS).join(', '))
    .action((shell: string) => {
      const script = Object.hasOwn(SHELLS, shell) ? SHELLS[shell] : undefined;
      if (script === undefined)
        throw usageError(
          `there is no completion for ${JSON.stringify(shell)}; there is for ${Object.keys(SHELLS).join(', ')}`,
        );
      const words = new Map<string, readonly string[]>();
      collect(program, 'ledgermq', words);
      write(context, script(words));
    });
}

function collect(command: Command, path: string, words: Map<string, readonly string[]>): void {
  const options = command.createHelp().visibleOptions(command);
  const names =
    command.commands.length > 0
      ? command.commands.map((child) => child.name())
      : options.flatMap(({ long }) => long ?? []);
  words.set(path, names);
  for (const child of command.commands) collect(child, `${path} ${child.name()}`, words);
}

/** For bash and zsh. Needs no quoting: names of commands and options contain no special characters of a shell. */
function wordsFunction(words: Words): string {
  const cases = [...words].map(([path, names]) => `    '${path}') echo '${names.join(' ')}' ;;`);
  return `_ledgermq_words() {
  case "$1" in
${cases.join('\n')}
  esac
}`;
}

function bashScript(words: Words): string {
  return `${wordsFunction(words)}
_ledgermq() {
  local at=ledgermq word i
  for ((i = 1; i < COMP_CWORD; i++)); do
    word="\${COMP_WORDS[i]}"
    case "$word" in -*) continue ;; esac
    [ -n "$(_ledgermq_words "$at $word")" ] && at="$at $word"
  done
  COMPREPLY=($(compgen -W "$(_ledgermq_words "$at")" -- "\${COMP_WORDS[COMP_CWORD]}"))
}
complete -o default -F _ledgermq ledgermq
`;
}

function zshScript(words: Words): string {
  return `${wordsFunction(words)}
_ledgermq() {
  local at=ledgermq word i
  for ((i = 2; i < CURRENT; i++)); do
    word="\${words[i]}"
    case "$word" in -*) continue ;; esac
    [ -n "$(_ledgermq_words "$at $word")" ] && at="$at $word"
  done
  compadd -- \${=$(_ledgermq_words "$at")} || _files
}
compdef _ledgermq ledgermq
`;
}

function fishScript(words: Words): string {
  const branches = [...words]
    .map(([path, names]) => `    case '${path}'\n      string split ' ' -- '${names.join(' ')}'`)
    .join('\n');
  return `function __ledgermq_words
  switch "$argv[1]"
${branches}
  end
end
function __ledgermq_complete
  set -l at ledgermq
  for word in (commandline -opc)[2..-1]
    string match -q -- '-*' $word; and continue
    set -l next (__ledgermq_words "$at $word")
    test -n "$next"; and set at "$at $word"
  end
  __ledgermq_words "$at"
end
complete -c ledgermq -a '(__ledgermq_complete)'
`;
}
