import type { ClientCall } from './client-call.ts';
import type { Request } from './methods.ts';
import { POLL_MS } from './pop-sources.ts';
import { millisecondsOf } from './times.ts';

/** The answer must arrive before the client gives up: messages that it does not get are invisible to others. */
const MIN_ANSWER_MS = 500;
/** The default of all clients. */
const REQUEST_TIMEOUT_MS = 3_000;

/**
 * How long a receive call may wait for messages. A client's deadline is the time of its poll and its request timeout.
 * Early clients, such as Java 5.0.3, send only that sum. Like RocketMQ, the gateway leaves them half of the request
 * timeout for the answer.
 */
export function pollMsOf(
  { longPollingTimeout }: Pick<Request<'receiveMessage'>, 'longPollingTimeout'>,
  { client, timeoutMs }: ClientCall,
): number {
  const askedMs = millisecondsOf(longPollingTimeout);
  if (askedMs !== undefined) return Math.min(askedMs, timeoutMs - MIN_ANSWER_MS);
  const requestMs = millisecondsOf(client.settings?.requestTimeout) ?? REQUEST_TIMEOUT_MS;
  return Math.min(POLL_MS, timeoutMs - Math.max(MIN_ANSWER_MS, requestMs / 2));
}
