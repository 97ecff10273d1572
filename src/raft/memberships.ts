import { assert } from '../base/assert.ts';
import type { Membership, ReplicaId } from './types.ts';

/** Limit for memberships after the newest one that is known to be committed. A leader proposes one at a time. */
const MAX_UNCOMMITTED = 1024;

export interface MembershipAt {
  /** Index of its entry; 0 for the membership that the group was formed with. */
  readonly index: number;
  readonly membership: Membership;
}

/**
 * Memberships of the group by log index. A membership is in force as soon as its entry is in the log, committed or not
 * (paper section 6). So the newest one in the log is the current one, and a truncation that removes it restores the
 * previous one.
 */
export class Memberships {
  /** By ascending index. The first is the newest one that is known to be committed. */
  readonly #known: MembershipAt[];

  /**
   * @param base the newest membership that is known to be committed
   * @param rest later ones in the log, by ascending index
   */
  constructor(base: MembershipAt, rest: readonly MembershipAt[] = []) {
    this.#known = [base];
    for (const { index, membership } of rest) this.append(index, membership);
  }

  get current(): Membership {
    return this.#last.membership;
  }

  /** Index of the current membership's entry. */
  get index(): number {
    return this.#last.index;
  }

  /**
   * Whether `id` is a voter in the current membership, or in an earlier one whose replacement is not known to be
   * committed. Thesis 4.2.2: a leader that proposed its own removal may have the only log that can win, so it may
   * campaign until the change is committed.
   */
  mayLead(id: ReplicaId, isSelf: (membership: Membership) => boolean = () => true): boolean {
    return this.#known.some(({ membership }) => {
      const isVoter = membership.voters.includes(id) || (membership.outgoing?.includes(id) ?? false);
      return isVoter && isSelf(membership);
    });
  }

  get #last(): MembershipAt {
    return this.#known[this.#known.length - 1] as MembershipAt;
  }

  append(index: number, membership: Membership): void {
    assert(index > this.index, `membership at ${index} is not behind the one at ${this.index}`);
    assert(membership.voters.length > 0, `a membership without voters at ${index}`);
    assert(this.#known.length <= MAX_UNCOMMITTED, 'too many uncommitted memberships');

    this.#known.push({ index, membership });
  }

  /** @returns whether the current membership changed */
  truncateFrom(index: number): boolean {
    const before = this.#known.length;
    while (this.#known.length > 1 && this.index >= index) this.#known.pop();
    assert(this.index < index, `the committed membership at ${this.index} is truncated from ${index}`);
    return this.#known.length < before;
  }

  /** Drops memberships before the newest committed one: no truncation can restore them. */
  committed(commitIndex: number): void {
    while (this.#known.length > 1 && (this.#known[1] as MembershipAt).index <= commitIndex) {
      this.#known.shift();
    }
  }

  /**
   * A snapshot replaced the log. If the snapshot has no membership, the committed one stays. Later memberships are
   * dropped with the log.
   */
  reset(base: MembershipAt = this.#known[0] as MembershipAt): void {
    this.#known.length = 0;
    this.#known.push(base);
  }
}
