import { queueKey } from '../../admin/topics/state/topics.ts';
import { type PlainCommand, traitsOf } from '../../state/commands.ts';
import type { Groups } from '../../streams/groups/state/groups.ts';

/**
 * Whether applying the command may make a group need messages that count as consumed now, as a reset of its offsets
 * does. Retention asks this of all commands in flight before it deletes consumed messages early. `Groups.rewinds`
 * counts such commands once they are applied.
 *
 * Two kinds of commands need no `readsFrom`. One has references: apply refuses a trim if a new reference points into
 * the removed part. The other releases a member's queues: they are owned, and an owned queue without an offset counts
 * as not consumed.
 */
export function mayRewind(command: PlainCommand, groups: Groups): boolean {
  const { readsFrom } = traitsOf(command);
  if (typeof readsFrom !== 'function') return readsFrom === 'anywhere';
  // A commit below the group's offset counts, too: an earlier entry in flight may delete the group, and the commit then
  // creates it again.
  return readsFrom(command).some(
    ({ group, topicId, queueId, offset }) =>
      offset < (groups.named(group)?.offsets.get(queueKey(topicId, queueId)) ?? Number.POSITIVE_INFINITY),
  );
}
