import { assert } from '../base/assert.ts';
import { type CoreState, membershipChanged } from './core-state.ts';
import type { MembershipAt } from './memberships.ts';
import type { AppendRequest, GroupMeta, HeartbeatRequest, SnapshotRequest } from './types.ts';

/**
 * A committed entry of this replica differs from the leader's. Raft excludes this while every replica keeps the entries
 * that it acknowledged, so a disk lost data or a directory was replaced by an old copy. The leader's log is right,
 * because a majority elected it, and this replica must not continue with its own log.
 */
export class LogDiverged extends Error {
  override name = 'LogDiverged';
}

/**
 * The receiver's side of AppendEntries (paper, figure 2), heartbeats and snapshots. The caller has already compared
 * terms.
 */
export class Follower {
  readonly #core: CoreState;
  /**
   * Up to this index the log equals that of this term's leader. Entries after it must not be acknowledged or committed.
   */
  #matchedIndex = 0;
  /** Last index acknowledged to this leader over this connection. */
  #acknowledgedIndex = -1;
  #ackDue: boolean = false;
  /**
   * Highest commit index in an append of this term's leader, even if this log does not reach it yet. -1: no append came
   * yet.
   */
  #leaderCommitIndex = -1;
  #installing: { readonly index: number; readonly lastTerm: number } | null = null;

  constructor(core: CoreState) {
    this.#core = core;
  }

  get isInstalling(): boolean {
    return this.#installing !== null;
  }

  /** Whether this replica has committed up to the leader's commit index, as of the leader's latest append. */
  get holdsCommitted(): boolean {
    return this.#leaderCommitIndex >= 0 && this.#core.commitIndex >= this.#leaderCommitIndex;
  }

  /** Called for a new term: nothing is known about its leader's log. */
  forgetLeader(): void {
    this.#leaderCommitIndex = -1;
    this.#matchedIndex = 0;
    this.#acknowledgedIndex = -1;
    this.#ackDue = false;
  }

  /** The connection broke, and an acknowledgement may be lost with it. So the next append is always answered. */
  connectionLost(): void {
    this.#acknowledgedIndex = -1;
  }

  append(message: AppendRequest): void {
    // A snapshot is replacing the log, so entries cannot be appended. Without an answer the leader retries.
    if (this.#installing !== null || !isWellFormed(message)) return;

    const { log } = this.#core;
    this.#leaderCommitIndex = Math.max(this.#leaderCommitIndex, message.commitIndex);
    if (!this.#holds(message.prevIndex, message.prevTerm)) {
      this.#reject(message);
      return;
    }

    const fresh = this.#firstNotHeld(message.groups);
    if (fresh < message.groups.length) this.#take(message.groups, fresh);
    const lastNew = message.groups.length > 0 ? message.lastIndex : message.prevIndex;
    this.#matchedIndex = Math.max(this.#matchedIndex, Math.min(lastNew, log.lastIndex));

    const commitIndexBefore = this.#core.commitIndex;
    this.#commitTo(message.commitIndex);
    if (fresh < message.groups.length) return; // answered when stored

    // An empty append that only advances the commit index gets no answer: it would tell the leader nothing and double
    // the traffic. That also holds while the entries before it are being written, as on the slower of two followers:
    // stored() answers for them.
    const isAcknowledged = this.#acknowledgedIndex >= Math.min(message.prevIndex, this.#core.storedIndex);
    const onlyCommits = message.groups.length === 0 && this.#core.commitIndex !== commitIndexBefore;
    if (!onlyCommits || !isAcknowledged) this.#ackDue = true;
  }

  heartbeat(message: HeartbeatRequest): void {
    this.#commitTo(message.commitIndex);

    const { outbox, config, term } = this.#core;
    outbox.messages.push({
      type: 'heartbeatResponse',
      from: config.id,
      to: message.from,
      term,
      readContext: message.readContext,
    });
  }

  snapshot(message: SnapshotRequest): void {
    const { log, outbox } = this.#core;
    if (this.#installing !== null) return;

    if (message.index <= this.#core.commitIndex || log.termAt(message.index) === message.lastTerm) {
      // This log already has the snapshot's last entry. The acknowledgement tells the leader where to continue.
      this.#matchedIndex = Math.max(this.#matchedIndex, message.index);
      this.#commitTo(message.index);
      this.#ackDue = true;
      return;
    }

    this.#installing = { index: message.index, lastTerm: message.lastTerm };
    outbox.install = { from: message.from, index: message.index, lastTerm: message.lastTerm };
  }

  installed(index: number, term: number, position: number, membership: MembershipAt | undefined): void {
    const core = this.#core;
    assert(
      this.#installing?.index === index && this.#installing.lastTerm === term,
      `no snapshot at ${index} was asked for`,
    );
    assert(index > core.commitIndex, `snapshot at ${index} would undo commits up to ${core.commitIndex}`);

    this.#installing = null;
    core.log.reset(index, term, position);
    core.storedIndex = index;
    core.commitIndex = index;
    core.memberships.reset(membership);
    membershipChanged(core);

    this.#matchedIndex = index;
    this.#answerSnapshot(index, true);
  }

  installFailed(index: number): void {
    assert(this.#installing?.index === index, `no snapshot at ${index} was asked for`);
    this.#installing = null;
    this.#answerSnapshot(index, false);
  }

  /**
   * More entries are on stable storage: acknowledges those that are also known to equal the leader's. If there are
   * none, it sends nothing, because a new leader would take the message for the answer to its first probe.
   */
  stored(): void {
    const acknowledgeableIndex = Math.min(this.#core.storedIndex, this.#matchedIndex);
    if (acknowledgeableIndex > Math.max(this.#acknowledgedIndex, 0)) this.#ackDue = true;
  }

  /** Sends one cumulative acknowledgement for the whole turn. */
  flush(): void {
    const { outbox, config, term, leader, storedIndex } = this.#core;
    if (!this.#ackDue || leader === 0) return;

    this.#ackDue = false;
    this.#acknowledgedIndex = Math.min(storedIndex, this.#matchedIndex);
    outbox.messages.push({
      type: 'appendResponse',
      from: config.id,
      to: leader,
      term,
      success: true,
      lastIndex: this.#acknowledgedIndex,
      hintTerm: 0,
      rejectedIndex: 0,
    });
  }

  #holds(index: number, term: number): boolean {
    const own = this.#core.log.termAt(index);
    if (index > this.#core.commitIndex) return own === term;

    // The entry is committed, so the leader has the same one (leader completeness). This holds even if retention
    // removed it here.
    if (own !== null && own !== term) {
      throw new LogDiverged(`committed entry ${index} has term ${own} here and ${term} at the leader`);
    }
    return true;
  }

  #firstNotHeld(groups: readonly GroupMeta[]): number {
    const { log, commitIndex } = this.#core;
    for (let at = 0; at < groups.length; at += 1) {
      const group = groups[at] as GroupMeta;
      if (group.lastIndex <= commitIndex) continue;
      // Same index and term: the same entry, so the same group.
      if (log.termAt(group.lastIndex) !== group.term) return at;
    }
    return groups.length;
  }

  #take(groups: readonly GroupMeta[], from: number): void {
    const { log, outbox } = this.#core;
    const first = (groups[from] as GroupMeta).firstIndex;

    let truncateFrom: number | null = null;
    if (first <= log.lastIndex) {
      if (first <= this.#core.commitIndex) {
        throw new LogDiverged(`the leader has another entry than the committed one at ${first}`);
      }

      log.truncateFrom(first);
      const hasMembershipChanged = this.#core.memberships.truncateFrom(first);
      if (hasMembershipChanged) membershipChanged(this.#core);
      this.#core.storedIndex = Math.min(this.#core.storedIndex, first - 1);
      truncateFrom = first;
    }

    for (let at = from; at < groups.length; at += 1) this.#append(groups[at] as GroupMeta);
    outbox.toStore(truncateFrom, from === 0 ? groups : groups.slice(from));
  }

  #append(group: GroupMeta): void {
    this.#core.log.append(group);
    if (group.membership === undefined) return;

    this.#core.memberships.append(group.lastIndex, group.membership);
    membershipChanged(this.#core);
  }

  /**
   * Commits only entries that are known to equal the leader's: a heartbeat may arrive before the entries that it
   * commits.
   */
  #commitTo(index: number): void {
    const known = Math.min(index, this.#matchedIndex);
    if (known <= this.#core.commitIndex) return;

    this.#core.commitIndex = known;
    this.#core.memberships.committed(known);
  }

  /** Fast back-up (paper section 5.3): skip to the last entry here that the leader's log may hold. */
  #reject(message: AppendRequest): void {
    const { log, outbox, config, term } = this.#core;
    const hint = log.lastIndexWithTermAtMost(Math.min(message.prevIndex, log.lastIndex), message.prevTerm);
    // Every leader has all committed entries, so the hint need not be lower than the commit index.
    const hintIndex = Math.max(hint, this.#core.commitIndex);

    outbox.messages.push({
      type: 'appendResponse',
      from: config.id,
      to: message.from,
      term,
      success: false,
      lastIndex: hintIndex,
      hintTerm: log.termAt(hintIndex) ?? 0,
      rejectedIndex: message.prevIndex,
    });
  }

  #answerSnapshot(index: number, success: boolean): void {
    const { outbox, config, term, leader } = this.#core;
    if (leader === 0) return;
    outbox.messages.push({ type: 'snapshotResponse', from: config.id, to: leader, term, index, success });
  }
}

/**
 * Whether the message holds exactly the announced range, in whole and consecutive groups. Other messages come from a
 * faulty peer.
 */
function isWellFormed(message: AppendRequest): boolean {
  const { groups, firstIndex, lastIndex, prevIndex } = message;
  if (groups.length === 0) return lastIndex < firstIndex;

  let next = firstIndex;
  let position = 0;
  let term = message.prevTerm;
  for (const group of groups) {
    if (group.firstIndex !== next || group.lastIndex < next || group.position < position) return false;
    if (group.term < term || group.term > message.term) return false;

    next = group.lastIndex + 1;
    position = group.position + group.sizeBytes;
    term = group.term;
  }

  return firstIndex === prevIndex + 1 && next === lastIndex + 1;
}
