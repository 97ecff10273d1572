/**
 * Workers that know no notes would finish a job with `keepResult` without its result, and start one with `after` early.
 */

import type { PopRequest } from '../../../protocol/operations/pops.ts';
import { LevelOf } from '../../settings/state/feature-level.ts';

/** The feature level from which the sender of a pop can work on a marked job queue. */
export function levelForNotes({ knowsNotes, relaysNotes }: PopRequest): number {
  if (knowsNotes === true) return LevelOf.base;
  return relaysNotes === true ? LevelOf.gatewayNotes : Number.POSITIVE_INFINITY;
}

export function remedyForNotes(isAtGateway: boolean): string {
  return isAtGateway
    ? `upgrade all brokers, and raise the feature level to ${LevelOf.gatewayNotes}`
    : 'upgrade it to ledgermq 0.5.0 or newer';
}
