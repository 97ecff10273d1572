import { counted } from '../../base/counted.ts';
import type { PopOverview } from '../../client/admin/group-merge.ts';
import type { BlockedKeyRow, GroupBlockedKeys } from '../api/groups.ts';
import type { Cluster } from '../cluster.ts';
import { soon } from '../readings/cached.ts';
import type { Sources } from '../sources.ts';

const TIMEOUT_MS = 500;
/** Ordering keys can have 32 KB. */
const MAX_KEY_CHARACTERS = 200;

/**
 * Adds the keys themselves, which only the messages have. They may contain personal data, so a viewer who only reads
 * gets none.
 */
export async function withKeys(
  { cluster, viewer }: Sources,
  blocked: PopOverview['blocked'],
): Promise<GroupBlockedKeys | null> {
  if (blocked === null) return null;
  const longest = blocked.longest.map(async (row) => {
    return { ...row, key: viewer.isReadOnly ? null : await soon(cluster.clock, keyOf(cluster, row), TIMEOUT_MS, null) };
  });
  return { ...blocked, longest: await Promise.all(longest) };
}

async function keyOf(
  cluster: Cluster,
  { topic, brokerName, queueId, offset }: Omit<BlockedKeyRow, 'key'>,
): Promise<string | null> {
  const { messages } = await cluster.messages.pull({ topic, brokerName, queueId }, offset, {
    maxMessages: 1,
    includeExpired: true,
  });
  const key = messages.find((message) => message.offset === offset && message.hasSoundProperties)?.orderingKey;
  if (key === undefined) return null;
  return key.length > MAX_KEY_CHARACTERS ? `${key.slice(0, MAX_KEY_CHARACTERS)}…` : key;
}

/** @returns null unless blocked keys hold up a queue, or have most of the lag */
export function blockedKeysCause(blocked: GroupBlockedKeys | null, lag: number): string | null {
  const worst = blocked?.longest[0];
  if (blocked === null || worst === undefined) return null;
  const { keys, messages, fullQueues } = blocked;
  if (fullQueues === 0 && 2 * (keys + messages) < lag) return null;
  const { key, topic, attempts, behind, isDependent } = worst;
  const name = key === null ? 'An ordering key' : `The ordering key ${JSON.stringify(key)}`;
  const state = isDependent ? 'waits for other jobs' : `is not done after ${counted(attempts, 'attempt')}`;
  const first = `its first one in ${topic}, which ${state}`;
  const others =
    keys === 1 ? '' : ` In all, ${counted(keys, 'key is', 'keys are')} blocked, with ${counted(messages, 'job')}.`;
  const reach =
    fullQueues === 0
      ? 'Other keys are not blocked.'
      : `No more jobs can wait in ${counted(fullQueues, 'queue')}, so all keys there are blocked.`;
  const remedy = isDependent
    ? 'If its flow needs a job behind it, it never runs: remove it, and give each step its own key.'
    : 'Fix the handler, or lower the attempts in the settings of the queue, so that the job becomes a dead letter.';
  return `${name} is blocked, with ${counted(behind, 'job')} behind ${first}.${others} ${reach} ${remedy}`;
}
