import { LedgerError } from '../../protocol/errors.ts';
import { type ClientCore, isRetried } from '../client-core.ts';

/** Pause between two attempts. Most of them last for the client's requestTimeoutMs. */
export const UNREACHED_PAUSE_MS = 100;

/** Whether a request has failed only because no broker, or no leader, answered it in time. */
export function isUnreached(error: unknown): boolean {
  return error instanceof LedgerError && isRetried(error) && error.code !== 'TOO_MANY';
}

/** Repeats `attempt` until a broker answers, and reports each failure. @throws the first error of another kind */
export async function untilReached(
  core: ClientCore,
  attempt: () => Promise<void>,
  onError: (error: unknown) => void,
): Promise<void> {
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (!isUnreached(error)) throw error;
      onError(error);
    }
    await core.sleep(UNREACHED_PAUSE_MS);
  }
}
