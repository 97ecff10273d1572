/**
 * A limit has one share for each broker group that takes the topic's sends. Closed groups borrow the first
 * (src/broker/rescaling/loans).
 */
import { openPlaces } from '../../protocol/open-places.ts';
import type { TopicDescription } from '../../protocol/operations/topics.ts';

export type Placed = Pick<TopicDescription, 'topic' | 'placement'>;

/** The broker groups with a share. */
export function shareOwners({ placement }: Placed): string[] {
  const open = openPlaces(placement);
  return (open.length === 0 ? placement : open).map(({ brokerName }) => brokerName);
}

export const shareOf = (
  brokerName: string,
  owners: readonly string[],
): { readonly part: number; readonly parts: number } => ({
  part: Math.max(0, owners.indexOf(brokerName)),
  parts: owners.length,
});
