import type { Timer } from '../../io/clock.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { ControlsNotice } from '../../protocol/operations/group-controls.ts';
import type { Assignment, GroupBegin, GroupJoinRequest } from '../../protocol/operations/groups.ts';
import { Op } from '../../protocol/operations.ts';
import { type ClientCore, isRetried } from '../client-core.ts';
import type { Link } from '../connections/link.ts';

export interface GroupSessionOptions {
  readonly group: string;
  readonly member: string;
  readonly topics: readonly string[];
  readonly heartbeatIntervalMs: number;
  readonly sessionTimeoutMs: number;
  /** How the queues are distributed among the members. */
  readonly share: GroupShare;
  /** Tags of the member's filters. */
  readonly tags?: readonly string[];
  /** It handles the messages of a queue side by side. */
  readonly isUnordered?: boolean;
  /** It obeys the push skipWanted. */
  readonly canSkip?: boolean;
  /** Whether the member receives the group's retries. */
  readonly retries: boolean;
  /**
   * Start position for a group without offsets; `again`: this member has joined before. null: members determine it
   * themselves.
   */
  readonly begin: ((again: boolean) => GroupBegin) | null;
  /** Awaited before each join. If it rejects, that counts as a refused join. */
  readonly check?: () => Promise<unknown> | null;
}

/** Settings that all members of a group must agree on, and this member's own ones. */
export type GroupShare = Pick<
  GroupJoinRequest,
  'strategy' | 'queues' | 'brokerZones' | 'machineRooms' | 'filterHash' | 'address'
>;

export interface GroupSessionEvents {
  assigned(session: GroupSession, assignment: Assignment): void;
  /** With each heartbeat, which makes up for a lost push. @param notice undefined: the group has no controls */
  controls?(notice: ControlsNotice | undefined): void;
  failed(session: GroupSession, error: LedgerError): void;
  /** No leader has answered for the time of a session. Called once until one does, and not after a join has failed. */
  silent?(silentMs: number): void;
}

/** Delay after a refused join. */
const REJOIN_DELAY_MS = 1_000;

/**
 * Membership at the leader of one broker group: join, heartbeats, assignments. A new leader restores the group from its
 * log and gives every member a full session. The member then joins again under the same name only to receive pushed
 * assignments.
 */
export class GroupSession {
  readonly brokerName: string;
  readonly #core: ClientCore;
  readonly #options: GroupSessionOptions;
  readonly #events: GroupSessionEvents;
  readonly #forget: () => void;
  #epoch = 0;
  /** The last assignment that was applied while a join was in flight, and the connection to the leader at that time. */
  #takenInJoin: { readonly assignment: Assignment; readonly link: Link | null; readonly generation: number } | null =
    null;
  #placed = false;
  #joinedAt: Link | null = null;
  #joinedGeneration = 0;
  #joining = false;
  #joinAgain = false;
  #heartbeatTimer: Timer | null = null;
  /**
   * Time without an answer of a leader, as a sum of heartbeat intervals: a pause of this process is no silence of the
   * brokers.
   */
  #silentMs = 0;
  #isSilenceReported = false;
  #closed = false;
  /** The leave request was answered or given up. */
  #left = false;
  readonly #answer = Promise.withResolvers<void>();

  constructor(brokerName: string, core: ClientCore, options: GroupSessionOptions, events: GroupSessionEvents) {
    this.brokerName = brokerName;
    this.#core = core;
    this.#options = options;
    this.#events = events;
    this.#forget = core.router.onBrokerChange(() => this.#routeChanged());
  }

  /**
   * The broker group sets the start offsets, so a queue without a committed offset was created after the first join.
   */
  get placed(): boolean {
    return this.#placed;
  }
  /** Resolves when the first join was answered or refused. */
  get answered(): Promise<void> {
    return this.#answer.promise;
  }
  get joined(): boolean {
    return this.#joinedAt !== null;
  }

  start(): void {
    this.join();
    this.#armHeartbeat();
  }

  /**
   * Joins or rejoins: after a change of leader, or when the member is unknown or a queue is fenced. One request at a
   * time.
   */
  join(): void {
    if (this.#closed) return;
    if (this.#joining) {
      this.#joinAgain = true;
      return;
    }
    this.#joining = true;
    this.#joinAgain = false;
    void this.#join();
  }

  /** Applies an assignment, unless it is older than the current one. */
  take(assignment: Assignment): void {
    if (this.#closed || assignment.epoch < this.#epoch) return;
    this.#epoch = assignment.epoch;
    if (this.#joining) {
      const link = this.#core.router.leader(this.brokerName);
      this.#takenInJoin = { assignment, link, generation: link?.generation ?? 0 };
    }
    this.#events.assigned(this, assignment);
  }

  /** Leaves the group, so that its queues move at once instead of after the session timeout. */
  async leave(timeoutMs: number): Promise<void> {
    // A join that is in flight would make us a member again. The leave follows it on the same connection.
    const known = this.joined || this.#joining;
    this.#closed = true;
    this.#forget();
    if (this.#heartbeatTimer !== null) this.#core.io.clock.clearTimer(this.#heartbeatTimer);
    if (known) await this.#sayGoodbye(timeoutMs);
    this.#left = true;
  }

  async #sayGoodbye(timeoutMs: number): Promise<void> {
    const { group, member } = this.#options;
    try {
      await this.#core.askLeader(this.brokerName, Op.groupLeave, { group, member }, timeoutMs);
    } catch {
      // Without heartbeats, the session expires by itself.
    }
  }

  async #join(): Promise<void> {
    const { group, member, topics, sessionTimeoutMs, share, retries, canSkip, begin, check } = this.#options;
    let delayMs = 0;
    try {
      const checking = check?.() ?? null;
      if (checking !== null) await checking;
      if (this.#closed) return;

      const from = begin === null ? {} : { begin: begin(this.#placed) };
      const request = {
        group,
        member,
        topics,
        sessionTimeoutMs,
        ...share,
        retries,
        ...from,
        ...(canSkip && { canSkip }),
      };
      const { body } = await this.#core.askLeader(this.brokerName, Op.groupJoin, request, sessionTimeoutMs);
      this.#heard();
      // Both requests were retried until there was a leader, and the leave came first: queues would be assigned to a
      // closed member.
      if (this.#left) await this.#sayGoodbye(sessionTimeoutMs);
      this.#joinedAt = this.#core.router.leader(this.brokerName);
      this.#joinedGeneration = this.#joinedAt?.generation ?? 0;
      // The response to a join is always current, even if the group was created again with a lower epoch.
      this.#epoch = 0;
      this.#placed = body.placed === true;
      this.take(this.#newerThan(body) ?? body);
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
      delayMs = REJOIN_DELAY_MS;
      this.#isSilenceReported = true;
      this.#joinAgain = true;
      const isEarly = error.code === 'TOPIC_NOT_FOUND' && (await this.#mayExistElsewhere());
      if (!this.#closed && !isEarly) this.#events.failed(this, error);
    }
    this.#answer.resolve();
    if (delayMs > 0) await this.#core.sleep(delayMs);
    this.#joining = false;
    this.#takenInJoin = null;
    if (this.#joinAgain) this.join();
  }

  /** A broker group that joins a topic may learn of it later than the clients. */
  async #mayExistElsewhere(): Promise<boolean> {
    const known = await Promise.all(
      this.#options.topics.map((topic) => this.#core.router.mayExistBeside(topic, this.brokerName)),
    );
    return known.every(Boolean);
  }

  /**
   * A push that follows the response to a join in the same read of the socket is applied before that response, which
   * waits for a promise. Epochs are compared only within one connection: a group that was created again may have lower
   * ones.
   */
  #newerThan(response: Assignment): Assignment | null {
    if (this.#takenInJoin === null) return null;
    const { assignment, link, generation } = this.#takenInJoin;
    return link === this.#joinedAt && generation === this.#joinedGeneration && assignment.epoch > response.epoch
      ? assignment
      : null;
  }

  #routeChanged(): void {
    const link = this.#core.router.leader(this.brokerName);
    if (this.#joinedAt === null || link === null || !link.ready) return;
    // Assignments are pushed over the connection that joined: join again after a change of leader or connection.
    if (link !== this.#joinedAt || link.generation !== this.#joinedGeneration) {
      this.#joinedGeneration = link.generation;
      this.#joinedAt = link;
      this.join();
    }
  }

  #armHeartbeat(): void {
    this.#heartbeatTimer = this.#core.io.clock.setTimer(this.#options.heartbeatIntervalMs, () => {
      this.#heartbeat();
      this.#armHeartbeat();
      // Last, because the listener may close the consumer.
      this.#reportSilence();
    });
  }

  #reportSilence(): void {
    if (this.#silentMs < this.#options.sessionTimeoutMs || this.#isSilenceReported) return;
    this.#isSilenceReported = true;
    this.#events.silent?.(this.#silentMs);
  }

  #heard(): void {
    this.#silentMs = 0;
    this.#isSilenceReported = false;
  }

  #heartbeat(): void {
    const link = this.#core.router.leader(this.brokerName);
    if (!this.joined) return;
    this.#silentMs += this.#options.heartbeatIntervalMs;
    if (!link?.ready) {
      this.#core.router.suspect();
      return;
    }
    const { group, member, heartbeatIntervalMs, retries, tags, isUnordered, canSkip } = this.#options;
    const heartbeat = {
      group,
      member,
      epoch: this.#epoch,
      retries,
      ...(tags !== undefined && { tags }),
      ...(isUnordered && { isUnordered }),
      ...(canSkip && { canSkip }),
    };
    const leaveSilentRelay = link.watchRelay();
    const hadTraffic = link.watchTraffic();
    link.request(Op.groupHeartbeat, heartbeat, heartbeatIntervalMs, (error, body) => {
      if (this.#closed) return;
      const isLate = error?.code === 'DEADLINE_EXCEEDED';
      if (error === null || !isRetried(error) || (isLate && hadTraffic())) this.#heard();
      if (isLate) leaveSilentRelay();

      if (error === null) {
        this.#events.controls?.(body?.controls);
        if (body !== null && body.assignment !== null) this.take(body.assignment);
      } else if (error.code === 'UNKNOWN_MEMBER' || error.code === 'GROUP_NOT_FOUND' || error.code === 'FENCED')
        this.join();
      else this.#core.router.suspect();
    });
  }
}
