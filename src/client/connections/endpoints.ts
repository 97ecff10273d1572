import { readSecretFile } from '../../io/node/secret-file.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { RELAY } from '../options/client-fields.ts';
import type { ClientOptions } from '../options.ts';

const ENDPOINT_VARIABLE = 'LEDGERMQ_ENDPOINT';
const RELAY_VARIABLE = 'LEDGERMQ_RELAY';
export const USER_VARIABLE = 'LEDGERMQ_USER';
const PASSWORD_VARIABLE = 'LEDGERMQ_PASSWORD_FILE';

/**
 * Takes options that are not given from environment variables. An empty variable counts as not set. LedgerClient and
 * the command line both use this function, so a new variable works in both.
 */
export function withEnvironment(
  options: ClientOptions,
  env: Readonly<Record<string, string | undefined>>,
): ClientOptions {
  const endpoints = options.endpoints ?? (env[ENDPOINT_VARIABLE] || undefined);
  const credentials = options.credentials ?? credentialsIn(env);
  const relay = options.relay ?? (env[RELAY_VARIABLE] ? RELAY.read(env[RELAY_VARIABLE], RELAY_VARIABLE) : undefined);
  return {
    ...options,
    ...(endpoints === undefined ? {} : { endpoints }),
    ...(credentials === undefined ? {} : { credentials }),
    ...(relay === undefined ? {} : { relay }),
  };
}

/** The password's file is read at each connect, so that it can be replaced while the program runs. */
function credentialsIn(env: Readonly<Record<string, string | undefined>>): ClientOptions['credentials'] {
  const user = env[USER_VARIABLE] || undefined;
  const path = env[PASSWORD_VARIABLE] || undefined;
  if (user === undefined) {
    if (path === undefined) return undefined;
    throw new LedgerError(
      'BAD_REQUEST',
      `${PASSWORD_VARIABLE} is set, but ${USER_VARIABLE} is not: set it to the name of the user`,
    );
  }
  if (path === undefined) return { user };
  const read = () => ({ user, password: passwordIn(path) });
  read();
  return read;
}

/** @throws LedgerError BAD_REQUEST */
function passwordIn(path: string): string {
  try {
    return readSecretFile(path);
  } catch (error) {
    throw new LedgerError(
      'BAD_REQUEST',
      `${PASSWORD_VARIABLE} names a file that cannot be read: ${(error as Error).message}`,
    );
  }
}

/** Splits a list of addresses. RocketMQ's clients separate them with semicolons. */
export function splitEndpoints(endpoints: string | readonly string[]): string[] {
  const given = typeof endpoints === 'string' ? endpoints.split(/[,;]/) : endpoints;
  return given.map((text) => text.trim()).filter((text) => text !== '');
}

/** @throws LedgerError BAD_REQUEST */
export function parseEndpoints(endpoints: string | readonly string[] = ''): string[] {
  const list = splitEndpoints(endpoints);
  for (const endpoint of list) {
    if (!/^wss?:\/\/.+/i.test(endpoint) || !URL.canParse(endpoint))
      throw new LedgerError(
        'BAD_REQUEST',
        `endpoint ${JSON.stringify(endpoint)} is not an address: write it as ws://host:port, or wss://host:port for TLS`,
      );
  }
  if (list.length === 0)
    throw new LedgerError(
      'BAD_REQUEST',
      `no endpoint is given: set the option endpoints, like 'ws://host:port', or the environment variable ${ENDPOINT_VARIABLE}`,
    );
  return list;
}
