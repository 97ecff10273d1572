import type { Producer } from '../../client/producing/producer.ts';
import type { AsRequest } from '../../client/replies/requests.ts';
import type { Message } from '../../client/types.ts';
import { type Context, usageError } from '../context.ts';
import { write, writeJson } from '../output/output.ts';
import { shownBody, shownMessage } from '../output/show-message.ts';

export interface WaitFlags {
  /** Seconds. */
  readonly wait: number;
  readonly json?: boolean;
}

/** Timers support no longer time. */
const MAX_WAIT_DAYS = 24;
/** Flags that a request cannot have, each with the reason. */
const EXCLUDED = [
  ['delay', '--delay: a request cannot be delayed'],
  ['delayLevel', '--delay-level: a request cannot be delayed'],
  ['deliverAt', '--deliver-at: a request cannot be delayed'],
  ['ttl', '--ttl: a request expires when the wait ends'],
  ['expiresAt', '--expires-at: a request expires when the wait ends'],
  ['dedupKey', '--dedup-key: a duplicate would get no reply'],
] as const;

/** @throws CommandError (usage) */
export function checkWaitFlags(flags: Partial<WaitFlags & Record<(typeof EXCLUDED)[number][0], unknown>>): void {
  if (flags.wait === undefined) return;
  if (flags.wait > MAX_WAIT_DAYS * 86_400) throw usageError(`--wait can be at most ${MAX_WAIT_DAYS}d`);
  for (const [flag, text] of EXCLUDED)
    if (flags[flag] !== undefined) throw usageError(`--wait cannot be combined with ${text}`);
}

/**
 * Sends each body as a request and prints its reply. It sends one at a time, so that each has the whole time, and none
 * follows a failure.
 */
export async function sendRequests(
  context: Context,
  { wait, json }: WaitFlags,
  producer: Producer,
  fields: Omit<Message, 'body'>,
  bodies: AsyncIterable<Message['body']> | Iterable<Message['body']>,
): Promise<void> {
  const timeoutMs = Math.ceil(wait * 1_000);
  for await (const body of bodies) {
    const reply = await producer.request({ ...fields, body } as AsRequest<Message>, { timeoutMs });
    if (json) writeJson(context, shownMessage(reply));
    else {
      const shown = shownBody(reply);
      write(context, `${shown.body ?? `(base64) ${shown.bodyBase64}`}\n`);
    }
  }
}
