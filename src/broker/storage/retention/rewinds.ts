import { queueKey } from '../../admin/topics/state/topics.ts';
import { type PlainCommand, traitsOf } from '../../state/commands.ts';
import type { Groups } from '../../streams/groups/state/groups.ts';

/**
 * Whether applying the command may make a group need messages that count as consumed now: Groups.rewinds counts these
 * once they are applied. Commands with references need no `readsFrom`, because a trim is refused at apply if a
 * reference before it refers to the removed part. Nor does a release: its queues are owned, and an owned queue without
 * an offset counts as not consumed.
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
