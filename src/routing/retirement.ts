import type { Clock, Timer } from '../io/clock.ts';
import { untilBeat } from '../io/waits.ts';
import type { MemberRow, MemberTable } from './member-table.ts';
import type { OwnRecord } from './own-record.ts';
import type { RecordTable } from './record-table.ts';

/** Dead members are kept for this long, so that brokers that still report them as alive can be corrected. */
export const DEAD_RETENTION_MS = 15 * 60_000;
/**
 * Groups without members are kept for this long, so that their queues remain in the routes during a long outage.
 * Groups that an operator has removed are not kept.
 */
const GROUP_RETENTION_MS = 24 * 3_600_000;
/**
 * Maximum number of groups without members. Above it, the one that has been without members longest is removed first.
 */
const MAX_ORPHANED_GROUPS = 64;
const SWEEP_INTERVAL_MS = 1_000;
/** Topics of expired groups that one sweep removes, in about 2 ms. */
export const TOPICS_PER_SWEEP = 500;
/**
 * A pause this long counts as a sleep. It is far below DEAD_RETENTION_MS, so a shorter pause cannot miss that a dead
 * member was forgotten.
 */
const SLEEP_MS = 60_000;
/** After a sleep: time within which other brokers must confirm the known members. The others are removed. */
const CONFIRM_MS = 10_000;

export interface RetirementPorts {
  forget(row: MemberRow): void;
  /** Removes up to `maxTopics` topics of the group, and the group itself if none is left. */
  forgetGroup(brokerName: string, maxTopics: number): void;
  /** Stops passing the member on to others. */
  hide(row: MemberRow): void;
  /** This process or its machine slept. */
  slept(forMs: number): void;
}

/** Removes dead members and groups without members, so that tables stay bounded and dead members do not come back. */
export class Retirement {
  readonly #clock: Clock;
  readonly #members: MemberTable;
  readonly #table: RecordTable;
  readonly #own: OwnRecord;
  readonly #ports: RetirementPorts;
  /** Number of members in the table, by group. */
  readonly #rows = new Map<string, number>();
  /** Groups without members → since when. */
  readonly #orphans = new Map<string, number>();
  #timer: Timer | null = null;
  #wallMs = 0;
  #monotonicMs = 0;
  #confirmByMs = Number.POSITIVE_INFINITY;

  constructor(clock: Clock, members: MemberTable, table: RecordTable, own: OwnRecord, ports: RetirementPorts) {
    this.#clock = clock;
    this.#members = members;
    this.#table = table;
    this.#own = own;
    this.#ports = ports;
  }

  start(): void {
    this.#wallMs = this.#clock.wallMs();
    this.#monotonicMs = this.#clock.monotonicMs();
    this.#timer = this.#clock.setTimer(untilBeat(this.#clock, SWEEP_INTERVAL_MS), () => this.#sweep());
  }

  stop(): void {
    if (this.#timer !== null) this.#clock.clearTimer(this.#timer);
    this.#timer = null;
  }

  added(row: MemberRow): void {
    const { brokerName } = row.record;
    this.#rows.set(brokerName, (this.#rows.get(brokerName) ?? 0) + 1);
    this.#orphans.delete(brokerName);
  }

  hasMember(brokerName: string): boolean {
    return brokerName === this.#own.record.brokerName || this.#rows.has(brokerName);
  }

  /** Removes the member that has been dead longest. @returns whether there was one */
  freeCapacity(): boolean {
    let oldest: MemberRow | null = null;
    for (const row of this.#members.values()) {
      if (row.state !== 'dead') continue;
      if (oldest === null || row.sinceMs < oldest.sinceMs) oldest = row;
    }
    if (oldest === null) return false;

    this.#retire(oldest, this.#clock.monotonicMs());
    return true;
  }

  #sweep(): void {
    const nowMs = this.#clock.monotonicMs();
    this.checkSleep();
    if (nowMs >= this.#confirmByMs) this.#endConfirmation(nowMs);

    for (const row of [...this.#members.values()]) {
      if (row.state === 'dead' && nowMs - row.sinceMs > DEAD_RETENTION_MS) this.#retire(row, nowMs);
    }
    this.#forgetOrphans(nowMs);

    this.#timer = this.#clock.setTimer(untilBeat(this.#clock, SWEEP_INTERVAL_MS), () => this.#sweep());
  }

  /**
   * A group with many topics takes several sweeps. If it gets a member meanwhile, anti-entropy brings the removed
   * topics back.
   */
  #forgetOrphans(nowMs: number): void {
    let maxTopics = TOPICS_PER_SWEEP;
    for (const [brokerName, sinceMs] of [...this.#orphans]) {
      const mayStay = this.#orphans.size <= MAX_ORPHANED_GROUPS && nowMs - sinceMs <= GROUP_RETENTION_MS;
      if (mayStay) continue;

      const topics = this.#table.topics.get(brokerName)?.size ?? 0;
      // An unfinished removal continues even if the number of groups falls below its limit.
      if (topics > maxTopics) this.#orphans.set(brokerName, Number.NEGATIVE_INFINITY);
      else this.#orphans.delete(brokerName);

      this.#ports.forgetGroup(brokerName, maxTopics);
      maxTopics -= topics;
      if (maxTopics <= 0) return;
    }
  }

  #retire(row: MemberRow, nowMs: number): void {
    const { brokerName } = row.record;
    this.#ports.forget(row);

    const left = (this.#rows.get(brokerName) ?? 1) - 1;
    if (left > 0) {
      this.#rows.set(brokerName, left);
      return;
    }

    this.#rows.delete(brokerName);
    const known = this.#table.groups.has(brokerName) || this.#table.topics.has(brokerName);
    const isRemoved = this.#table.groups.get(brokerName)?.record.isRemoved === true;
    if (known && brokerName !== this.#own.record.brokerName) {
      this.#orphans.set(brokerName, isRemoved ? Number.NEGATIVE_INFINITY : nowMs);
    }
  }

  /**
   * Must run before any record is sent or accepted, because any event may be the first one after a sleep. The wall
   * clock advances while a machine sleeps, the monotonic clock may not. Setting the wall clock forward looks like a
   * sleep; that only costs a new round of confirmation. After a long sleep, a dead member can count as alive for some
   * seconds.
   */
  checkSleep(): void {
    const nowMs = this.#clock.monotonicMs();
    const wallMs = this.#clock.wallMs();
    const forMs = Math.max(nowMs - this.#monotonicMs, wallMs - this.#wallMs);
    this.#wallMs = wallMs;
    this.#monotonicMs = nowMs;
    if (forMs < SLEEP_MS) return;

    for (const row of this.#members.values()) {
      row.stale = true;
      this.#ports.hide(row);
    }
    this.#confirmByMs = nowMs + CONFIRM_MS;
    this.#ports.slept(forMs);
  }

  #endConfirmation(nowMs: number): void {
    const rows = [...this.#members.values()];
    if (rows.every(({ stale }) => stale)) {
      // No member has been confirmed: this broker is still cut off, so keep waiting.
      this.#confirmByMs = nowMs + CONFIRM_MS;
      return;
    }

    this.#confirmByMs = Number.POSITIVE_INFINITY;
    for (const row of rows) {
      if (row.stale) this.#retire(row, nowMs);
    }
  }
}
