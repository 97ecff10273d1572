import type { Clock, Timer } from '../io/clock.ts';
import type { Random } from '../io/random.ts';
import { untilBeat } from '../io/waits.ts';
import type { Evidence } from './gossip-port.ts';
import type { MemberRow, MemberTable } from './member-table.ts';

/** One member is probed in each period. */
const PROBE_INTERVAL_MS = 500;
/**
 * A probe sends several pings before it asks other members to ping: with a fifth of all datagrams lost, five pings in a
 * row fail once in 160 times.
 */
const PROBE = { pingsAtMs: [0, 120, 240, 360, 480], indirectAtMs: 480, verdictAtMs: 900 } as const;
/** Faster plan for a broker whose connection was reset or which missed a heartbeat. */
const URGENT_PROBE = { pingsAtMs: [0, 80, 160, 240, 320], indirectAtMs: 160, verdictAtMs: 450 } as const;
const INDIRECT_MEDIATORS = 3;
/**
 * Limit for concurrent probes of this broker. Each period starts one probe, which lasts two periods at most.
 * Suspicions add some more.
 */
const MAX_PROBES = 64;

/**
 * Time that a suspect has to refute, in a cluster of 30: the longer one with a single accuser, the shorter one when
 * three more agree.
 */
const SUSPICION_MIN_MS = 3_000;
const SUSPICION_MAX_MS = 5_500;
const CONFIRMATIONS = 3;
/**
 * Time to refute after a reset connection: the process is probably gone, and a refutation would arrive in a tenth of
 * this time.
 */
const RESET_SUSPICION_MS = 1_000;
const SUSPECT_PING_MS = 500;
const RESET_SUSPECT_PING_MS = 200;

/**
 * A timer that fires this late shows that this process was stalled. Answers that it missed meanwhile prove nothing
 * about other brokers.
 */
const STALL_MS = 250;
/**
 * Limit for Lifeguard's local health score (Dadgar, Phillips, Currey 2018). A broker that was stalled or hears nothing
 * raises its score, and so uses longer timeouts.
 */
const MAX_HEALTH_SCORE = 3;

export interface DetectorPorts {
  /** @param attempt 0, 1, 2 …: attempts alternate between the known addresses of the broker */
  ping(row: MemberRow, probe: number, attempt: number): void;
  pingThrough(mediator: MemberRow, row: MemberRow, probe: number): void;
  /** The member answered neither this broker nor the mediators. */
  accuse(row: MemberRow, reset: boolean): void;
  /** The member did not refute the suspicion in time. */
  tombstone(row: MemberRow): void;
  /** This process was stalled for this long. */
  stalled(forMs: number): void;
}

interface Probe {
  readonly id: number;
  readonly row: MemberRow;
  readonly plan: typeof PROBE | typeof URGENT_PROBE;
  readonly startedMs: number;
  readonly reset: boolean;
  attempt: number;
  indirect: boolean;
  timer: Timer | null;
  dueMs: number;
}

interface Watch {
  timer: Timer;
  dueMs: number;
  /** Extra time for the suspect, because this process was stalled. */
  graceMs: number;
}

/**
 * SWIM's failure detector (section 4.1): it probes members in rotation, asks other members to ping those that don't
 * answer, and suspects a member before it declares it dead.
 */
export class FailureDetector {
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #members: MemberTable;
  readonly #ports: DetectorPorts;
  readonly #probes = new Map<number, Probe>();
  readonly #watches = new Map<MemberRow, Watch>();
  /** Members to probe, taken from the end. Refilled in random order when it is empty. */
  #toProbe: MemberRow[] = [];
  #nextProbe: number;
  #period: Timer | null = null;
  #periodDueMs = 0;
  #lastHeardMs = 0;
  #stopped = false;
  healthScore = 0;

  constructor(clock: Clock, random: Random, members: MemberTable, ports: DetectorPorts) {
    this.#clock = clock;
    this.#random = random;
    this.#members = members;
    this.#ports = ports;
    this.#nextProbe = random.u32();
  }

  start(): void {
    this.#armPeriod(this.#random.unit() * PROBE_INTERVAL_MS);
  }

  stop(): void {
    this.#stopped = true;
    if (this.#period !== null) this.#clock.clearTimer(this.#period);
    this.#abandonProbes();
    for (const { timer } of this.#watches.values()) this.#clock.clearTimer(timer);
    this.#watches.clear();
  }

  /** Called for each accepted datagram of any sender: it shows that reception works. */
  heard(): void {
    this.#lastHeardMs = this.#clock.monotonicMs();
  }

  /** @returns whether `probeId` belongs to a probe of this detector */
  answered(probeId: number, key: string): boolean {
    const probe = this.#probes.get(probeId);
    if (probe === undefined || probe.row.key !== key) return false;

    this.#end(probe);
    if (this.healthScore > 0 && probe.attempt <= 1) this.healthScore--;
    return true;
  }

  /** Called when a row is new or its state has changed. */
  changed(row: MemberRow): void {
    if (row.state === 'suspect') {
      if (!this.#watches.has(row)) this.#armWatch(row, 0, this.#pingDelayMs(row));
      return;
    }

    this.#endWatch(row);
    if (row.state === 'dead') {
      this.#endProbesOf(row);
    } else if (!this.#toProbe.includes(row)) {
      const at = Math.floor(this.#random.unit() * (this.#toProbe.length + 1));
      this.#toProbe.splice(at, 0, row);
    }
  }

  /** Called when a row was removed from the table. */
  forget(row: MemberRow): void {
    this.#endWatch(row);
    this.#endProbesOf(row);

    const at = this.#toProbe.indexOf(row);
    if (at !== -1) this.#toProbe.splice(at, 1);
  }

  look(row: MemberRow, evidence: Evidence): void {
    if (row.state === 'dead') return;

    const reset = evidence === 'reset';
    // Several broken connections may report the same broker: one probe is enough.
    for (const probe of this.#probes.values()) {
      if (probe.row === row && (probe.reset || !reset)) return;
    }

    this.#probe(row, URGENT_PROBE, reset);
  }

  // ---- probes -------------------------------------------------------------------------------------------------------

  #armPeriod(delayMs: number): void {
    if (this.#stopped) return;
    this.#periodDueMs = this.#clock.monotonicMs() + delayMs;
    this.#period = this.#clock.setTimer(delayMs, () => this.#onPeriod());
  }

  #onPeriod(): void {
    this.#checkStall(this.#periodDueMs);

    const row = this.#nextInRotation();
    if (row !== null) this.#probe(row, PROBE, false);

    // The beats of different processes begin at their starts, so brokers don't probe in step.
    this.#armPeriod(untilBeat(this.#clock, this.#stretched(PROBE_INTERVAL_MS)));
  }

  #nextInRotation(): MemberRow | null {
    for (let tries = 0; tries < 2; tries++) {
      for (let row = this.#toProbe.pop(); row !== undefined; row = this.#toProbe.pop()) {
        if (row.state !== 'dead') return row;
      }

      this.#toProbe = [...this.#members.values()].filter(({ state }) => state !== 'dead');
      shuffle(this.#toProbe, this.#random);
    }
    return null;
  }

  #probe(row: MemberRow, plan: Probe['plan'], reset: boolean): void {
    if (this.#stopped || this.#probes.size >= MAX_PROBES) return;

    const id = this.#nextProbe;
    this.#nextProbe = (id + 1) >>> 0;
    const startedMs = this.#clock.monotonicMs();
    const probe: Probe = {
      id,
      row,
      plan,
      startedMs,
      reset,
      attempt: 0,
      indirect: false,
      timer: null,
      dueMs: startedMs,
    };

    this.#probes.set(id, probe);
    this.#step(probe);
  }

  #step(probe: Probe): void {
    const { plan, row, id } = probe;
    const elapsedMs = this.#clock.monotonicMs() - probe.startedMs;
    const wasStalled = this.#checkStall(probe.dueMs);
    if (wasStalled) return;

    if (elapsedMs >= this.#stretched(plan.verdictAtMs)) {
      this.#end(probe);
      this.#unanswered(probe);
      return;
    }

    const { attempt } = probe;
    const pingAtMs = plan.pingsAtMs[attempt] ?? Number.POSITIVE_INFINITY;
    if (elapsedMs >= this.#stretched(pingAtMs)) {
      probe.attempt++;
      this.#ports.ping(row, id, attempt);
    }

    if (!probe.indirect && elapsedMs >= this.#stretched(plan.indirectAtMs)) {
      probe.indirect = true;
      for (const mediator of this.#mediators(row)) this.#ports.pingThrough(mediator, row, id);
    }

    const nextMs = probe.startedMs + this.#stretched(plan.pingsAtMs[probe.attempt] ?? plan.verdictAtMs);
    probe.dueMs = nextMs;
    // Whole milliseconds: a remainder of 10^-13 ms would never elapse.
    const delayMs = Math.max(1, Math.ceil(nextMs - this.#clock.monotonicMs()));
    probe.timer = this.#clock.setTimer(delayMs, () => this.#step(probe));
  }

  #stretched(ms: number): number {
    return ms * (1 + this.healthScore * 0.5);
  }

  #unanswered(probe: Probe): void {
    // Nothing was received during the whole probe: the fault may be on this side, so use longer timeouts.
    if (this.#lastHeardMs < probe.startedMs) this.#worse();
    this.#ports.accuse(probe.row, probe.reset);
  }

  #mediators(row: MemberRow): MemberRow[] {
    const others = [...this.#members.values()].filter((other) => other !== row && other.state === 'alive');
    shuffle(others, this.#random, INDIRECT_MEDIATORS);
    return others.slice(0, INDIRECT_MEDIATORS);
  }

  #end(probe: Probe): void {
    if (probe.timer !== null) this.#clock.clearTimer(probe.timer);
    this.#probes.delete(probe.id);
  }

  #endProbesOf(row: MemberRow): void {
    for (const probe of this.#probes.values()) {
      if (probe.row === row) this.#end(probe);
    }
  }

  #abandonProbes(): void {
    for (const probe of this.#probes.values()) this.#end(probe);
  }

  /** @returns whether this process was stalled; then all its probes were abandoned */
  #checkStall(dueMs: number): boolean {
    const lateMs = this.#clock.monotonicMs() - dueMs;
    if (lateMs < STALL_MS) return false;

    this.#worse();
    this.#abandonProbes();
    for (const watch of this.#watches.values()) watch.graceMs += lateMs + SUSPECT_PING_MS;
    this.#ports.stalled(lateMs);
    return true;
  }

  #worse(): void {
    this.healthScore = Math.min(MAX_HEALTH_SCORE, this.healthScore + 1);
  }

  // ---- suspects -----------------------------------------------------------------------------------------------------

  #armWatch(row: MemberRow, graceMs: number, delayMs: number): void {
    const watch: Watch = {
      graceMs,
      dueMs: this.#clock.monotonicMs() + delayMs,
      timer: this.#clock.setTimer(delayMs, () => this.#onWatch(row, watch)),
    };
    this.#watches.set(row, watch);
  }

  /**
   * Each broker that suspects a member pings it repeatedly, and the ping carries the suspicion: rumors spread by chance
   * and may miss the suspect.
   */
  #onWatch(row: MemberRow, watch: Watch): void {
    if (row.suspicion === null) return;
    this.#checkStall(watch.dueMs);

    const deadlineMs = row.suspicion.sinceMs + this.#suspicionMs(row) + watch.graceMs;
    const leftMs = deadlineMs - this.#clock.monotonicMs();
    if (leftMs <= 0) {
      this.#watches.delete(row);
      this.#ports.tombstone(row);
      return;
    }

    this.#ports.ping(row, this.#nextProbe, 0);
    const delayMs = Math.ceil(Math.min(leftMs, this.#pingDelayMs(row)));
    this.#armWatch(row, watch.graceMs, delayMs);
  }

  #endWatch(row: MemberRow): void {
    const watch = this.#watches.get(row);
    if (watch === undefined) return;

    this.#clock.clearTimer(watch.timer);
    this.#watches.delete(row);
  }

  #pingDelayMs(row: MemberRow): number {
    const ms = row.suspicion?.reset ? RESET_SUSPECT_PING_MS : SUSPECT_PING_MS;
    return ms * this.#scale() * (0.7 + 0.6 * this.#random.unit());
  }

  /**
   * Lifeguard, section IV.B: the timeout falls from the longer to the shorter one with the logarithm of the number of
   * accusers.
   */
  #suspicionMs(row: MemberRow): number {
    const scale = this.#scale();
    if (row.suspicion?.reset) return RESET_SUSPICION_MS * scale;

    const wanted = Math.min(CONFIRMATIONS, this.#members.size - 1);
    if (wanted <= 0) return SUSPICION_MIN_MS * scale;

    const agreed = Math.min(wanted, (row.suspicion?.accusers.size ?? 1) - 1);
    const range = SUSPICION_MAX_MS - SUSPICION_MIN_MS;
    return scale * (SUSPICION_MAX_MS - (range * Math.log(agreed + 1)) / Math.log(wanted + 1));
  }

  /** Rumors need more time in clusters of more than 30 members. */
  #scale(): number {
    return Math.max(1, Math.log2(this.#members.size + 2) / 5);
  }
}

/** Fisher–Yates shuffle of the first `count` places only. */
export function shuffle<T>(list: T[], random: Random, count = list.length): void {
  for (let at = 0; at < Math.min(count, list.length); at++) {
    const other = at + Math.floor(random.unit() * (list.length - at));
    [list[at], list[other]] = [list[other] as T, list[at] as T];
  }
}
