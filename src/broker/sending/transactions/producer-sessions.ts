import { hasFairCapacity } from '../../../base/fair-share.ts';
import { hostOf } from '../../../base/host-port.ts';
import type { Task } from '../../../base/task.ts';
import type { Clock } from '../../../io/clock.ts';
import type { Scheduler } from '../../../io/scheduler.ts';
import type { Session } from '../../requests/session.ts';

/** One connection in one producer group. */
interface Member {
  readonly group: string;
  readonly session: Session;
  /** The user, or without a login the host. */
  readonly owner: string;
  /** When its last heartbeat arrived, in monotonic time. */
  heardMs: number;
  /**
   * The producer has declared that it can tell the outcome of every transaction sooner or later. For
   * TRANSACTION_WAIT_MS, the answer `unknown` then does not use up the checks after which the leader gives up on a
   * transaction of this producer group (`transaction-checks.ts`).
   */
  waitForOutcome: boolean;
}

/**
 * The connections over which the leader can ask producer groups for the outcomes of transactions
 * (transaction-checks.ts). They are only in the leader's memory; a new leader learns them from the next heartbeats. A
 * member goes when it leaves, disconnects, or stays silent.
 *
 * There are at most `maxMembers`: further connections are not asked. A user, or a host without a login, that has more
 * than half of them cannot use the last tenth.
 */
export class ProducerSessions {
  readonly #clock: Clock;
  readonly #scheduler: Scheduler;
  readonly #timeoutMs: number;
  readonly #maxMembers: number;
  /** The member that is asked next is the first one. */
  readonly #byGroup = new Map<string, Set<Member>>();
  readonly #bySession = new Map<Session, Map<string, Member>>();
  /** The member that has been silent for the longest time is the first one. */
  readonly #members = new Set<Member>();
  /** Number of members by owner. */
  readonly #owned = new Map<string, number>();
  #isSweeping = false;

  /** @param timeoutMs a member that was silent for longer is not asked */
  constructor(clock: Clock, scheduler: Scheduler, timeoutMs: number, maxMembers: number) {
    this.#clock = clock;
    this.#scheduler = scheduler;
    this.#timeoutMs = timeoutMs;
    this.#maxMembers = maxMembers;
  }

  get size(): number {
    return this.#members.size;
  }

  /** Records a heartbeat. @returns false if the member is new, and there are too many */
  heard(group: string, session: Session, waitForOutcome = false): boolean {
    if (session.closed) return true;
    const heardMs = this.#clock.monotonicMs();
    const known = this.#bySession.get(session)?.get(group);
    if (known !== undefined) {
      known.heardMs = heardMs;
      known.waitForOutcome = waitForOutcome;
      this.#members.delete(known);
      this.#members.add(known);
      return true;
    }
    if (!this.#isSweeping) {
      this.#isSweeping = true;
      this.#scheduler.spawn(this.#sweep(), { priority: 'background' });
    }
    const owner = session.identity === null ? `host ${hostOf(session.address)}` : `user ${session.identity.user}`;
    if (!this.#freeCapacity(owner)) return false;
    this.#owned.set(owner, (this.#owned.get(owner) ?? 0) + 1);
    const member = { group, session, owner, heardMs, waitForOutcome };
    this.#members.add(member);
    this.#byGroup.getOrInsertComputed(group, () => new Set()).add(member);
    this.#bySession.getOrInsertComputed(session, () => new Map()).set(group, member);
    return true;
  }

  /**
   * Removes silent members until the owner has room. The sweep runs in the background, and silent members that it has
   * not reached yet must not keep a live one out. The loop is bounded: every owner has room once more than a tenth of
   * `maxMembers` is free.
   * @returns false if there is still no room
   */
  #freeCapacity(owner: string): boolean {
    const silent = this.#silent();
    while (!hasFairCapacity(this.#members.size, this.#owned.get(owner) ?? 0, this.#maxMembers)) {
      const { done, value } = silent.next();
      if (done === true) return false;
      this.left(value.group, value.session);
    }
    return true;
  }

  *#sweep(): Task {
    for (const { group, session } of this.#silent()) {
      this.left(group, session);
      if (this.#scheduler.shouldYield()) yield;
    }
    this.#isSweeping = false;
  }

  *#silent(): Generator<Member, void> {
    const oldestMs = this.#clock.monotonicMs() - this.#timeoutMs;
    for (const member of this.#members) {
      if (member.heardMs >= oldestMs) return;
      yield member;
    }
  }

  /** Whether pick() would find a member. */
  has(group: string, mayAsk: (session: Session) => boolean): boolean {
    for (const member of this.#byGroup.get(group) ?? [])
      if (this.#isLive(member) && mayAsk(member.session)) return true;
    return false;
  }

  /** Whether a member that can be asked has `waitForOutcome`. */
  waitsForOutcomes(group: string, mayAsk: (session: Session) => boolean): boolean {
    for (const member of this.#byGroup.get(group) ?? [])
      if (member.waitForOutcome && this.#isLive(member) && mayAsk(member.session)) return true;
    return false;
  }

  #isLive({ session, heardMs }: Member): boolean {
    return !session.closed && !session.isEnding && heardMs >= this.#clock.monotonicMs() - this.#timeoutMs;
  }

  /**
   * The connection of the next live member, in rotation; null if there is none.
   * @param mayAsk whether the connection's user has the permission to see the transaction's message
   */
  pick(group: string, mayAsk: (session: Session) => boolean = () => true): Session | null {
    const members = this.#byGroup.get(group) ?? new Set<Member>();
    let left = members.size;
    for (const member of members) {
      // Each member moves to the end, where the loop would meet it again.
      if (left-- === 0) break;
      members.delete(member);
      members.add(member);
      if (this.#isLive(member) && mayAsk(member.session)) return member.session;
    }
    return null;
  }

  left(group: string, session: Session): void {
    const ofSession = this.#bySession.get(session);
    const member = ofSession?.get(group);
    if (ofSession === undefined || member === undefined) return;
    ofSession.delete(group);
    if (ofSession.size === 0) this.#bySession.delete(session);
    this.#members.delete(member);
    const owned = (this.#owned.get(member.owner) ?? 0) - 1;
    if (owned > 0) this.#owned.set(member.owner, owned);
    else this.#owned.delete(member.owner);
    const ofGroup = this.#byGroup.get(group);
    ofGroup?.delete(member);
    if (ofGroup?.size === 0) this.#byGroup.delete(group);
  }

  closed(session: Session): void {
    for (const group of [...(this.#bySession.get(session)?.keys() ?? [])]) this.left(group, session);
  }

  clear(): void {
    this.#byGroup.clear();
    this.#bySession.clear();
    this.#members.clear();
    this.#owned.clear();
  }
}
