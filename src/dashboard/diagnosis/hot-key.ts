import type { GroupQueueRow } from '../api/groups.ts';
import type { Cluster } from '../cluster.ts';
import { soon } from '../readings/cached.ts';

const SAMPLE_MESSAGES = 50;
const SAMPLE_BYTES = 256 * 1024;
/** Fewer messages have the same key by chance. */
export const MIN_MESSAGES = 10;
const TIMEOUT_MS = 300;

/** The most frequent ordering key among some messages of a queue. */
export interface KeySample {
  /** null: none of them has an ordering key */
  readonly key: string | null;
  readonly withKey: number;
  readonly messages: number;
}

/**
 * Looks at the newest messages that wait in a queue.
 * @returns null if they cannot be read soon, such as without the permission
 */
export function sampleKeys(cluster: Cluster, queue: GroupQueueRow): Promise<KeySample | null> {
  return soon(cluster.clock, read(cluster, queue), TIMEOUT_MS, null);
}

async function read(
  cluster: Cluster,
  { topic, brokerName, queueId, end, lag }: GroupQueueRow,
): Promise<KeySample | null> {
  const maxMessages = Math.min(lag, SAMPLE_MESSAGES);
  const { messages } = await cluster.messages.pull({ topic, brokerName, queueId }, end - maxMessages, {
    includeExpired: true,
    maxMessages,
    maxBytes: SAMPLE_BYTES,
  });
  if (messages.length < MIN_MESSAGES) return null;
  const keys = messages.flatMap((message) => (message.hasSoundProperties ? (message.orderingKey ?? []) : []));
  const [most] = [...Map.groupBy(keys, (key) => key).values()].sort((a, b) => b.length - a.length);
  return { key: most?.[0] ?? null, withKey: most?.length ?? 0, messages: messages.length };
}
