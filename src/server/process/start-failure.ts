import { type BrokerConfig, ConfigError } from '../../config.ts';
import { LogForeign } from '../../log/errors.ts';

const FORBIDDEN = 'the user of this process must be able to read and write all of it; change its owner or permissions';
const NOT_A_DIRECTORY = 'it is not a directory; correct the path';

/** Errors of the data directory that stay until an operator acts, with their remedies. */
const DIRECTORY_FAULTS: Readonly<Record<string, string>> = {
  EACCES: FORBIDDEN,
  EPERM: FORBIDDEN,
  EROFS:
    'its file system is read-only for this process; mount it for writing, or allow it in the unit of systemd (ReadWritePaths)',
  ENOTDIR: NOT_A_DIRECTORY,
  ELOOP: NOT_A_DIRECTORY,
  ENAMETOOLONG: NOT_A_DIRECTORY,
};

/**
 * Adds cause and remedy to the error of a start. A fault that stays until somebody acts becomes a ConfigError. Others
 * may pass by themselves: a port or directory that is in use, an address that the machine does not have yet, a full
 * disk.
 */
export function explainStart(error: unknown, config: Pick<BrokerConfig, 'host' | 'port' | 'dataDir'>): unknown {
  if (error instanceof LogForeign) return new ConfigError([error.message], { cause: error });
  if (!(error instanceof Error)) return error;
  const { code = '', path, syscall } = error as NodeJS.ErrnoException;
  if (path === undefined) return explainListening(error, config);
  const remedy =
    code === 'ENOENT' && syscall === 'mkdir' ? 'it cannot be created there; correct the path' : DIRECTORY_FAULTS[code];
  if (remedy === undefined) return error;
  return new ConfigError([`dataDir ${config.dataDir} cannot be used (${error.message}): ${remedy}`], { cause: error });
}

/** Adds the setting to change to an error of opening a port. Other errors are returned as they are. */
function explainListening(error: NodeJS.ErrnoException, { host, port }: Pick<BrokerConfig, 'host' | 'port'>): Error {
  const advice = adviceFor(error, host, port);
  if (advice === null) return error;
  const message = `${error.message}; ${advice}`;
  // A port may become free, and an address may be assigned later in the boot. A missing right stays.
  return error.code === 'EACCES' ? new ConfigError([message], { cause: error }) : new Error(message, { cause: error });
}

function adviceFor({ code, syscall }: NodeJS.ErrnoException, host: string, port: number): string | null {
  if (syscall === 'getaddrinfo' || code === 'EADDRNOTAVAIL')
    return `the setting host (${host}) must be an address of this machine; give the address that others use in advertisedHost`;
  if (syscall !== 'listen' && syscall !== 'bind') return null;
  const needed = `this replica needs the ports ${port} to ${port + 2} (setting port)`;
  if (code === 'EADDRINUSE') return `${needed}: stop the program that has one of them, or choose another port`;
  return code === 'EACCES' ? `${needed}, and this user may not open them: choose a port above 1023` : null;
}
