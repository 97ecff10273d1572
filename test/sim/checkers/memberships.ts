import type { GroupMembership } from '../../../src/replica/membership/membership.ts';
import { Violation } from './violation.ts';

/** Disk contents that the checker needs. */
export interface MembershipDisks {
  /** Whether the replica's stable storage has exactly this entry, or a snapshot that covers it. */
  holdsMembership(replicaId: number, index: number, checksum: number): boolean;
}

interface Known {
  readonly index: number;
  readonly checksum: number;
  readonly membership: GroupMembership;
}

/**
 * Invariants (Raft paper, section 6): memberships change one at a time, through a joint membership when voters change.
 * The next one is appended only after the previous one is on majorities of all its voter sets. Invariant: a replica
 * that uses an id is the incarnation to which the log assigned that id.
 */
export class MembershipsChecker {
  readonly #disks: MembershipDisks;
  readonly #seen = new Set<string>();
  /** Every membership that was ever on a disk, ascending by index; for each index only the newest. */
  readonly #known: Known[] = [];
  /** For an id, the incarnation that no known membership contradicts, whichever of them is in force. */
  readonly #undisputed = new Map<number, string>();
  #committedIndex = 0;

  constructor(disks: MembershipDisks) {
    this.#disks = disks;
  }

  /** The group as it is formed, before any entry. */
  formed(membership: GroupMembership): void {
    this.#add({ index: 0, checksum: 0, membership });
  }

  get isFormed(): boolean {
    return this.#known[0]?.index === 0;
  }

  /** @param before previous membership in the same log; null if there is none or it was truncated */
  durable(index: number, checksum: number, membership: GroupMembership, before: Known | null): void {
    const name = `${index} ${checksum}`;
    if (this.#seen.has(name)) return;
    this.#seen.add(name);
    this.#add({ index, checksum, membership });
    if (before === null) return;
    const broken = brokenStep(before.membership, membership);
    if (broken !== null) {
      throw new Violation(
        'wrong membership',
        `${describe(membership)} at ${index} follows ${describe(before.membership)}: ${broken}`,
      );
    }
    for (const set of setsOf(before.membership)) {
      const holders = this.#holders(before.index, before.checksum, set);
      if (holders.length * 2 > set.length) continue;
      const who = holders.join(', ') || 'nobody';
      throw new Violation(
        'wrong membership',
        `${describe(membership)} at ${index} is laid while ${describe(before.membership)} at ${before.index} is on the disks of ${who} of ${set.join(', ')} only`,
      );
    }
  }

  #holders(index: number, checksum: number, set: readonly number[]): readonly number[] {
    return set.filter((id) => this.#disks.holdsMembership(id, index, checksum));
  }

  /**
   * Sets of voters that may have committed the entry at `index`: those of the membership in force at that time and of
   * all later ones. The membership that ends a joint one counts as soon as it may be appended: the leader has it in
   * memory before any disk does.
   */
  deciders(index: number): (readonly (readonly number[])[])[] {
    const since = this.#since(index);
    const ends = since.filter((one) => one.membership.outgoing !== null && this.#isKept(one));
    return [...since.map(({ membership }) => setsOf(membership)), ...ends.map(({ membership }) => [membership.voters])];
  }

  committed(index: number): void {
    this.#committedIndex = Math.max(this.#committedIndex, index);
  }

  /**
   * Memberships from the one in force at `index` on. One that only a minority has may be overwritten, so it is not in
   * force yet.
   */
  since(index: number): GroupMembership[] {
    return this.#since(index).map(({ membership }) => membership);
  }

  #since(index: number): readonly Known[] {
    const base = this.#known.findLastIndex((one) => one.index <= index && this.#isKept(one));
    return this.#known.slice(Math.max(0, base));
  }

  #isKept({ index, checksum, membership }: Known): boolean {
    return (
      index === 0 || setsOf(membership).every((set) => this.#holders(index, checksum, set).length * 2 > set.length)
    );
  }

  #add(known: Known): void {
    this.#undisputed.clear();
    const at = this.#known.findLastIndex(({ index }) => index <= known.index);
    const isSame = this.#known[at]?.index === known.index;
    this.#known.splice(isSame ? at : at + 1, isSame ? 1 : 0, known);
  }

  /**
   * Checks the sender of a vote, an acknowledgement or a leader's message: its id must not belong to another data
   * directory.
   */
  speaks(replicaId: number, incarnation: string | null, what: string): void {
    if (incarnation === null || this.#undisputed.get(replicaId) === incarnation) return;
    const isOther = (member: GroupMembership['members'][number]): boolean =>
      member.replicaId === replicaId && member.incarnation !== incarnation;
    if (!this.#known.some(({ membership }) => membership.members.some(isOther))) {
      this.#undisputed.set(replicaId, incarnation);
      return;
    }
    const named = this.since(this.#committedIndex).flatMap(({ voters, learners, outgoing, members }) =>
      [...voters, ...learners, ...(outgoing ?? [])].includes(replicaId)
        ? members.filter((member) => member.replicaId === replicaId)
        : [],
    );
    if (named.length === 0 || named.some((member) => member.incarnation === incarnation)) return;
    throw new Violation(
      'wrong incarnation',
      `directory ${incarnation.slice(0, 8)} says ${what} as replica ${replicaId}, which is ${named.map((member) => member.incarnation.slice(0, 8)).join(' or ')}`,
    );
  }
}

const setsOf = ({ voters, outgoing }: GroupMembership): (readonly number[])[] =>
  outgoing === null ? [voters] : [voters, outgoing];

function brokenStep(before: GroupMembership, next: GroupMembership): string | null {
  const same = (a: readonly number[], b: readonly number[]): boolean => [...a].sort().join() === [...b].sort().join();
  if (next.outgoing !== null) {
    if (before.outgoing !== null) return 'a joint one follows a joint one';
    if (!same(before.voters, next.outgoing)) return 'its outgoing voters are not those of the one before';
    const moved = [
      ...next.voters.filter((id) => !before.voters.includes(id)),
      ...before.voters.filter((id) => !next.voters.includes(id)),
    ];
    return moved.length === 1 ? null : `${moved.length} voters change at once`;
  }
  return same(before.voters, next.voters) ? null : 'voters change without a joint membership between';
}

const describe = ({ voters, learners, outgoing }: GroupMembership): string =>
  `{${voters.join(' ')}${outgoing === null ? '' : ` | ${outgoing.join(' ')}`}${learners.length === 0 ? '' : `, learners ${learners.join(' ')}`}}`;
