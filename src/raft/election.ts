import type { CoreState } from './core-state.ts';
import { MAX_REPLICAS } from './quorum.ts';
import type { ReplicaId } from './types.ts';

/**
 * After the leader's connection was reset, the followers campaign one after the other in the order of their ids. Each
 * starts this fraction of an election timeout after the previous one. All see the reset at the same moment, and a
 * random delay that is short enough to help often splits the vote (measured: after 4 of 10 kills, each then waiting for
 * a whole election timeout).
 */
const RESET_STAGGER_PART = 0.15;
/** Upper bound of a random addition to that delay, as a fraction of an election timeout. */
const RESET_JITTER_PART = 0.03;
/**
 * After a reset, a failed pre-vote is repeated after this fraction of an election timeout. The first one often arrives
 * before the others have noticed that the leader is gone, and the replica with the best log may be the one that asked
 * too early. A pre-vote uses no term.
 */
const PRE_VOTE_RETRY_PART = 0.15;

/**
 * Election timer, and the rules for votes (paper sections 5.2 and 5.4.1; thesis 9.6 pre-vote, 4.2.3 disruptive
 * servers).
 */
export class Election {
  readonly #core: CoreState;
  /** By replica id: 1 granted, -1 refused, 0 not heard. */
  readonly #votes = new Float64Array(MAX_REPLICAS + 1);
  #deadlineMs = Number.POSITIVE_INFINITY;
  #heardLeaderMs = Number.NEGATIVE_INFINITY;
  /** The last leader's connection was reset or the group is new, and no leader was heard since. */
  #suspected = false;
  /** Start of the apply backlog; infinity: all committed entries are applied. */
  #backlogSinceMs = Number.POSITIVE_INFINITY;
  /** A campaign was postponed for this backlog, and no leader was heard since. */
  #hasPostponed = false;
  /**
   * Index up to which entries may have been acknowledged. A log that ends before it may lack some of them, and gets no
   * vote.
   */
  voteFloor: number | null = null;
  /** Term of the entry at voteFloor: a longer log of an older term may lack that entry, too. 0 = unknown. */
  voteFloorTerm = 0;
  /** The driver called stepDown(): no campaign until allowCampaign(). */
  barred: boolean = false;
  /** This replica stepped down because its disk stalled: no campaign before the disk has caught up. */
  diskStuck: boolean = false;

  constructor(core: CoreState) {
    this.#core = core;
  }

  get dueMs(): number {
    return this.#deadlineMs;
  }

  get isDue(): boolean {
    return this.#core.nowMs >= this.#deadlineMs;
  }

  /** Draws a new election timeout (paper section 5.2: randomised, so that split votes are rare). */
  restartTimer(): void {
    const { config, nowMs } = this.#core;
    this.#deadlineMs = nowMs + config.electionTimeoutMs * (1 + config.random());
  }

  leaderHeard(): void {
    this.#heardLeaderMs = this.#core.nowMs;
    this.#suspected = false;
    this.#hasPostponed = false;
    this.restartTimer();
  }

  setApplyBacklog(hasBacklog: boolean): void {
    this.#backlogSinceMs = hasBacklog ? Math.min(this.#backlogSinceMs, this.#core.nowMs) : Number.POSITIVE_INFINITY;
    if (!hasBacklog) this.#hasPostponed = false;
  }

  get hasLastingBacklog(): boolean {
    return this.#core.nowMs - this.#backlogSinceMs >= this.#core.config.heartbeatIntervalMs;
  }

  /**
   * A leader serves no client before it has applied its whole log. So a replica with a lasting backlog waits until the
   * timers of all others have run out. It waits only once, because its log may be the only one that can win.
   * @returns whether the due campaign was postponed
   */
  postponeForBacklog(): boolean {
    const { config, nowMs, quorum } = this.#core;
    if (this.#hasPostponed || !this.hasLastingBacklog) return false;

    const part = this.#suspected ? RESET_STAGGER_PART * quorum.voters.length : 1;
    this.#hasPostponed = true;
    this.#deadlineMs = nowMs + config.electionTimeoutMs * part;
    return true;
  }

  /**
   * The leader's connection was reset: shortens the election timer. The caller clears `leader`, so that other
   * candidates get votes.
   */
  leaderSuspected(leader: ReplicaId): void {
    const { config, nowMs, quorum } = this.#core;
    this.#suspected = true;

    const rank = quorum.voters.filter((id) => id < config.id && id !== leader).length;
    const part = RESET_STAGGER_PART * rank + RESET_JITTER_PART * config.random();
    this.#deadlineMs = Math.min(this.#deadlineMs, nowMs + config.electionTimeoutMs * part);
  }

  /**
   * While this is true, candidates are refused, so that a replica which cannot hear the live leader does not depose it
   * (thesis 4.2.3).
   */
  get hasLiveLeader(): boolean {
    const { role, leader, nowMs, config } = this.#core;
    if (role === 'leader') return true; // a leader without a quorum steps down by check-quorum
    return leader !== 0 && nowMs - this.#heardLeaderMs < config.electionTimeoutMs;
  }

  get mayCampaign(): boolean {
    const { memberships, config, log } = this.#core;
    if (this.barred || this.diskStuck) return false;
    return memberships.mayLead(config.id, config.isSelf) && this.#reachesFloor(log.lastIndex, log.lastTerm);
  }

  /**
   * Grants a vote only to a log that is at least as up-to-date as this one (paper section 5.4.1). This replica votes
   * even if its log does not have it as a voter: the candidate's log may hold the change that added it, and the
   * candidate may need this vote to win.
   */
  mayGrant(lastIndex: number, lastTerm: number): boolean {
    const { log } = this.#core;
    if (!this.#reachesFloor(lastIndex, lastTerm)) return false;
    return lastTerm > log.lastTerm || (lastTerm === log.lastTerm && lastIndex >= log.lastIndex);
  }

  #reachesFloor(lastIndex: number, lastTerm: number): boolean {
    if (this.voteFloor === null) return true;
    if (this.voteFloorTerm === 0) return lastIndex >= this.voteFloor;
    return lastTerm > this.voteFloorTerm || (lastTerm === this.voteFloorTerm && lastIndex >= this.voteFloor);
  }

  beginRound(preVote: boolean): void {
    const { config, nowMs } = this.#core;
    this.#votes.fill(0);
    this.#votes[config.id] = 1;

    if (preVote && this.#suspected) {
      this.#deadlineMs = nowMs + config.electionTimeoutMs * PRE_VOTE_RETRY_PART * (1 + config.random());
    } else {
      this.restartTimer();
    }
  }

  count(from: ReplicaId, granted: boolean): void {
    // A granted vote is final: a later refusal from the same voter answers an older round.
    if (this.#votes[from] !== 1) this.#votes[from] = granted ? 1 : -1;
  }

  outcome(): 'won' | 'lost' | 'open' {
    return this.#core.quorum.tally(this.#votes);
  }
}
