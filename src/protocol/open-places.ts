import type { Place } from './operations/routes.ts';
import { Perm } from './perm.ts';

/** The places of a topic that take sends: those that no drain or move has closed. */
export const openPlaces = (placement: readonly Place[]): Place[] =>
  placement.filter(({ perm }) => perm === undefined || (perm & Perm.write) !== 0);

/** Equal for two placements if they give each key the same queue. */
export const keyLayoutOf = (placement: readonly Place[]): string =>
  JSON.stringify(openPlaces(placement).map(({ brokerName, queues }) => [brokerName, queues]));
