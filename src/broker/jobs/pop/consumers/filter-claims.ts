import type { Clock } from '../../../../io/clock.ts';
import { POP_CONSUMER_SILENCE_MS, type PopRequest } from '../../../../protocol/operations/pops.ts';
import { truncated } from '../../../admin/diagnosis/filter-watch.ts';
import type { Session } from '../../../requests/session.ts';
import { POLL_GAP_MS } from './consumer-registry.ts';

/** Pairs of consumer and topic. Further consumers are compared with these, but claim nothing. */
const MAX_CLAIMANTS = 100_000;

type Filter = Pick<PopRequest, 'tagHashes' | 'tags' | 'filter'>;
/** A connection, or the id of a consumer that pops through gateways. */
type Claimant = Session | string;

interface Claim {
  filter: Filter;
  /** The consumers that pop with this filter, each with the monotonic ms from which it counts as gone. */
  readonly claimants: Map<Claimant, number>;
}

/**
 * The filter with which each group pops each topic. A consumer acknowledges what its filter rejects, so two with
 * different filters would discard each other's messages. The first filter holds until its last consumer is gone.
 *
 * This is only the leader's memory, so after an election a refused consumer could be the first to claim. To prevent
 * that, its pops say that it was refused, and a new leader gives the other consumers time to claim first.
 */
export class FilterClaims {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  /** By group and topic. sweep() removes the claims that have no claimant left. */
  readonly #claims = new Map<string, Claim>();
  #claimants = 0;
  #sweepMs = 0;
  /**
   * By this time, the consumers that an earlier leader served have asked again or are gone. null before the first pop.
   */
  #completeMs: number | null = null;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** @param endMs when the pop's wait ends @returns why the pop must be refused; null if it has the group's filter */
  claim(session: Session, request: PopRequest, endMs: number): string | null {
    this.#completeMs ??= this.#clock.monotonicMs() + POP_CONSUMER_SILENCE_MS;
    this.sweep();
    const key = keyOf(request.group, request.topic);
    const known = this.#claims.get(key);
    if (request.wasRefused === true && known === undefined && !this.#isComplete) return newLeaderText(request);
    const id = request.consumer?.id;
    const claim = known ?? { filter: request, claimants: new Map() };
    if (!isSame(claim.filter, request)) {
      // An id names one consumer, which may change its filter. A connection can have several.
      for (const [other, untilMs] of claim.claimants)
        if (other !== id && this.#isPresent(other, untilMs)) return conflictText(request, claim.filter, other);
      claim.filter = request;
    }
    const beforeMs = claim.claimants.get(id ?? session);
    if (beforeMs === undefined && this.#claimants >= MAX_CLAIMANTS) return null;
    if (beforeMs === undefined) this.#claimants++;
    // A consumer with an id pops through a gateway, which does not report when the consumer closes. A consumer with
    // another filter is refused until this time, so the time is shorter for those with an id.
    claim.claimants.set(
      id ?? session,
      Math.max(beforeMs ?? 0, endMs + (id === undefined ? POP_CONSUMER_SILENCE_MS : POLL_GAP_MS)),
    );
    if (known === undefined) this.#claims.set(key, claim);
    return null;
  }

  /** The consumer of this connection has closed. */
  release(session: Session, group: string, topic: string): void {
    const claim = this.#claims.get(keyOf(group, topic));
    if (claim?.claimants.delete(session) === true) this.#claimants--;
  }

  /** Forgets the consumers that are gone, unless that was done a short time ago. */
  sweep(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#sweepMs) return;
    this.#sweepMs = nowMs + POLL_GAP_MS;
    for (const [key, { claimants }] of this.#claims) {
      for (const [claimant, untilMs] of claimants)
        if (!this.#isPresent(claimant, untilMs) && claimants.delete(claimant)) this.#claimants--;
      // A new leader keeps a claim without claimants until #completeMs. Such a claim shows that the group's other
      // consumers have been here and have gone, so claim() need not make a refused consumer wait for them.
      if (claimants.size === 0 && (this.#isComplete || this.#claims.size > MAX_CLAIMANTS)) this.#claims.delete(key);
    }
  }

  clear(): void {
    this.#claims.clear();
    this.#claimants = 0;
    this.#completeMs = null;
  }

  get #isComplete(): boolean {
    return this.#clock.monotonicMs() >= (this.#completeMs ?? 0);
  }

  #isPresent(claimant: Claimant, untilMs: number): boolean {
    return this.#clock.monotonicMs() < untilMs && (typeof claimant === 'string' || !claimant.closed);
  }
}

const keyOf = (group: string, topic: string): string => `${group} ${topic}`;
const hasTagsOf = (a: Filter, b: Filter): boolean =>
  b.tagHashes.every((hash, i) => a.tagHashes[i] === hash || a.tagHashes.includes(hash));
const isSame = (a: Filter, b: Filter): boolean => a.filter === b.filter && hasTagsOf(a, b) && hasTagsOf(b, a);

function filterText({ tagHashes, tags, filter }: Filter): string {
  const text = filter ?? tags?.join(' || ') ?? '';
  if (text !== '') return `the filter ${JSON.stringify(truncated(text))}`;
  return tagHashes.length === 0 ? 'no filter' : 'a filter by tags';
}

const newLeaderText = ({ group, topic }: PopRequest): string =>
  `an earlier leader refused this consumer, so consumer group ${group} may still pop ${topic} with another filter. This consumer is served within ${POP_CONSUMER_SILENCE_MS / 1_000} s if no such consumer returns`;

function conflictText(request: PopRequest, claimed: Filter, by: Claimant): string {
  const other = JSON.stringify(typeof by === 'string' ? by : by.clientId);
  const cause = `consumer group ${request.group} pops ${request.topic} with ${filterText(claimed)} (consumer ${other}), and this consumer has ${filterText(request)}`;
  return `${cause}. A message that one filter skips is lost to the whole group: give each filter its own group. During a release, this consumer is served when those with the other filter have stopped`;
}
