import { splitEndpoints } from '../../client/connections/endpoints.ts';
import type { ClientOptions } from '../../client/options.ts';
import { DialTls } from '../../io/node/dial-tls.ts';
import { readSecretFile } from '../../io/node/secret-file.ts';
import { type Context, programName, usageError } from '../context.ts';
import { DEFAULT_CONTEXT, type NamedContext, readContexts } from './named-contexts.ts';

/** The flags of a command that say how to reach the brokers. */
export interface BrokerFlags {
  readonly endpoint?: string;
  readonly context?: string;
}

/** For the help of commands. */
export const PRECEDENCE = 'Order of precedence: flags, LEDGERMQ_… variables, the context in use, the default address.';

const CONTEXT_VARIABLE = 'LEDGERMQ_CONTEXT';

interface ChosenContext {
  readonly named: NamedContext;
  /** What chose it: the flag, the variable, or `ledgermq context use`. */
  readonly by: '--context' | typeof CONTEXT_VARIABLE | 'use';
}

type Environment = Pick<Context, 'env'>;

/** Whether a flag or a variable names the cluster. An empty variable counts as not set. */
export function namesCluster({ env }: Environment, { endpoint, context }: BrokerFlags): boolean {
  return endpoint !== undefined || context !== undefined || Boolean(env['LEDGERMQ_ENDPOINT'] || env[CONTEXT_VARIABLE]);
}

/**
 * The context that a command uses. null: none, because there is none in use, or because the address comes from a flag
 * or variable. The login of a context is only for its own cluster.
 * @throws CommandError (usage)
 */
export function chosenContext(context: Environment, flags: BrokerFlags): ChosenContext | null {
  if (flags.context !== undefined) return { named: contextNamed(context, flags.context, '--context'), by: '--context' };
  if (flags.endpoint !== undefined) return null;
  const name = context.env[CONTEXT_VARIABLE] || undefined;
  if (context.env['LEDGERMQ_ENDPOINT']) {
    if (name === undefined) return null;
    throw usageError(
      `LEDGERMQ_ENDPOINT and ${CONTEXT_VARIABLE} are both set, and may mean different clusters: unset one of them`,
    );
  }
  if (name !== undefined) return { named: contextNamed(context, name, CONTEXT_VARIABLE), by: CONTEXT_VARIABLE };
  const { current, contexts } = readContexts(context);
  const named = contexts.find((one) => one.name === current);
  return named === undefined ? null : { named, by: 'use' };
}

/** @param source where the name comes from, for errors @throws CommandError (usage) */
export function contextNamed(context: Environment, name: string, source: string): NamedContext {
  if (name === DEFAULT_CONTEXT.name) return DEFAULT_CONTEXT;
  const { contexts } = readContexts(context);
  const found = contexts.find((one) => one.name === name);
  if (found !== undefined) return found;
  const names = [DEFAULT_CONTEXT, ...contexts].map((one) => one.name);
  throw usageError(`${source}: there is no context ${JSON.stringify(name)}; there is ${names.join(', ')}`);
}

/**
 * The options of clients that a context has. Variables take precedence, unless the flag chose it.
 * @throws CommandError (usage)
 */
export function contextOptions({ env }: Environment, { named, by }: ChosenContext): ClientOptions {
  if (by === '--context') return optionsOf(named);
  const hasLogin = Boolean(env['LEDGERMQ_USER'] || env['LEDGERMQ_PASSWORD_FILE']);
  return optionsOf({
    ...named,
    ...(hasLogin ? { user: undefined, passwordFile: undefined } : {}),
    ...(env['LEDGERMQ_CA_FILE'] ? { caFile: undefined } : {}),
  });
}

/** Reads the files of a context, so that an error names the context. @throws CommandError (usage) */
export function optionsOf({ name, endpoint, user, passwordFile, caFile }: NamedContext): ClientOptions {
  const place = `context ${name}`;
  if (caFile !== undefined) {
    try {
      new DialTls({ ca: caFile }, 'the file of the CA');
    } catch (error) {
      throw usageError(`${place}: ${(error as Error).message}`);
    }
  }
  // Read at each connect, so that the password can be replaced while the command runs.
  const login = () => ({ user: user as string, password: passwordIn(passwordFile as string, place) });
  if (user !== undefined) login();
  return {
    endpoints: endpoint,
    ...(user === undefined ? {} : { credentials: login }),
    ...(caFile === undefined ? {} : { tls: { ca: caFile } }),
  };
}

function passwordIn(path: string, place: string): string {
  let password: string;
  try {
    password = readSecretFile(path);
  } catch (error) {
    throw usageError(`${place}: the file of the password cannot be read: ${(error as Error).message}`);
  }
  if (password === '') throw usageError(`${place}: ${path} is empty; write the password into it`);
  return password;
}

/**
 * Says that commands without flags do not reach the local cluster that was just started, because a context is in use.
 * @returns null if they reach it
 */
export function otherTarget(context: Context, endpoints: readonly string[]): string | null {
  try {
    // LEDGERMQ_ENDPOINT may be set in this terminal only.
    const chosen = chosenContext({ env: { ...context.env, LEDGERMQ_ENDPOINT: undefined } }, {});
    if (chosen === null || splitEndpoints(chosen.named.endpoint).some((address) => endpoints.includes(address)))
      return null;
    const { name, endpoint } = chosen.named;
    const remedy =
      chosen.by === 'use' ? `\`${programName(context)} context use default\`` : `\`unset ${CONTEXT_VARIABLE}\``;
    return `Context ${name} is in use: without --endpoint, commands go to ${endpoint}. ${remedy} changes that.`;
  } catch (error) {
    return `Without --endpoint, commands fail: ${(error as Error).message}`;
  }
}
