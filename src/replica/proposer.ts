import type { Clock, Timer } from '../io/clock.ts';
import type { Scheduler } from '../io/scheduler.ts';
import type { ClosedGroup, Log } from '../log/types.ts';
import { Gathering } from './gathering.ts';
import { encodeMembership, type GroupMembership, membershipChecksum } from './membership/membership.ts';
import { EntryType, type ProposeRefusal } from './types.ts';

/**
 * With this many groups in flight (closed, not committed), the open group stays open until one of them commits, instead
 * of closing at the end of the turn. So the group size adapts: an idle broker closes a group per turn (low latency),
 * and a busy one gathers what arrives during a disk write, so that single small messages do not take a block each.
 */
export const MAX_GROUPS_IN_FLIGHT = 3;
/** An open group of this size is closed without waiting. */
const EAGER_CLOSE_BYTES = 256 * 1024;
/** A group that has only entries which may wait stays open this long for an urgent one. */
export const MAX_WAIT_MS = 20;

export interface ProposerPorts {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly log: Log;
  /** As in Io. */
  busyMs(): number;
  /** Term in which this replica leads; 0 when it does not lead. */
  leadingTerm(): number;
  canPropose(sizeBytes: number): boolean;
  logTimeMs(): number;
  /**
   * Hands a closed group to Raft; the bytes are already on their way to the disk.
   * @param membership the one in the group, if any
   */
  closed(group: ClosedGroup, membership: GroupMembership | null): void;
}

/** A group that is closed but not committed. */
interface GroupInFlight {
  readonly lastIndex: number;
  readonly closedAtMs: number;
  readonly urgentEntries: number;
}

/** Appends proposals to write groups and decides when a group is closed. */
export class Proposer {
  readonly #ports: ProposerPorts;
  readonly #gathering: Gathering;
  /** Oldest first. */
  #inFlight: GroupInFlight[] = [];
  /** Entries that must not wait: in the open group, and in all uncommitted groups including that one. */
  #urgentOpen = 0;
  #urgentUncommitted = 0;
  #turnEndAwaited = false;
  /** The open group has an entry that must not wait, or its entries have waited long enough. */
  #isUrgent = false;
  #waitTimer: Timer | null = null;
  #gatherTimer: Timer | null = null;
  #beforeClose: (() => void)[] = [];

  constructor(ports: ProposerPorts) {
    this.#ports = ports;
    this.#gathering = new Gathering(() => ports.busyMs());
  }

  /** @param mayWait as in ReplicaApi.propose() */
  propose(
    type: EntryType,
    topicId: number,
    queueId: number,
    bodyChecksum: number,
    body: Uint8Array,
    mayWait = false,
  ): number | ProposeRefusal {
    const { log } = this.#ports;
    if (log.poisoned !== null) return 'poisoned';
    const term = this.#ports.leadingTerm();
    if (term === 0) return 'notLeader';
    if (!this.#ports.canPropose(log.openBytes + body.length)) return 'tooManyUncommitted';

    const index = log.append(type, topicId, queueId, bodyChecksum, body, term, this.#ports.logTimeMs());
    // append() closes a full group by itself. Notify Raft at once: the group's write may end before this turn does, and
    // a group that Raft does not know would stay in the log when leadership ends.
    if (log.hasClosed) this.#handOver();
    if (index === 'full') return 'tooManyUncommitted';
    if (index === 'poisoned') return 'poisoned';

    if (!mayWait) {
      this.#urgentOpen++;
      this.#urgentUncommitted++;
    }

    if (!mayWait || log.openBytes >= EAGER_CLOSE_BYTES) {
      this.hurry();
    } else if (!this.#isUrgent) {
      this.#waitTimer ??= this.#ports.clock.setTimer(MAX_WAIT_MS, () => this.hurry());
    }
    return index;
  }

  /** The open group closes as soon as it may, even if its entries could wait. */
  hurry(): void {
    this.#endWait(this.#ports.log.openBytes > 0);
    if (this.#turnEndAwaited) return;

    this.#turnEndAwaited = true;
    this.#ports.scheduler.endOfTurn(this.#turnEnds);
  }

  readonly #turnEnds = (): void => {
    this.#turnEndAwaited = false;
    this.#closeWhenDue();
  };

  /** As ReplicaApi.beforeGroupCloses(). */
  beforeClose(callback: () => void): void {
    this.#beforeClose.push(callback);
  }

  /** A membership is alone in its group, so that the group's header and first entry are enough to find it. */
  proposeMembership(membership: GroupMembership): number | ProposeRefusal {
    const { log } = this.#ports;
    this.flush();
    const term = this.#ports.leadingTerm();
    if (term === 0) return 'notLeader';

    const body = encodeMembership(membership);
    const checksum = membershipChecksum(body);
    const index = log.append(EntryType.membership, 0, 0, checksum, body, term, this.#ports.logTimeMs());
    if (index === 'full') return 'tooManyUncommitted';
    if (index === 'poisoned') return 'poisoned';

    log.closeGroup();
    this.#handOver(membership);
    return index;
  }

  /** The commit index has advanced, which frees capacity for the next group. */
  committed(commitIndex: number): void {
    const senders = this.#urgentUncommitted;
    let newest: GroupInFlight | null = null;
    while (this.#inFlight.length > 0 && (this.#inFlight[0] as GroupInFlight).lastIndex <= commitIndex) {
      newest = this.#inFlight.shift() as GroupInFlight;
      this.#urgentUncommitted -= newest.urgentEntries;
    }
    if (newest === null) return;

    this.#gathering.committed(this.#ports.clock.monotonicMs() - newest.closedAtMs, senders);
    this.#closeWhenDue();
  }

  /** Closes the open group. Needed before anything that may end this leadership, and for a new leader's no-op. */
  flush(): void {
    const { log } = this.#ports;
    this.#endWait(false);
    this.#endGathering();
    if (this.#ports.leadingTerm() === 0) {
      log.discardOpen();
      return;
    }

    log.closeGroup();
    this.#handOver();
  }

  /** Leadership ended: discards the open group, which was not sent to any replica. */
  reset(): void {
    this.#ports.log.discardOpen();
    this.#inFlight = [];
    this.#urgentOpen = 0;
    this.#urgentUncommitted = 0;
    this.#endWait(false);
    this.#endGathering();
  }

  #endWait(isUrgent: boolean): void {
    this.#isUrgent = isUrgent;
    if (this.#waitTimer !== null) this.#ports.clock.clearTimer(this.#waitTimer);
    this.#waitTimer = null;
  }

  #endGathering(): void {
    if (this.#gatherTimer !== null) this.#ports.clock.clearTimer(this.#gatherTimer);
    this.#gatherTimer = null;
  }

  /** @param membership the one in the newest closed group */
  #handOver(membership: GroupMembership | null = null): void {
    const closed = this.#ports.log.takeClosed();
    for (const group of closed) {
      const closedAtMs = this.#ports.clock.monotonicMs();
      this.#inFlight.push({ lastIndex: group.meta.lastIndex, closedAtMs, urgentEntries: this.#urgentOpen });
      this.#urgentOpen = 0;
      this.#gathering.closed(closedAtMs);

      this.#ports.closed(group, group === closed.at(-1) ? membership : null);
    }
  }

  #closeWhenDue(): void {
    const { openBytes } = this.#ports.log;
    if (openBytes === 0 || !this.#isUrgent) return;

    const waitsForCommit = this.#inFlight.length >= MAX_GROUPS_IN_FLIGHT && openBytes < EAGER_CLOSE_BYTES;
    if (waitsForCommit) return;

    const { clock } = this.#ports;
    const gatherMs = this.#gathering.waitMs(this.#urgentOpen, openBytes, clock.monotonicMs());
    if (gatherMs > 0) {
      this.#gatherTimer ??= clock.setTimer(Math.ceil(gatherMs), this.#gatherTimerFired);
      return;
    }

    for (const callback of this.#beforeClose.splice(0)) callback();
    this.flush();
  }

  readonly #gatherTimerFired = (): void => {
    this.#gatherTimer = null;
    // The group closes at the end of the turn, so that it also gets the requests that the sockets hold.
    if (this.#isUrgent) this.hurry();
  };
}
