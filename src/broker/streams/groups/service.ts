import type { Budget, Task } from '../../../base/task.ts';
import { type ErrorCode, errorCodeOf, LedgerError } from '../../../protocol/errors.ts';
import { noTopicText } from '../../../protocol/names.ts';
import type {
  GroupBegin,
  GroupHeartbeatRequest,
  GroupJoinRequest,
  GroupReleaseRequest,
} from '../../../protocol/operations/groups.ts';
import { Op, PushKind, type RequestBody } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import type { AbandonedPops } from '../../jobs/pop/settling/abandoned-pops.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { type Answer, type Asking, checkReady, refuse, refuseUnlessReady, refuseWith } from '../../requests/answers.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import { change } from '../../requests/proposals/changes.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { causeFor, refusalError } from '../../requests/refusals/causes.ts';
import { joinCause } from '../../requests/refusals/join-cause.ts';
import type { Session } from '../../requests/session.ts';
import { GroupStarts } from '../offsets/group-starts.ts';
import type { RetryCounts } from '../retries/retry-counts.ts';
import { broadcastingRefusal, type Refusal } from '../retries/unfinished-retries.ts';
import { joinCommand, joinRefusal } from './group-join.ts';
import { MemberAssignments } from './member-assignments.ts';
import { MemberOrder } from './member-order.ts';
import { askOwnerToSkip } from './message-skips.ts';
import type { QueueOffset } from './state/commands.ts';
import type { GroupState, Join } from './state/groups.ts';

/**
 * Offset in a release by a member that does not know yet where to start in the queue: the release commits no offset.
 */
const NO_OFFSET = -1;
/** Delay before a rejected expiry is proposed again. */
const RETRY_MS = 1_000;

/**
 * A join that is applied and not answered yet. It may wait long, so it does not refer to the command, which can be
 * large.
 */
interface AppliedJoin {
  readonly session: Session;
  readonly requestId: number;
  readonly group: string;
  readonly member: string;
  readonly sessionTimeoutMs: number;
  readonly canSkip: boolean;
  /** Grows in the order of the log. Joins may be answered in another order. */
  readonly number: number;
}

/** The session of one group member, as this leader tracks it. */
class Membership implements Deadline {
  readonly group: string;
  readonly member: string;
  readonly #expire: (membership: Membership) => void;
  joinIndex: number;
  timeoutMs: number;
  /** Connection of the member; null if it has sent nothing to this leader yet, or if its connection closed. */
  session: Session | null = null;
  /** The member obeys the push skipWanted. Known while it has a session. */
  canSkip = false;
  /** Number of the latest join that has bound the member to its connection. */
  boundByJoin = 0;
  /** Epoch of the last assignment that was sent to the member. */
  notifiedEpoch = 0;
  /**
   * The connection over which that assignment was sent, while it may still be in its buffer; null once the buffer has
   * drained. A heartbeat with an older epoch then does not mean that the assignment was lost.
   */
  notifiedOver: Session | null = null;
  dueMs = 0;
  slot = -1;

  constructor(
    group: string,
    member: string,
    joinIndex: number,
    timeoutMs: number,
    expire: (membership: Membership) => void,
  ) {
    this.group = group;
    this.member = member;
    this.joinIndex = joinIndex;
    this.timeoutMs = timeoutMs;
    this.#expire = expire;
  }

  notified(epoch: number): void {
    this.notifiedEpoch = epoch;
    this.notifiedOver = this.session;
  }

  due(): void {
    this.#expire(this);
  }
}

/**
 * Serves the members of a stream's consumer group at the leader: joins, heartbeats, releases of queues, and leaves. It
 * pushes each member its assignment whenever that changes. `state/groups.ts` decides who owns which queue.
 *
 * The log records the members. Their sessions are only in the leader's memory: this class tracks their heartbeats, and
 * proposes to remove members that stopped sending them. A new leader grants every member one full session timeout.
 *
 * A member that sends heartbeats keeps each queue until it releases it, however long that takes. Its handlers may still
 * run, and a new owner would repeat their messages beside them.
 */
export class GroupService implements Lifecycle {
  readonly order = new MemberOrder();
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #abandonedPops: AbandonedPops;
  readonly #retryCounts: RetryCounts;
  readonly #starts: GroupStarts;
  readonly #assignments: MemberAssignments;
  #joinCount = 0;
  /** By group and member. An entry goes when its member is no longer in the state, or with the leadership. */
  readonly #memberships = new Map<string, Map<string, Membership>>();
  /** Finds the members of a closed connection without a search through all members. */
  readonly #bySession = new Map<Session, Set<Membership>>();
  /** Sessions in which the push of an assignment waits for capacity. */
  readonly #withoutCapacity = new WeakSet<Session>();
  /** The groups that apply has changed, and whose members #followChanged() has not notified yet. */
  readonly #changed = new Set<string>();
  #isFollowing = false;

  constructor(
    context: BrokerContext,
    commands: PendingCommands,
    abandonedPops: AbandonedPops,
    retryCounts: RetryCounts,
  ) {
    this.#context = context;
    this.#commands = commands;
    this.#abandonedPops = abandonedPops;
    this.#retryCounts = retryCounts;
    this.#starts = new GroupStarts(context, commands);
    this.#assignments = new MemberAssignments(context.state);
  }

  join(session: Session, requestId: number, request: GroupJoinRequest): void {
    const { limits } = this.#context;
    const refusal = joinRefusal(request);
    if (refusal !== null) {
      session.refuse(requestId, refusal.code, refusal.detail);
      return;
    }
    const wantedMs = request.sessionTimeoutMs === 0 ? limits.defaultSessionTimeoutMs : request.sessionTimeoutMs;
    const sessionTimeoutMs = Math.min(Math.max(wantedMs, limits.minSessionTimeoutMs), limits.maxSessionTimeoutMs);
    const command = joinCommand(request, session, sessionTimeoutMs);
    this.order.after(request, { session, requestId }, (done) => {
      const join = (): void => {
        this.#propose(session, requestId, command, request);
        done();
      };
      // Apply refuses members while the group has unfinished pops, so those of crashed workers are discarded first. A
      // join without any existing topic is rejected anyway, and must not discard them.
      if (
        command.type === 'groupJoinClient' ||
        request.topics.some((topic) => this.#context.state.topics.named(topic) !== undefined)
      )
        this.#abandonedPops.forget(request.group, join);
      else join();
    });
  }

  #propose(session: Session, requestId: number, command: Join, request: GroupJoinRequest): void {
    const { group, member, sessionTimeoutMs } = command;
    const { begin = null, canSkip = false } = request;
    const refusal = command.strategy === 'broadcasting' ? this.#broadcastingRefusal(session, command) : null;
    if (refusal !== null) {
      session.refuse(requestId, refusal.code, refusal.text);
      return;
    }

    const arrivedMs = this.#context.clock.monotonicMs();
    const isNew = this.#context.state.groups.named(group) === undefined;
    this.#commands.propose(command, (error) => {
      if (error !== null) {
        session.refuse(requestId, error, joinCause(this.#context, session, error, command));
        return;
      }
      if (isNew) this.#context.metrics.groupCreatedMs(this.#context.clock.monotonicMs() - arrivedMs);
      // The answer may wait for many turns. The timeout of the member's earlier session must not end this one
      // meanwhile.
      const earlier = this.#memberships.get(group)?.get(member);
      if (earlier !== undefined && !session.closed) this.#context.deadlines.set(earlier, sessionTimeoutMs);
      const join = { session, requestId, group, member, sessionTimeoutMs, canSkip, number: ++this.#joinCount };
      // With one key, the joins run one after the other. So they share the pass over a group's queues that the first
      // one makes.
      this.#context.scheduler.spawn(this.#begin(join, begin), { priority: 'apply', key: this });
    });
  }

  /**
   * Refuses a change to broadcasting that would leave retries without a consumer. A group that broadcasts already goes
   * on, because an upgrade must not stop it.
   */
  #broadcastingRefusal(session: Session, command: Join): Refusal | null {
    const { leadership, state } = this.#context;
    const group = state.groups.named(command.group);
    // A replica that does not lead refuses the proposal.
    if (group === undefined || group.plan.strategy === 'broadcasting' || !leadership.ready) return null;

    // Apply would admit the join after a member's last send-back and leave, which the counts do not include yet.
    const hasOthers = group.members.size > (group.members.has(command.member) ? 1 : 0);
    if (!hasOthers) return broadcastingRefusal(state, this.#retryCounts, group.name);
    return { code: 'GROUP_MODE_CONFLICT', text: joinCause(this.#context, session, 'GROUP_MODE_CONFLICT', command) };
  }

  /**
   * Answers a join, after committing the start offsets if it has a `begin`. The first one at a new leader passes over
   * all queues of the group.
   */
  *#begin(join: AppliedJoin, begin: GroupBegin | null): Task {
    const group = this.#context.state.groups.named(join.group);
    if (group !== undefined) {
      yield* this.#assignments.prepare(group, this.#context.scheduler);
      if (begin !== null) yield* this.#starts.prepare(group);
    }
    if (begin === null || this.#starts.areKnown(join.group)) this.#joined(join, begin !== null);
    else
      this.#starts.place(join.group, begin, join.session).then(
        (placed) => this.#joined(join, placed),
        (refused: unknown) => refuseWith(join.session, join.requestId, refused),
      );
  }

  /**
   * Answers a join that is applied, with the member's assignment.
   * @param placed whether the group has an offset in every owned queue
   * @param hasWaited the session has just got capacity for a large answer
   */
  #joined(join: AppliedJoin, placed: boolean, hasWaited = false): void {
    const { session, requestId, member, sessionTimeoutMs } = join;
    if (refuseUnlessReady(this.#context, session, requestId)) return;
    const group = this.#context.state.groups.named(join.group);
    const joinIndex = group?.members.get(member)?.joinIndex;
    // The member left or expired while the start offsets were committed.
    if (group === undefined || joinIndex === undefined) {
      refuse(this.#context, session, requestId, 'UNKNOWN_MEMBER', join);
      return;
    }
    const membership = this.#membership(group.name, member, joinIndex, sessionTimeoutMs);
    if (!hasWaited && this.#lacksCapacity(session, group, member)) {
      // The member is not bound to the session yet: a push must not reach it before it knows whether the group is
      // placed.
      this.#context.deadlines.set(membership, sessionTimeoutMs);
      session.whenCapacity(() => this.#joined(join, placed, true));
      return;
    }
    // A member that has joined again meanwhile may have another connection.
    if (join.number > membership.boundByJoin && !session.closed) {
      membership.boundByJoin = join.number;
      membership.canSkip = join.canSkip;
      this.#heard(membership, session);
      membership.notified(group.epoch);
    }
    // Before the assignment, so that the member handles no message without the group's settings.
    const notice = this.#context.state.controls.noticeOf(group.name);
    if (notice !== undefined) session.push(PushKind.groupControls, { group: group.name, ...notice });
    this.#context.observations.skipped.report(group.name, session, this.#context.metrics);
    const { build } = this.#assignments.of(group, member);
    session.respondInSteps(Op.groupJoin, requestId, function* (budget) {
      const assignment = yield* build(budget);
      return placed ? { ...assignment, placed } : assignment;
    });
  }

  /** The sessions of the group's members that are connected to this replica. */
  sessionsOf(group: string): Session[] {
    const sessions: Session[] = [];
    for (const { session } of this.#memberships.get(group)?.values() ?? [])
      if (session !== null) sessions.push(session);
    return sessions;
  }

  /**
   * For each group, the sessions of its members that are connected to this replica. Turns may pass between the groups.
   */
  *connected(): Generator<{ readonly group: string; readonly sessions: readonly Session[] }> {
    // The map itself would list a group twice that loses its members and gets new ones meanwhile.
    for (const group of [...this.#memberships.keys()]) yield { group, sessions: this.sessionsOf(group) };
  }

  heartbeat(session: Session, requestId: number, request: GroupHeartbeatRequest): void {
    const refusal = this.#context.leadership.refusal();
    const { groups } = this.#context.state;
    const group = groups.named(request.group);
    const member = group?.members.get(request.member);
    // The member joined before the feature level allowed retries. UNKNOWN_MEMBER makes it join again, and it keeps its
    // queues. Self-assigned members own no queues, so their state never has the flag.
    const lacksRetries = request.retries === true && member?.retries === false && group?.plan.strategy !== 'byClients';
    if (refusal !== null || group === undefined || member === undefined || lacksRetries) {
      refuse(this.#context, session, requestId, refusal ?? 'UNKNOWN_MEMBER', request);
      return;
    }
    const membership = this.#membership(request.group, request.member, member.joinIndex, member.sessionTimeoutMs);
    membership.canSkip = request.canSkip === true;
    this.#heard(membership, session);
    const notice = this.#context.state.controls.noticeOf(group.name);
    this.#context.observations.filters.named(request.group, request.tags);
    // The assignment that the member lacks may be the very frame that congests its session. drained() sends it
    // otherwise.
    if (group.epoch === request.epoch || session.congested) {
      if (group.epoch === request.epoch || membership.notifiedOver !== session)
        membership.notifiedEpoch = request.epoch;
      session.respond(Op.groupHeartbeat, requestId, { assignment: null, ...notice });
      return;
    }
    // The answer must not wait for capacity, because it tells the member that its session is alive.
    if (this.#lacksCapacity(session, group, request.member)) {
      membership.notifiedEpoch = request.epoch;
      session.respond(Op.groupHeartbeat, requestId, { assignment: null, ...notice });
      this.#notify(group, membership);
      return;
    }
    membership.notified(group.epoch);
    const { build } = this.#assignments.of(group, request.member);
    session.respondInSteps(Op.groupHeartbeat, requestId, function* (budget) {
      return { assignment: yield* build(budget), ...notice };
    });
  }

  leave(request: RequestBody<'groupLeave'>): Answer<'groupLeave'> {
    const { group, member } = request;
    return change({
      command: { type: 'groupLeave', group, member },
      logged: null,
      subject: request,
      response: () => ({}),
    });
  }

  /**
   * Logs that the owner begins or ends running one message alone, after earlier owners died (`state/death-counts.ts`).
   */
  isolate(request: RequestBody<'groupIsolate'>): Answer<'groupIsolate'> {
    const { group, member, topic, queueId, epoch, offset } = request;
    const topicId = this.#context.state.topics.named(topic)?.id ?? 0;
    const type = request.isOver === true ? 'groupIsolationEnd' : 'groupIsolate';
    const command = { type, group, member, topicId, queueId, epoch, offset } as const;
    return change({ command, logged: null, subject: request, response: () => ({}) });
  }

  skip(request: RequestBody<'groupSkip'>, asking: Asking): Answer<'groupSkip'> {
    return askOwnerToSkip(this.#context, request, asking, (owner) => this.#memberships.get(request.group)?.get(owner));
  }

  /** The member gives queues up and commits its last offsets there, so that their next owners can begin. */
  release(request: GroupReleaseRequest, session: Session): Answer<'groupRelease'> {
    const cause = (code: ErrorCode, results: readonly number[]): string => {
      const queue = request.queues[results.findIndex((result) => result !== 0 && errorCodeOf(result) === code)];
      return causeFor(this.#context, session, code, { ...request, ...queue });
    };
    return change({
      command: () => ({
        type: 'groupRelease',
        group: request.group,
        member: request.member,
        queues: this.#released(request),
      }),
      logged: null,
      cause,
      response: (results) => {
        const code = refusedRelease(results);
        if (code !== null) throw new LedgerError(code, cause(code, results));
        return {};
      },
    });
  }

  #released(request: GroupReleaseRequest): QueueOffset[] {
    checkReady(this.#context);
    if (request.member === '') throw refusalError(this.#context, 'UNKNOWN_MEMBER', request);

    return request.queues.map(({ topic: name, queueId, offset, epoch }) => {
      const topic = this.#context.state.topics.named(name);
      if (topic === undefined) throw new LedgerError('TOPIC_NOT_FOUND', noTopicText(name));
      if (!Number.isSafeInteger(offset) || offset < NO_OFFSET)
        throw new LedgerError('BAD_REQUEST', `an offset must be a whole number from ${NO_OFFSET} on, not ${offset}`);
      return [topic.id, queueId, offset, epoch];
    });
  }

  /** The member may only have lost its connection: it has closeGraceMs to continue over another one. */
  closed(session: Session): void {
    const { closeGraceMs } = this.#context.limits;
    const now = this.#context.clock.monotonicMs();
    for (const membership of this.#bySession.get(session) ?? []) {
      membership.session = null;
      if (membership.dueMs - now > closeGraceMs) this.#context.deadlines.set(membership, closeGraceMs);
    }
    this.#bySession.delete(session);
  }

  /** Pushes the assignments that changed while the session was congested. Each member gets only the newest. */
  drained(session: Session): void {
    for (const membership of this.#bySession.get(session) ?? []) {
      membership.notifiedOver = null;
      this.#notifyIfMember(membership);
    }
  }

  /** Called from apply. The members are notified after the run of entries. */
  groupChanged(group: string): void {
    this.#changed.add(group);
  }

  afterApply(): void {
    if (this.#changed.size === 0 || this.#isFollowing) return;
    const { leadership, scheduler } = this.#context;
    if (!leadership.ready) {
      this.#changed.clear();
      return;
    }
    this.#isFollowing = true;
    scheduler.spawn(this.#followChanged(scheduler), { priority: 'apply', signal: leadership.signal });
  }

  /** Starts full timeouts for the sessions of all members. */
  becameReady(): void {
    this.#changed.clear();
    for (const { name, members } of this.#context.state.groups.all()) if (members.size > 0) this.#changed.add(name);
    this.afterApply();
  }

  /** Also called when the broker closes. */
  leadershipLost(): void {
    for (const members of this.#memberships.values())
      for (const membership of members.values()) this.#context.deadlines.remove(membership);
    this.#memberships.clear();
    this.#bySession.clear();
    this.#changed.clear();
    this.#isFollowing = false;
  }

  close(): void {
    this.leadershipLost();
  }

  /** Updates sessions from the replicated state. A group that changes between the steps is processed again. */
  *#followChanged(budget: Budget): Task {
    for (const name of this.#changed) {
      this.#changed.delete(name);
      const group = this.#context.state.groups.named(name);
      for (const membership of [...(this.#memberships.get(name)?.values() ?? [])]) {
        if (group?.members.has(membership.member) !== true) this.#forget(membership);
      }
      if (group !== undefined) yield* this.#notifyMembers(group, budget);
    }
    this.#isFollowing = false;
  }

  /** Starts the timeouts of members that have none, and pushes changed assignments. */
  *#notifyMembers(group: GroupState, budget: Budget): Task {
    yield* this.#assignments.prepare(group, budget);
    for (const member of group.members.values()) {
      const membership = this.#membership(group.name, member.name, member.joinIndex, member.sessionTimeoutMs);
      this.#notify(group, membership);
      if (budget.shouldYield()) yield;
    }
  }

  /** Pushes the assignment if the member lacks it and can take it now. */
  #notify(group: GroupState, membership: Membership): void {
    const { session } = membership;
    if (session?.closed !== false || session.congested || membership.notifiedEpoch === group.epoch) return;
    if (!this.#lacksCapacity(session, group, membership.member)) this.#push(session, group, membership);
    else if (!this.#withoutCapacity.has(session)) {
      this.#withoutCapacity.add(session);
      session.whenCapacity(() => this.#gotCapacity(session, membership));
    }
  }

  /**
   * Pushes one assignment even if the session is congested: pulls can congest it again each time that it has drained.
   */
  #gotCapacity(session: Session, first: Membership): void {
    this.#withoutCapacity.delete(session);
    const group = this.#bySession.get(session)?.has(first) === true ? this.#groupOf(first) : undefined;
    if (group !== undefined && first.notifiedEpoch !== group.epoch) this.#push(session, group, first);
    for (const membership of this.#bySession.get(session) ?? []) this.#notifyIfMember(membership);
  }

  #notifyIfMember(membership: Membership): void {
    const group = this.#groupOf(membership);
    if (group !== undefined) this.#notify(group, membership);
  }

  /** @returns undefined if the member is no longer in the group */
  #groupOf({ group: name, member }: Membership): GroupState | undefined {
    const group = this.#context.state.groups.named(name);
    return group?.members.has(member) === true ? group : undefined;
  }

  #push(session: Session, group: GroupState, membership: Membership): void {
    const { build } = this.#assignments.of(group, membership.member);
    membership.notified(group.epoch);
    session.pushInSteps(PushKind.assignment, build);
  }

  #lacksCapacity(session: Session, group: GroupState, member: string): boolean {
    return !session.hasCapacity && this.#assignments.isLarge(group, member);
  }

  #expired(membership: Membership): void {
    const { group, member, joinIndex } = membership;
    this.#context.metrics.event('group member expired', { group, member });
    this.#commands.propose({ type: 'groupExpire', group, member, joinIndex }, (error) => {
      const same = this.#memberships.get(group)?.get(member) === membership;
      if (error !== null && same && membership.slot < 0) this.#context.deadlines.set(membership, RETRY_MS);
    });
  }

  #membership(group: string, member: string, joinIndex: number, timeoutMs: number): Membership {
    const members = this.#memberships.getOrInsertComputed(group, () => new Map());
    let membership = members.get(member);
    if (membership === undefined) {
      membership = new Membership(group, member, joinIndex, timeoutMs, (late) => this.#expired(late));
      members.set(member, membership);
      this.#context.deadlines.set(membership, timeoutMs);
    } else if (membership.joinIndex !== joinIndex && membership.slot < 0) {
      // The earlier session has timed out, and the member has joined again before that session was forgotten.
      this.#context.deadlines.set(membership, timeoutMs);
    }
    membership.timeoutMs = timeoutMs;
    membership.joinIndex = joinIndex;
    return membership;
  }

  #heard(membership: Membership, session: Session): void {
    if (session.closed) return;
    if (membership.session !== session) this.#bind(membership, session);
    this.#context.deadlines.set(membership, membership.timeoutMs);
  }

  #bind(membership: Membership, session: Session | null): void {
    const before = membership.session;
    const others = before === null ? undefined : this.#bySession.get(before);
    if (before !== null && others?.delete(membership) === true && others.size === 0) this.#bySession.delete(before);
    membership.session = session;
    if (session === null) return;
    this.#bySession.getOrInsertComputed(session, () => new Set()).add(membership);
  }

  #forget(membership: Membership): void {
    this.#context.deadlines.remove(membership);
    this.#bind(membership, null);
    const members = this.#memberships.get(membership.group);
    members?.delete(membership.member);
    if (members?.size === 0) this.#memberships.delete(membership.group);
  }
}

/**
 * First error of a release. A queue with another owner was already released or revoked, but this offset was not
 * committed.
 */
function refusedRelease(results: readonly number[]): ErrorCode | null {
  const error = results.find((result) => result !== 0);
  return error === undefined ? null : errorCodeOf(error);
}
