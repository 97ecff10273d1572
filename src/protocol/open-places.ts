import type { TopicShare } from './operations/routes.ts';
import { Perm } from './perm.ts';

/** The places of a topic that take sends: those that no drain or move has closed. */
export const openPlaces = (placement: readonly TopicShare[]): TopicShare[] =>
  placement.filter(({ perm }) => perm === undefined || (perm & Perm.write) !== 0);

/** Equal for two placements if they give each key the same queue. */
export const keyLayoutOf = (placement: readonly TopicShare[]): string =>
  JSON.stringify(openPlaces(placement).map(({ brokerName, queues }) => [brokerName, queues]));
