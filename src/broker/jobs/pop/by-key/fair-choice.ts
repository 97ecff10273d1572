import { SortedList } from '../../../../base/sorted-list.ts';
import type { QueueState } from '../../../admin/topics/state/topics.ts';
import type { KeyChoice, MayJoin } from './choice.ts';
import type { Job, Key } from './key.ts';
import { byOffer, type JobFilter, type KeyIndex, type Offer } from './key-index.ts';

/** Jobs that a pop may pass over. It bounds the work that leads to no delivery. */
const MAX_PASSED = 32;

/** The best job of one queue for a pop of a fair group. */
export interface Bid {
  readonly queue: QueueState;
  readonly index: KeyIndex;
  readonly filter: JobFilter;
  readonly offer: Offer;
  readonly mayJoin: MayJoin;
}

/** Whether the job needs a command that delivers one checkpoint again. Its answer can then have no other queue. */
const comesAlone = ({ offer, mayJoin }: Bid): boolean => offer.checkpoint !== null && !mayJoin(offer.checkpoint);

export const byBid = ({ offer: a }: Bid, { offer: b }: Bid): number => byOffer(a, b);

/**
 * Chooses the jobs for one pop of a fair group. The pop has `places` for jobs. Each goes to the key that then has the
 * fewest jobs in progress, in whichever queue.
 *
 * One answer cannot hold any mix of jobs. It has a limited number of queues, the messages of a queue lie near each
 * other, and they have had equal attempts. A job that does not fit is passed over, and the next pop begins with it. Its
 * place goes only to a key that has no more jobs in progress than the last one that was due a place. Otherwise it stays
 * empty: a flood of one key, whose jobs always fit together, would get the places of all other keys.
 *
 * For example, a pop has 3 places, key A has 1,000 jobs, and key B has one that does not fit with A's. The places are
 * due to A, B and A. The pop gets 2 jobs of A, and B's place stays empty.
 * @param bids made in this turn, at least one
 * @returns a choice for each queue, that of the best bid first
 */
export function chooseFairly(
  bids: readonly Bid[],
  places: number,
  maxQueues: number,
  newChoice: (bid: Bid) => KeyChoice,
): KeyChoice[] {
  const open = new SortedList(byBid);
  for (const bid of bids) open.add(bid);
  const hasOneQueue = comesAlone(open.first as Bid);
  const choices = new Map<QueueState, KeyChoice>();
  // These jobs are chosen until the loop ends, so that their indexes offer the next ones.
  const passed: (readonly [KeyIndex, Job, ticket: number])[] = [];
  const passedKeys = new Set<Key>();
  let taken = 0;
  // The jobs in progress of the last key that was due a place.
  let level = 0;
  for (let bid = open.first; bid !== undefined && taken < places; bid = open.first) {
    const { queue, index, filter, offer } = bid;
    // The jobs without a key may have got a place in another queue since this offer.
    const fresh = offer.key.isKeyless && taken > 0 ? index.offer(filter) : offer;
    if (fresh === null || byOffer(fresh, offer) !== 0) {
      open.delete(bid);
      if (fresh !== null) open.add({ ...bid, offer: fresh });
      continue;
    }
    const isDue = taken + passed.length < places && passed.length < MAX_PASSED;
    if (isDue) level = offer.inProgress;
    else if (offer.inProgress > level) break;
    open.delete(bid);
    const mayOpen = choices.size === 0 || (!hasOneQueue && !comesAlone(bid) && choices.size < maxQueues);
    const choice = passedKeys.has(offer.key)
      ? undefined
      : (choices.get(queue) ?? (mayOpen ? newChoice(bid) : undefined));
    if (choice?.fits(offer) === true) {
      choice.add(offer);
      choices.set(queue, choice);
      taken++;
    } else if (isDue) {
      passed.push([index, index.choose(offer), offer.ticket]);
      passedKeys.add(offer.key);
    } else continue;
    const next = index.offer(filter);
    if (next !== null) open.add({ ...bid, offer: next });
  }
  for (const [index, job, ticket] of passed.reverse()) index.release(job, ticket);
  return [...choices.values()];
}
