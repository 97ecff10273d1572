import { setTimeout as sleep } from 'node:timers/promises';
import { Prng } from '../sim/prng.ts';
import type { FaultTally } from './checkers/check.ts';
import type { ChaosCluster } from './cluster/chaos-cluster.ts';
import { CLOCK_FAULTS } from './faults/clock.ts';
import { DAMAGE_FAULTS } from './faults/damage.ts';
import { DISK_FAULTS } from './faults/disk.ts';
import type { Evidence, StartFault } from './faults/fault.ts';
import { MEMBER_FAULTS } from './faults/members.ts';
import { NETWORK_FAULTS } from './faults/network.ts';
import { PROCESS_FAULTS } from './faults/processes.ts';
import type { HistoryWriter } from './history.ts';
import { type PlannedFault, plannedCounts, type Round, type Schedule } from './schedule.ts';

const START: Readonly<Record<string, StartFault>> = {
  ...NETWORK_FAULTS,
  ...PROCESS_FAULTS,
  ...CLOCK_FAULTS,
  ...DISK_FAULTS,
  ...DAMAGE_FAULTS,
  ...MEMBER_FAULTS,
};
/**
 * A healed group must serve again within this time. Generous: the machine may be busy, and a replica may have to fetch
 * the whole log.
 */
const RECOVERY_TIMEOUT_MS = 120_000;

export interface NemesisReport {
  readonly faults: Readonly<Record<string, FaultTally>>;
  /** Failures that no fault excuses: the group did not recover, or a replica exited by itself. */
  readonly problems: readonly string[];
  readonly roundsDone: number;
  readonly recoveryMs: readonly number[];
}

/** Executes a schedule of faults and records when each began and ended, with evidence that it took effect. */
export class Nemesis {
  readonly #cluster: ChaosCluster;
  readonly #schedule: Schedule;
  readonly #history: HistoryWriter;
  readonly #say: (text: string) => void;
  readonly #stop: AbortSignal;
  readonly #tallies = new Map<string, { planned: number; fired: number; evidence: string[] }>();
  readonly #problems: string[] = [];
  readonly #recoveryMs: number[] = [];

  constructor(
    cluster: ChaosCluster,
    schedule: Schedule,
    history: HistoryWriter,
    say: (text: string) => void,
    stop: AbortSignal,
  ) {
    this.#cluster = cluster;
    this.#schedule = schedule;
    this.#history = history;
    this.#say = say;
    this.#stop = stop;
    for (const [name, planned] of plannedCounts(schedule)) this.#tallies.set(name, { planned, fired: 0, evidence: [] });
  }

  /** Ends after the last round, when the group does not recover, or when the run is stopped. */
  async run(): Promise<NemesisReport> {
    const startMs = performance.now();
    const { rounds } = this.#schedule;
    let roundsDone = 0;
    let calmMs = 0;
    for (const round of rounds) {
      await this.#pause(Math.max(calmMs, round.atMs - (performance.now() - startMs)));
      if (this.#stop.aborted) break;
      await this.#round(round);
      if (!(await this.#recovered())) break;
      roundsDone++;
      calmMs = round.calmMs;
    }
    if (roundsDone === rounds.length) await this.#pause(calmMs);
    return {
      faults: Object.fromEntries(this.#tallies),
      problems: this.#problems,
      roundsDone,
      recoveryMs: this.#recoveryMs,
    };
  }

  async #round(round: Round): Promise<void> {
    const leader = await this.#cluster.leader();
    await Promise.all(round.faults.map((planned) => this.#fault(planned, leader)));
  }

  async #fault(planned: PlannedFault, leader: number | null): Promise<void> {
    const { id, fault, holdMs, leaderFirst } = planned;
    const ids =
      leaderFirst && leader !== null ? [leader, ...planned.order.filter((each) => each !== leader)] : planned.order;
    const order = ids.map((each) => this.#cluster.replica(each));
    await this.#pause(planned.afterMs);
    const line = (phase: 'begin' | 'end' | 'note', more: object): void =>
      this.#history.line('info', 'nemesis', fault, { phase, id, ...more });
    line('begin', { targets: order.map(({ name }) => name), holdMs, leader });
    let evidence: Evidence;
    try {
      const active = await (START[fault] as StartFault)({
        cluster: this.#cluster,
        order,
        prng: new Prng(planned.seed),
        holdMs,
      });
      line('note', { targets: active.targets });
      this.#say(`${fault} ${active.targets.join(' ')}`);
      if (active.over === undefined) await this.#pause(holdMs);
      else await active.over;
      evidence = await active.end();
    } catch (error) {
      // The harness failed, not the cluster: the fault counts as not fired, and the run continues.
      this.#cluster.startAll();
      evidence = { fired: false, text: error instanceof Error ? (error.stack ?? error.message) : String(error) };
    }
    line('end', { targets: order.map(({ name }) => name), ...evidence });
    this.#say(`${fault} ended: ${evidence.fired ? '' : 'NOT FIRED: '}${evidence.text}`);
    const tally = this.#tallies.get(fault);
    tally?.evidence.push(evidence.text);
    if (tally !== undefined && evidence.fired) tally.fired++;
  }

  async #recovered(): Promise<boolean> {
    const sinceMs = performance.now();
    const trouble = await this.#cluster.waitRecovered(RECOVERY_TIMEOUT_MS, this.#stop);
    const tookMs = Math.round(performance.now() - sinceMs);
    for (const { replica, code, signal } of this.#cluster.unexpectedExits.splice(0)) {
      this.#problem(`${replica} ended by itself (${signal ?? code}); see its log`);
    }
    if (this.#stop.aborted) return false;
    if (trouble !== null) this.#problem(`not as before ${tookMs} ms after the last fault ended: ${trouble}`);
    else {
      this.#recoveryMs.push(tookMs);
      this.#history.line('info', 'nemesis', 'recovery', { phase: 'note', id: 0, tookMs });
    }
    return trouble === null;
  }

  #problem(text: string): void {
    this.#problems.push(text);
    this.#history.line('info', 'nemesis', 'problem', { phase: 'note', id: 0 }, text);
    this.#say(`PROBLEM: ${text}`);
  }

  async #pause(ms: number): Promise<void> {
    await sleep(Math.max(0, ms), undefined, { signal: this.#stop }).catch(() => undefined);
  }
}
