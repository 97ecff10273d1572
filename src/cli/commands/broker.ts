import { flushCompileCache } from 'node:module';
import { type Command, Option } from 'commander';
import { parseConfigFile } from '../../config/file.ts';
import { CONFIG_KEYS, ConfigError, type Configuration, defaultOf, flagOf, rangeOf, settingOf } from '../../config.ts';
import { readBoundedFile } from '../../io/node/bounded-file.ts';
import { localConfiguration, type NamedConfigFile } from '../../server/process/configuration.ts';
import { refuseUnchosenAccess } from '../../server/process/exposure.ts';
import { CommandError, type Context, Exit } from '../context.ts';
import { typedPath } from '../input/typed-path.ts';
import { note } from '../output/output.ts';

interface BrokerFlags extends Record<string, unknown> {
  readonly config?: string;
  readonly stopWithStdin?: boolean;
  readonly json?: boolean;
}

export function register(program: Command, context: Context): void {
  const broker = program
    .command('broker')
    .description(
      'Runs one replica until SIGTERM or SIGINT. Each setting can be given as an option, as an environment variable LEDGERMQ_… or in the file of --config.',
    )
    .option('--config <file>', 'JSON file with settings; options and environment variables take precedence')
    .option('--stop-with-stdin', 'stop when standard input closes, so that the replica ends with its parent process')
    .option('--json', 'has no effect: the log is always JSON');
  broker.optionsGroup('Settings:');
  for (const key of CONFIG_KEYS) {
    const setting = settingOf(key);
    const shown = defaultOf(setting);
    const range = `${rangeOf(setting)}${shown === '' ? '' : `; default ${shown}`}`;
    broker.addOption(new Option(`--${flagOf(key)} <value>`, `${setting.text} (${range})`).helpGroup('Settings:'));
  }
  broker.action((flags: BrokerFlags) => run(context, flags));
}

async function run(context: Context, flags: BrokerFlags): Promise<void> {
  const { config, settings, warnings } = configuration(context, flags);
  withProblemsListed(() => refuseUnchosenAccess({ config, settings, warnings }));

  const { FORMER_PROCESS_MS } = await import('../../io/node/directory-lock.ts');
  const { nodeIo } = await import('../../io/node/io.ts');
  const { endProcess } = await import('../../io/node/line-output.ts');
  const { startServer } = await import('../../server/start-server.ts');
  const { Retired } = await import('../../server/start/standby.ts');
  const { lockDataDirectory } = await import('../process/data-directory-lock.ts');
  const { stopSignal } = await import('../process/signals.ts');
  const { directoryLost } = await import('../../server/process/directory-watch.ts');
  const { explainStart } = await import('../../server/process/start-failure.ts');
  const refused = (error: unknown): never => {
    throw withExitCode(explainStart(error, config));
  };
  context.outlivesReader = true;
  context.neverWaits = true;
  await lockDataDirectory(config.dataDir, FORMER_PROCESS_MS).catch(refused);
  const stopAsked = Promise.race([stopSignal(Exit.failed), ...(flags.stopWithStdin ? [endOf(context.stdin)] : [])]);
  const lost = directoryLost(config.dataDir);
  for (;;) {
    // The start may wait for peers without limit. It can be aborted: there are no clients yet, and every start recovers
    // as after kill -9.
    const starting = startServer(config, nodeIo(), { settings, warnings }).catch(refused);
    const server = await Promise.race([starting, stopAsked.then(() => null)]);
    if (server === null) return endProcess(Exit.done);
    // Write the compile cache now, because a replica that is killed with -9 would not write it at its end.
    flushCompileCache();
    // Also watches for a failure during the drain.
    let failure: Error | null = null;
    const failed = Promise.race([server.ended, lost]).then((error) => {
      if (!(error instanceof Retired)) failure = error;
      return error;
    });
    const isRetired = (await Promise.race([stopAsked, failed])) instanceof Retired;
    if (failure === null && !isRetired) await server.drain();
    if (failure === null) await server.stop();
    if (failure !== null) note(context, `ledgermq: the replica stopped after a failure: ${(failure as Error).message}`);
    if (failure !== null || !isRetired) return endProcess(failure === null ? Exit.done : Exit.failed);
  }
}

/**
 * A fault of the configuration gets the exit code for wrong usage, after which supervisors do not start the broker
 * again.
 */
export function withExitCode(error: unknown): unknown {
  return error instanceof ConfigError ? new CommandError(Exit.usage, error.message, { cause: error }) : error;
}

/** Reads and checks options, environment and file. @throws CommandError (usage) with every problem */
export function configuration(context: Context, flags: BrokerFlags): Configuration {
  const { config: path, stopWithStdin: _, json: __, ...given } = flags;
  const file = path === undefined ? null : readConfigFile(path);
  return withProblemsListed(() => localConfiguration({ flags: given, env: context.env }, file));
}

/** @throws CommandError (usage) in place of a ConfigError */
function withProblemsListed<T>(check: () => T): T {
  try {
    return check();
  } catch (error) {
    if (error instanceof ConfigError)
      throw new CommandError(Exit.usage, `the configuration has errors:\n${error.message.replace(/^/gm, '  ')}`);
    throw error;
  }
}

function readConfigFile(given: string): NamedConfigFile {
  try {
    const path = typedPath(given);
    return { ...parseConfigFile(path, readBoundedFile(path)), path };
  } catch (error) {
    throw new CommandError(Exit.usage, `--config: ${(error as Error).message}`);
  }
}

/** Resolves when standard input closes: the process that started this one has ended. */
function endOf(stdin: NodeJS.ReadableStream): Promise<void> {
  return new Promise((resolve) => {
    for (const event of ['end', 'close', 'error']) stdin.once(event, () => resolve());
    stdin.resume();
  });
}
