import { LiveWorkers, type Run } from '../../sim/checkers/live-workers.ts';
import { type Anomaly, Findings, type GuaranteeChecker, type Operation } from './operation.ts';

/** Its jobs survive this time without contact, which is longer than most faults. */
export const INVISIBLE_MS = 15_000;
const NS_PER_MS = 1e6;

/** A live worker's job is not given to another, unless that worker was cut off for a whole reservation. */
export class ReservationsChecker implements GuaranteeChecker {
  readonly name = 'live workers';
  readonly guarantee = 'A live worker keeps its job.';
  readonly #findings = new Findings(this.name);
  readonly #workers = new LiveWorkers(INVISIBLE_MS);

  operation({ f, type, invoked, completed }: Operation): void {
    if (type !== 'ok' || completed === null) return;
    const [run, nowMs] = [completed.value as Run, completed.time / NS_PER_MS];
    if (f === 'worker-start') this.#workers.started(run.worker, nowMs);
    if (f === 'worker-probe') this.#workers.probed(run.worker, invoked.time / NS_PER_MS, nowMs);
    if (f === 'run-fail') this.#workers.failed(run);
    const fault = f === 'run-begin' ? this.#workers.began(run, nowMs) : null;
    if (fault !== null) this.#findings.add(fault, completed.index);
  }

  end(): readonly Anomaly[] {
    return this.#findings.all;
  }

  seen(): number {
    return this.#workers.jobs;
  }

  looked(): string {
    return `${this.#workers.jobs} jobs; ${this.#workers.excused} ran again because their worker was cut off`;
  }
}
