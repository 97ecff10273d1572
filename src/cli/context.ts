import { join } from 'node:path';
import { LedgerError } from '../protocol/errors.ts';

/** Exit codes of every command. */
export const Exit = { done: 0, failed: 1, usage: 2, unreachable: 3, timedOut: 4 } as const;
export type Exit = (typeof Exit)[keyof typeof Exit];

/** Passed to a command in place of the process's globals, so that tests can run commands in their own process. */
export interface Context {
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Data only. */
  readonly stdout: NodeJS.WritableStream;
  /** Everything else: progress, advice, errors. */
  readonly stderr: NodeJS.WritableStream;
  readonly stdin: NodeJS.ReadableStream;
  /** Exit code of a command that ends without an exception; a command changes it if it was not successful. */
  exit: Exit;
  /**
   * Set by a command whose main purpose is not its output: it continues when the reader of stdout closes the pipe
   * (`… | head`).
   */
  outlivesReader?: boolean;
  /**
   * Set by a long-running server command: a paused terminal (Ctrl-S) or a slow reader must not block it, so it drops
   * lines instead.
   */
  neverWaits?: boolean;
  /** A broker has answered the command. */
  hasConnected?: boolean;
  /** The command has printed which cluster it uses. */
  hasNamedCluster?: boolean;
  /** The command has printed that it cannot reach the replicas directly. */
  hasNamedRelay?: boolean;
}

/** Ends the command with this exit code and message. */
export class CommandError extends Error {
  override name = 'CommandError';
  readonly exit: Exit;
  constructor(exit: Exit, message: string, options?: ErrorOptions) {
    super(message, options);
    this.exit = exit;
  }
}

/** None of the given addresses answers. */
export class NoBrokerError extends CommandError {
  readonly endpoints: readonly string[];
  /** What answers there instead of a broker, or why a broker was not accepted, by address. */
  readonly mistakes: readonly string[];
  constructor(endpoints: readonly string[], mistakes: readonly string[] = []) {
    super(
      Exit.unreachable,
      `no broker answers at ${endpoints.join(', ')}${mistakes.length === 0 ? '' : ` (${mistakes.join('; ')})`}`,
    );
    this.endpoints = endpoints;
    this.mistakes = mistakes;
  }
}

export function usageError(message: string): CommandError {
  return new CommandError(Exit.usage, message);
}

/** Rethrows BAD_REQUEST as wrong usage, for requests whose fields come from the command line. */
export function rethrowAsUsage(error: unknown): never {
  throw error instanceof LedgerError && error.code === 'BAD_REQUEST' ? usageError(error.detail) : error;
}

/** Maps an error to the command's exit code. */
export function exitOf(error: unknown): Exit {
  if (error instanceof CommandError) return error.exit;
  if (!(error instanceof LedgerError)) return Exit.failed;
  switch (error.code) {
    case 'NO_ROUTE':
    case 'CONNECTION_LOST':
      return Exit.unreachable;
    case 'BAD_NAME':
    case 'BAD_DELAY':
    case 'BAD_FILTER':
      return Exit.usage;
    case 'DEADLINE_EXCEEDED':
    case 'OUTCOME_UNKNOWN':
      return Exit.timedOut;
    case 'RETRIES_EXHAUSTED':
      if (error.causes.length > 0 && error.causes.every((cause) => exitOf(cause) === Exit.unreachable))
        return Exit.unreachable;
      // No broker rejected the request: there was no leader until the delivery deadline.
      return error.causes.every(({ retry }) => retry === 'redirect' || retry === 'unknown')
        ? Exit.timedOut
        : Exit.failed;
    default:
      return Exit.failed;
  }
}

/**
 * How to call the program here, for advice that can be copied into a shell: by the npm script in a checkout, by npx if
 * it is a dependency of the current project, otherwise by its name.
 */
export function programName({ env }: Context, file = import.meta.filename, directory = process.cwd()): string {
  const isStartedByNpm = env['npm_lifecycle_event'] !== undefined;
  if (file.endsWith('.ts')) return isStartedByNpm ? 'npm run -s ledgermq --' : 'ledgermq';
  return isStartedByNpm || file.startsWith(join(directory, 'node_modules')) ? 'npx ledgermq' : 'ledgermq';
}
