import { assert } from '../base/assert.ts';
import { type CoreState, membershipChanged } from './core-state.ts';
import { Progress } from './progress.ts';
import { MAX_REPLICAS } from './quorum.ts';
import { ReadQueue } from './read-index.ts';
import type { AppendResponse, GroupMeta, HeartbeatResponse, PeerStatus, ReplicaId, SnapshotResponse } from './types.ts';

const NO_GROUPS: readonly GroupMeta[] = [];

/**
 * One term of leadership: replication, commit index, check-quorum, reads, transfer. Ends with the term or when the
 * leader steps down.
 */
export class Leader {
  readonly #core: CoreState;
  #peers: readonly Progress[] = [];
  readonly #byId: (Progress | undefined)[] = [];
  /**
   * By replica id: the acknowledged index that counts towards a commit. May be below the peer's matchIndex; see
   * connectionLost().
   */
  readonly #match = new Float64Array(MAX_REPLICAS + 1);
  readonly #scratch = new Float64Array(MAX_REPLICAS + 1);
  readonly #reads = new ReadQueue();
  /**
   * First index of this term. A commit by counting replicas (paper section 5.4.2) and reads need an entry at or after
   * it.
   */
  readonly #termStartIndex: number;
  #heartbeatAtMs: number;
  #heartbeatDue: boolean = true;
  #transferTo: ReplicaId = 0;
  #transferDeadlineMs = 0;
  /** storedIndex at the last tick at which it had moved or no write was pending. */
  #storedSeen = 0;
  #storedSeenMs: number;

  constructor(core: CoreState) {
    this.#core = core;
    this.#termStartIndex = core.log.lastIndex + 1;
    this.#heartbeatAtMs = core.nowMs + core.config.heartbeatIntervalMs;
    this.#storedSeenMs = core.nowMs;
    this.membershipChanged();
  }

  /**
   * Keeps progress for remaining peers, starts probing new ones, and drops removed ones so that their acknowledgements
   * no longer count towards a quorum.
   */
  membershipChanged(): void {
    const { config, others, memberships, log, nowMs } = this.#core;
    const { learners } = memberships.current;

    this.#peers = others.map(
      (id) => this.#byId[id] ?? new Progress(id, false, log.lastIndex + 1, config.maxInflightMessages, nowMs),
    );
    this.#byId.length = 0;
    for (const peer of this.#peers) {
      this.#byId[peer.id] = peer;
      peer.learner = learners.includes(peer.id);
    }

    for (let id = 0; id < this.#match.length; id++) {
      if (this.#byId[id] === undefined) this.#match[id] = 0;
    }
    if (this.#transferTo !== 0 && !this.#core.quorum.isVoter(this.#transferTo)) this.#transferTo = 0;

    this.advanceCommit();
    // The remaining voters may all have answered the open read round. No further response would finish it then, and
    // later reads would hang.
    this.#finishReads();
  }

  /**
   * One change at a time (thesis 4.1), and only after an entry of this term is committed (the published correction):
   * otherwise alternating leaders could commit memberships whose majorities don't overlap.
   */
  get mayChangeMembership(): boolean {
    const { commitIndex, memberships } = this.#core;
    return this.#transferTo === 0 && commitIndex >= this.#termStartIndex && memberships.index <= commitIndex;
  }

  /** Whether a committed membership no longer has this replica as a voter, so that it must step down. */
  get isRemoved(): boolean {
    const { quorum, config, memberships, commitIndex } = this.#core;
    return !quorum.isVoter(config.id) && memberships.index <= commitIndex;
  }

  get transferTarget(): ReplicaId {
    return this.#transferTo;
  }

  /**
   * @returns why the leader must step down, or 'ok'. 'quorumSilent': no quorum answered for an election timeout.
   * 'diskStuck': this replica's disk completed none of its pending writes for as long, which delays all clients. The
   * only voter has no successor, so it stays.
   */
  tick(): 'ok' | 'quorumSilent' | 'diskStuck' {
    const { nowMs, config, storedIndex, log, quorum } = this.#core;
    if (!this.quorumFresh(nowMs)) return 'quorumSilent';

    const isOnlyVoter = quorum.voters.length === 1 && quorum.isVoter(config.id);
    const isDiskKeepingUp = storedIndex === log.lastIndex || storedIndex !== this.#storedSeen;
    if (isOnlyVoter || isDiskKeepingUp) {
      this.#storedSeen = storedIndex;
      this.#storedSeenMs = nowMs;
    } else if (nowMs - this.#storedSeenMs >= config.electionTimeoutMs) {
      return 'diskStuck';
    }

    // Thesis 3.10: a transfer is abandoned after an election timeout, so that the leader accepts proposals again.
    if (this.#transferTo !== 0 && nowMs >= this.#transferDeadlineMs) this.#transferTo = 0;

    if (nowMs >= this.#heartbeatAtMs) {
      this.#heartbeatDue = true;
      this.#heartbeatAtMs = nowMs + config.heartbeatIntervalMs;
    }
    return 'ok';
  }

  /** The earliest of the deadlines that tick() checks. */
  get dueMs(): number {
    const { config, storedIndex, log } = this.#core;
    const quorumDeadlineMs = this.#quorumHeardMs(Number.POSITIVE_INFINITY) + config.electionTimeoutMs;

    let dueMs = Math.min(this.#heartbeatAtMs, quorumDeadlineMs);
    if (storedIndex !== log.lastIndex) dueMs = Math.min(dueMs, this.#storedSeenMs + config.electionTimeoutMs);
    return this.#transferTo === 0 ? dueMs : Math.min(dueMs, this.#transferDeadlineMs);
  }

  quorumFresh(nowMs: number): boolean {
    return this.#quorumHeardMs(nowMs) > nowMs - this.#core.config.electionTimeoutMs;
  }

  /** Time since which a quorum was heard, if this replica counts as heard at `ownMs`. */
  #quorumHeardMs(ownMs: number): number {
    const { config, quorum } = this.#core;
    for (const peer of this.#peers) this.#scratch[peer.id] = peer.lastContactMs;
    this.#scratch[config.id] = ownMs;
    return quorum.reached(this.#scratch);
  }

  /** Bytes in the log that are not committed yet. */
  get uncommittedBytes(): number {
    const { log, commitIndex } = this.#core;
    return commitIndex === log.lastIndex ? 0 : log.endPosition - log.positionAtOrBelow(commitIndex + 1);
  }

  canPropose(sizeBytes: number): boolean {
    const { log, commitIndex, config } = this.#core;
    if (log.lastIndex < this.#termStartIndex) return true; // without this term's no-op no entry of older terms commits
    if (this.#transferTo !== 0) return false;

    if (commitIndex === log.lastIndex) return true;
    if (this.uncommittedBytes + sizeBytes > config.maxUncommittedBytes) return false;
    // Truncation needs exact group starts, so the uncommitted tail must fit into the index's exact window.
    return log.exactGroupsAfter(commitIndex) < log.exactCapacity >> 1;
  }

  propose(group: GroupMeta): boolean {
    if (group.term !== this.#core.term) assert(false, `proposal of term ${group.term} in term ${this.#core.term}`);

    // The wait for an idle disk begins with this group, however long ago the last tick was.
    if (this.#core.storedIndex === this.#core.log.lastIndex) this.#storedSeenMs = this.#core.nowMs;

    // No limits apply here: the CommitLog already holds the group. canPropose() checks them before it is created.
    this.#core.log.append(group);
    if (group.membership !== undefined) {
      assert(this.mayChangeMembership, `a second change of membership at ${group.firstIndex}`);
      this.#core.memberships.append(group.lastIndex, group.membership);
      membershipChanged(this.#core);
      this.membershipChanged();
    }
    return true;
  }

  /**
   * Advances the commit index to the last entry that a majority has stored, this replica included, if that entry is of
   * this term.
   */
  advanceCommit(): void {
    const core = this.#core;
    this.#match[core.config.id] = core.storedIndex;
    const index = core.quorum.reached(this.#match);
    if (index <= core.commitIndex || index < this.#termStartIndex) return;

    core.commitIndex = index;
    core.memberships.committed(index);
  }

  appendResponse(message: AppendResponse): void {
    const peer = this.#heard(message.from);
    if (peer === undefined) return;
    if (message.success) this.#acknowledged(peer, message.lastIndex);
    else this.#rejected(peer, message);
  }

  heartbeatResponse(message: HeartbeatResponse): void {
    const peer = this.#heard(message.from);
    if (peer === undefined) return;

    const { nowMs, config, log } = this.#core;
    // After a heartbeat interval without progress the answer to a probe counts as lost, so the probe may be sent again.
    if (nowMs - peer.progressMs >= config.heartbeatIntervalMs) peer.waiting = false;

    if (message.readContext > peer.readRound) {
      peer.readRound = message.readContext;
      this.#finishReads();
    }

    if (peer.state === 'snapshot' && nowMs - peer.snapshotSentMs >= config.electionTimeoutMs) {
      this.#requestSnapshot(peer);
    }

    const isBehind = peer.state === 'replicate' && peer.matchIndex < log.lastIndex;
    if (isBehind && nowMs - peer.progressMs >= config.heartbeatIntervalMs) {
      peer.nudgeDue = true;
      peer.progressMs = nowMs;
    }

    if (peer.id === this.#transferTo) this.#finishTransfer(peer);
  }

  snapshotResponse(message: SnapshotResponse): void {
    const peer = this.#heard(message.from);
    if (peer === undefined || peer.state !== 'snapshot' || message.index !== peer.snapshotIndex) return;

    if (message.success) {
      this.#acknowledged(peer, message.index);
    } else {
      // The retry waits for a later heartbeat response, because the reason for the failure may persist.
      peer.becomeProbe(message.index);
      peer.waiting = true;
      peer.progressMs = this.#core.nowMs;
    }
  }

  readIndex(context: number): void {
    // Until an entry of this term is committed, the commit index may be lower than that of earlier leaders, and a read
    // could be stale.
    const isQueued = this.#core.commitIndex >= this.#termStartIndex && this.#reads.add(context);
    if (!isQueued) this.#core.outbox.reads.push({ context, index: null });
  }

  transfer(to: ReplicaId): boolean {
    const peer = this.#byId[to];
    if (peer === undefined || !this.#core.quorum.isVoter(to) || this.#transferTo !== 0) return false;

    this.#transferTo = to;
    this.#transferDeadlineMs = this.#core.nowMs + this.#core.config.electionTimeoutMs;
    this.#finishTransfer(peer);
    return true;
  }

  /** Hands leadership to the voter with the highest matchIndex, without waiting for it to catch up. */
  handOver(): void {
    let best: Progress | null = null;
    for (const peer of this.#peers) {
      if (!this.#core.quorum.isVoter(peer.id)) continue;
      if (best === null || peer.matchIndex > best.matchIndex) best = peer;
    }

    if (best !== null) this.#sendTimeoutNow(best);
  }

  /**
   * Messages in flight to `id` are lost. If its process died, the end of its log may be lost too, and after its restart
   * it asks the other replicas whether they have that end. So it does not count towards a commit until it acknowledges
   * again. A peer that was not replicating is probed at the same index as before.
   */
  connectionLost(id: ReplicaId): void {
    const peer = this.#byId[id];
    if (peer === undefined) return;

    peer.becomeProbe(peer.state === 'replicate' ? peer.matchIndex + 1 : peer.nextIndex);
    this.#match[id] = 0;
  }

  stop(): void {
    this.#reads.refuseAll(this.#core.outbox.reads);
  }

  progress(): PeerStatus[] {
    return this.#peers.map((peer) => peer.status());
  }

  /** Called at the end of a turn: queues all messages that may be sent. */
  flush(): void {
    this.#beginReads();

    for (const peer of this.#peers) {
      if (this.#heartbeatDue) this.#sendHeartbeat(peer);
      if (peer.state === 'probe') this.#probe(peer);
      else if (peer.state === 'replicate') this.#replicate(peer);
    }
    this.#heartbeatDue = false;
  }

  #heard(id: ReplicaId): Progress | undefined {
    const peer = this.#byId[id];
    if (peer !== undefined) peer.lastContactMs = this.#core.nowMs;
    return peer;
  }

  #acknowledged(peer: Progress, lastIndex: number): void {
    if (lastIndex > this.#core.log.lastIndex) return; // from a faulty peer: the leader has no such entry

    const hasAdvanced = peer.acknowledged(lastIndex);
    if (peer.state === 'probe' && lastIndex >= peer.matchIndex) peer.becomeReplicate();
    if (peer.state === 'snapshot' && peer.matchIndex >= peer.snapshotIndex) peer.becomeReplicate();
    if (!hasAdvanced && lastIndex <= (this.#match[peer.id] as number)) return;

    peer.progressMs = this.#core.nowMs;
    this.#match[peer.id] = lastIndex;
    this.advanceCommit();
    if (peer.id === this.#transferTo) this.#finishTransfer(peer);
  }

  #rejected(peer: Progress, message: AppendResponse): void {
    const answersProbe = peer.state === 'probe' && peer.waiting && message.rejectedIndex === peer.probedIndex;
    if (message.rejectedIndex <= peer.matchIndex) {
      // Either a stale rejection, or the peer lost acknowledged entries because the end of its log was damaged. Only an
      // answer to the current probe proves the loss.
      if (!answersProbe) return;
      peer.lost();
      this.#match[peer.id] = 0;
    }

    if (peer.state === 'replicate') {
      peer.becomeProbe(peer.matchIndex + 1);
    } else if (answersProbe) {
      const { log } = this.#core;
      const agreed = log.lastIndexWithTermAtMost(message.lastIndex, message.hintTerm);
      const hintedNextIndex = Math.min(message.rejectedIndex, agreed + 1);
      peer.becomeProbe(Math.max(peer.matchIndex + 1, hintedNextIndex));
    }
  }

  #beginReads(): void {
    if (!this.#reads.canBegin) return;

    this.#reads.begin(this.#core.commitIndex);
    this.#heartbeatDue = true;
    this.#finishReads();
  }

  #finishReads(): void {
    const round = this.#reads.openRound;
    if (round === 0) return;

    for (const peer of this.#peers) this.#scratch[peer.id] = peer.readRound;
    this.#scratch[this.#core.config.id] = round;
    if (this.#core.quorum.reached(this.#scratch) >= round) this.#reads.finish(this.#core.outbox.reads);
  }

  #finishTransfer(peer: Progress): void {
    if (peer.matchIndex === this.#core.log.lastIndex) this.#sendTimeoutNow(peer);
  }

  #sendTimeoutNow(peer: Progress): void {
    const { outbox, config, term } = this.#core;
    outbox.messages.push({ type: 'timeoutNow', from: config.id, to: peer.id, term });
  }

  #sendHeartbeat(peer: Progress): void {
    const { outbox, config, term, commitIndex } = this.#core;
    const usable = Math.min(peer.matchIndex, commitIndex);
    peer.sentCommit = Math.max(peer.sentCommit, usable);

    outbox.messages.push({
      type: 'heartbeatRequest',
      from: config.id,
      to: peer.id,
      term,
      commitIndex: usable,
      readContext: this.#reads.openRound,
    });
  }

  #probe(peer: Progress): void {
    const { log, config, nowMs } = this.#core;
    // A term's first probe waits for the no-op, so that it carries it. The driver appends the no-op in the same turn.
    if (peer.waiting || log.lastIndex < this.#termStartIndex) return;
    if (peer.nextIndex < log.firstIndex) {
      this.#requestSnapshot(peer);
      return;
    }

    const from = log.boundaryAtOrBelow(peer.nextIndex);
    peer.waiting = true;
    peer.progressMs = nowMs;
    peer.probedIndex = from - 1;

    const to = from > log.lastIndex ? from - 1 : log.rangeEnd(from, config.maxAppendBytes);
    this.#sendAppend(peer, from, to);
  }

  #replicate(peer: Progress): void {
    const { log, config, commitIndex } = this.#core;

    let sent = false;
    while (peer.nextIndex <= log.lastIndex && !peer.windowIsFull) {
      if (peer.nextIndex < log.firstIndex) {
        this.#requestSnapshot(peer);
        return;
      }

      // For a slow follower, nextIndex may be older than the exact window and is rounded down. The follower ignores
      // groups that it has.
      const from = log.boundaryAtOrBelow(peer.nextIndex);
      const capacityBytes = config.maxInflightBytes - peer.inflightBytes;
      const maxBytes = Math.min(config.maxAppendBytes, Math.max(capacityBytes, 0));
      const to = log.rangeEnd(from, maxBytes);
      const sizeBytes = log.rangeBytes(from, to);
      // A single group larger than the window is sent when no other message is in flight.
      if (sizeBytes > capacityBytes && peer.inflightMessages > 0) break;

      this.#sendAppend(peer, from, to);
      peer.sent(to, sizeBytes);
      sent = true;
    }

    const usable = Math.min(commitIndex, peer.nextIndex - 1);
    if (!sent && (peer.nudgeDue || usable > peer.sentCommit)) {
      if (peer.nextIndex < log.firstIndex) this.#requestSnapshot(peer);
      else this.#sendAppend(peer, peer.nextIndex, peer.nextIndex - 1);
    }
    peer.nudgeDue = false;
  }

  #sendAppend(peer: Progress, firstIndex: number, lastIndex: number): void {
    const { outbox, config, term, log, commitIndex } = this.#core;
    const prevTerm = log.termAt(firstIndex - 1);
    if (prevTerm === null) assert(false, `no term is known at ${firstIndex - 1}`);

    peer.sentCommit = Math.max(peer.sentCommit, Math.min(commitIndex, lastIndex));
    outbox.messages.push({
      type: 'appendRequest',
      from: config.id,
      to: peer.id,
      term,
      prevIndex: firstIndex - 1,
      prevTerm,
      firstIndex,
      lastIndex,
      commitIndex,
      groups: NO_GROUPS,
    });
  }

  #requestSnapshot(peer: Progress): void {
    const { outbox, config, term, log, nowMs } = this.#core;
    peer.becomeSnapshot(log.startIndex, nowMs);

    outbox.messages.push({
      type: 'snapshotRequest',
      from: config.id,
      to: peer.id,
      term,
      index: log.startIndex,
      lastTerm: log.startTerm,
    });
  }
}
