/**
 * Decides what becomes of messages that are visible again.
 *
 * A message that kills its process takes with it all others that the consumer holds, and they come back together. Three
 * rules find it:
 *
 *  1. A message with which two consumers have died is a suspect. A consumer gets one suspect at a time, so suspects
 *     don't kill each other. Other messages continue beside it, and a single crash costs nothing.
 *  2. The last attempt of a suspect is isolated. A handler consumer lets its other handlers end, and reports when it
 *     begins. For the other kinds, the delivery is the beginning.
 *  3. Only a death in isolation makes a dead letter. After any other, the last attempt is repeated.
 *
 * A dead letter lets the later messages of its key pass. So with an order, a consumer without a limit of its own gives
 * up a message only for deaths in a row, however often it has failed.
 */
import { MAX_POP_ATTEMPTS, type PopRequest } from '../../../../protocol/operations/pops.ts';
import { CONSUMER_DIED } from '../../../../protocol/operations/retries.ts';
import { type Checkpoint, Phase } from '../state/checkpoints.ts';

const DEATHS_OF_SUSPECT = 2;
const MAX_SPREAD_MS = 60_000;

export const isSuspect = (deaths: number): boolean => deaths >= DEATHS_OF_SUSPECT;

/** The fields of a pop, as it is served, that limit the deliveries of a message. */
type Limit = Pick<PopRequest, 'maxAttempts' | 'maxDeaths' | 'ordered' | 'byKey'>;

/** @param maxAttempts the setting of the group, which replaces the consumer's limits */
export function withGroupLimit<T extends Limit>(request: T, maxAttempts: number | undefined): T {
  return maxAttempts === undefined ? request : { ...request, maxAttempts, maxDeaths: undefined };
}

/** @returns undefined if all attempts count */
const maxDeathsOf = ({ maxDeaths, ordered, byKey }: Limit): number | undefined =>
  ordered || byKey !== undefined ? maxDeaths : undefined;

/** Whether the message is given up if its consumer dies in this delivery. The counts are those before it. */
function isLast(attempts: number, deaths: number, limit: Limit): boolean {
  const maxDeaths = maxDeathsOf(limit);
  return maxDeaths === undefined ? attempts + 1 >= limit.maxAttempts : deaths + 1 >= maxDeaths;
}

/** @param attempts before the delivery */
export const isIsolated = (attempts: number, deaths: number, limit: Limit): boolean =>
  isSuspect(deaths) && isLast(attempts, deaths, limit);

/** Whether the next delivery of a checkpoint is that of a suspect, provided that its consumer has died. */
export const mayBeSuspect = ({ delivery, isHeld }: Checkpoint): boolean => isSuspect(delivery.deaths + Number(isHeld));

export const oneMore = (attempts: number): number => Math.min(attempts + 1, MAX_POP_ATTEMPTS - 1);

export interface Redelivery {
  readonly isSpent: false;
  /** Of the next delivery, as in a Checkpoint. */
  readonly attempts: number;
  readonly deaths: number;
  readonly isIsolated: boolean;
}

/** The messages become dead letters. */
export interface Spent {
  readonly isSpent: true;
  /** undefined: not known. */
  readonly reason: string | undefined;
}

/**
 * Decides whether the messages of a checkpoint that is visible again get another delivery, or become dead letters.
 * @param hasDied whether the consumer has died, if one held the checkpoint
 */
export function nextStep(
  { attempts, delivery, isHeld }: Checkpoint,
  limit: Limit,
  hasDied: boolean,
): Redelivery | Spent {
  // In a delivery from before feature level 8, a wait for a retry looks like the death of a consumer.
  const isKnown = delivery.sinceMs !== 0;
  const isDeath = isKnown && isHeld && hasDied;
  const counts = isDeath || maxDeathsOf(limit) === undefined;
  const wasLast = counts && isLast(attempts, delivery.deaths, limit);
  if (wasLast && (!isDeath || delivery.phase === Phase.isolated)) {
    const reason = spentReason(isDeath, isHeld);
    return { isSpent: true, reason: isKnown ? reason : undefined };
  }

  const deaths = deathsAfter(delivery.deaths, isDeath, isHeld);
  const next = wasLast ? attempts : oneMore(attempts);
  return { isSpent: false, attempts: next, deaths, isIsolated: isIsolated(next, deaths, limit) };
}

function spentReason(isDeath: boolean, isHeld: boolean): string {
  if (isDeath) return CONSUMER_DIED;
  return isHeld ? 'it was not acknowledged within its invisible time' : 'its last attempt failed';
}

function deathsAfter(deaths: number, isDeath: boolean, isHeld: boolean): number {
  if (isDeath) return deaths + 1;
  return isHeld ? 0 : deaths;
}

/**
 * Additional invisible time for a suspect of a gateway's consumer. Each broker group gives such a consumer one suspect,
 * and without this the suspects that died together would always come back together.
 */
export function spreadMs({ id }: Checkpoint, invisibleMs: number): number {
  const fraction = (Math.imul(id, 0x9e37_79b1) >>> 0) / 2 ** 32;
  return Math.floor(fraction * Math.min(invisibleMs, MAX_SPREAD_MS));
}
