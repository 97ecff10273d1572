import { type Need, onTopic } from '../../../protocol/access/actions.ts';
import type { TopicRoute } from '../../../protocol/operations/routes.ts';
import type { TopicRecord } from '../../../routing/records.ts';
import type { PutVerdict } from '../topics/state/topics.ts';

/** A topic as this broker group has it, or as gossip describes it. */
type Known = Pick<TopicRecord, 'incarnation' | 'version' | 'placement'>;

const ANY_CHANGE = ['Create', 'Update', 'Delete'] as const;

/**
 * The permissions for a client's `topicPut`. Other broker groups apply its record when they hear of it by gossip,
 * and they drop their queues if it does not name them. So it needs Delete if it ends queues anywhere, whatever it
 * changes here.
 * @param verdict what the record changes in this group
 * @param here the topic in this group
 * @param route the topic by gossip
 */
export function needsOfRecord(
  record: TopicRecord,
  verdict: PutVerdict,
  brokerName: string,
  here: TopicRecord | null,
  route: TopicRoute | undefined,
): readonly [Need, ...Need[]] {
  const { name } = record;
  // The record changes nothing here.
  if (verdict === 'done') return [onTopic(name, ANY_CHANGE)];
  if (record.deleted || !isPlaced(record, brokerName)) return [onTopic(name, 'Delete')];
  if (verdict !== 'make' && verdict !== 'change') return [onTopic(name, ANY_CHANGE)];
  const change = onTopic(name, verdict === 'make' ? 'Create' : 'Update');
  const heard = route === undefined ? [] : [{ ...route, incarnation: route.topicId }];
  return endsOthers(record, here === null ? heard : [here, ...heard]) ? [change, onTopic(name, 'Delete')] : [change];
}

/** Whether the record deletes the queues of another broker group, or replaces another topic of the same name. */
function endsOthers(record: TopicRecord, known: readonly Known[]): boolean {
  const same = known.filter(({ incarnation }) => incarnation === record.incarnation);
  // A later version of a topic that this group has not heard of: what it changes is unknown.
  if (same.length === 0) return known.length > 0 || record.version > 1;
  return same.some(
    (old) => record.version >= old.version && !old.placement.every((place) => isPlaced(record, place.brokerName)),
  );
}

function isPlaced({ placement }: Pick<TopicRecord, 'placement'>, brokerName: string): boolean {
  return placement.some((place) => place.brokerName === brokerName);
}
