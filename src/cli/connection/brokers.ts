import { isRelayWarning } from '../../client/connections/connections.ts';
import { withEnvironment } from '../../client/connections/endpoints.ts';
import { UnreachableError } from '../../client/connections/unreachable-error.ts';
import type { ClientOptions } from '../../client/options.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { type Context, NoBrokerError, rethrowAsUsage } from '../context.ts';
import { note } from '../output/output.ts';
import { addressesIn, DEFAULT_ENDPOINT } from './addresses.ts';
import { type BrokerFlags, chosenContext, contextOptions } from './chosen-context.ts';

/** Time for the first answer. */
const CONNECT_TIMEOUT_MS = 3000;
/** Time without an answer after which the user is notified of what the command waits for. */
const QUIET_MS = 250;

/** How a command reaches the brokers: the options of all clients that it creates. */
export type Brokers = ClientOptions & { readonly endpoints: readonly string[] };

/**
 * Makes the client's options from flags, environment variables and the context in use, in this order. All commands that
 * connect take them from here.
 * @throws CommandError (usage)
 */
export function brokersOf(context: Context, flags: BrokerFlags & { readonly json?: boolean }): Brokers {
  const { endpoint } = flags;
  const chosen = chosenContext(context, flags);
  const saved = chosen === null ? {} : contextOptions(context, chosen);
  const options = withEnvironment(endpoint === undefined ? saved : { ...saved, endpoints: endpoint }, context.env);
  const source = endpointSource(endpoint !== undefined, chosen?.named.name);
  const endpoints = addressesIn(options.endpoints ?? DEFAULT_ENDPOINT, source);
  // The context may have been chosen days ago, in another terminal.
  if (chosen?.by === 'use' && flags.json !== true && context.hasNamedCluster !== true) {
    context.hasNamedCluster = true;
    note(context, `using context ${chosen.named.name}: ${endpoints.join(', ')}`);
  }
  return { ...options, endpoints };
}

/** Names the place where the endpoints came from, for error messages. */
function endpointSource(hasFlag: boolean, contextName: string | undefined): string {
  if (hasFlag) return '--endpoint';
  return contextName === undefined ? 'LEDGERMQ_ENDPOINT' : `context ${contextName}`;
}

/**
 * Creates a client and waits until a broker has answered, so that a command fails within seconds instead of at its own
 * deadline.
 * @param answered waits for the first answer
 * @param context if given, the command prints which addresses it tries when its first connection gets no answer soon
 * @throws CommandError (unreachable), or (usage) if an option is not allowed
 */
export async function connected<C extends { close(): unknown }>(
  brokers: Brokers,
  create: (options: Brokers) => C,
  answered: (client: C, timeoutMs: number) => Promise<unknown>,
  context?: Context,
): Promise<C> {
  const { endpoints } = brokers;
  let client: C | undefined;
  const timer = setTimeout(() => {
    if (context !== undefined && context.hasConnected !== true)
      note(context, `trying ${endpoints.join(', ')} for ${CONNECT_TIMEOUT_MS / 1000} s …`);
  }, QUIET_MS);
  try {
    client = create({ logger: { warn: (text) => warn(text, context) }, ...brokers });
    await answered(client, CONNECT_TIMEOUT_MS);
    if (context !== undefined) context.hasConnected = true;
    return client;
  } catch (error) {
    await client?.close();
    if (error instanceof LedgerError && error.code === 'NO_ROUTE')
      throw new NoBrokerError(endpoints, error instanceof UnreachableError ? error.mistakes : [error.detail]);
    rethrowAsUsage(error);
  } finally {
    clearTimeout(timer);
  }
}

/** A command may create several clients, and each of them finds out that it needs relays. The command says so once. */
function warn(text: string, context?: Context): void {
  if (!isRelayWarning(text)) console.warn(text);
  else if (context !== undefined && context.hasNamedRelay !== true) {
    context.hasNamedRelay = true;
    note(context, text);
  }
}
