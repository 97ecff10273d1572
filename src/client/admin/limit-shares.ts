/**
 * A limit has one share for each broker group that takes the topic's sends. Closed groups borrow the first
 * (src/broker/loans).
 */
import { openPlaces } from '../../protocol/open-places.ts';
import type { TopicDescription } from '../../protocol/operations/topics.ts';
import { Op } from '../../protocol/operations.ts';
import { askAll, type GroupPort } from './every-group.ts';

export type Placed = Pick<TopicDescription, 'topic' | 'placement'>;

const TIMEOUT_MS = 2_000;

/** The broker groups with a share. Below feature level 12, a closed one needs its own. */
export async function shareOwners(port: GroupPort, { topic, placement }: Placed): Promise<string[]> {
  const all = placement.map(({ brokerName }) => brokerName);
  const open = openPlaces(placement).map(({ brokerName }) => brokerName);
  if (open.length === all.length || open.length === 0) return all;

  const { answers, failed } = await askAll(all, (name) =>
    port.askLeader(name, Op.topicList, { topics: [topic] }, TIMEOUT_MS),
  );
  if (answers.length === 0 && failed[0] !== undefined) throw failed[0].error;
  return answers.every(({ body }) => body.body.seals === true) ? open : all;
}

export const shareOf = (
  brokerName: string,
  owners: readonly string[],
): { readonly part: number; readonly parts: number } => ({
  part: Math.max(0, owners.indexOf(brokerName)),
  parts: owners.length,
});
