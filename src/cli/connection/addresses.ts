import { splitEndpoints } from '../../client/connections/endpoints.ts';
import { usageError } from '../context.ts';

export const DEFAULT_ENDPOINT = 'ws://127.0.0.1:7460';

/**
 * Splits and checks the addresses of brokers.
 * @param source flag, variable or file that contains them, for errors
 * @throws CommandError (usage)
 */
export function addressesIn(given: string | readonly string[], source: string): string[] {
  const endpoints = splitEndpoints(given);
  for (const one of endpoints) {
    // ws:// needs a port: without one it was forgotten, whereas wss:// means an ingress at 443. A parsed URL omits the
    // default port.
    if (!URL.canParse(one) || !/^wss:\/\/[^/?#]|^ws:\/\/[^/?#]*:\d+([/?#]|$)/i.test(one))
      throw usageError(
        `${source}: ${JSON.stringify(one)} is not an address; write it as ws://host:port, or wss://host:port for TLS`,
      );
  }
  if (endpoints.length === 0)
    throw usageError(`${source}: the address is missing; write it as ws://host:port, or wss://host:port for TLS`);
  return endpoints;
}
