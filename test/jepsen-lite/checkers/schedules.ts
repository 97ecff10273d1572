import { type OccurrencePage, Occurrences, STEADY_MS } from '../../sim/checkers/occurrences.ts';
import { type Anomaly, Findings, type GuaranteeChecker, type Operation } from './operation.ts';

/** Each occurrence of a schedule is stored once and not early, and the schedules catch up after the last fault. */
export class SchedulesChecker implements GuaranteeChecker {
  readonly name = 'schedules';
  readonly guarantee = 'Each occurrence of a schedule is stored once, and not early.';
  readonly #findings = new Findings(this.name);
  readonly #occurrences = new Occurrences();

  operation({ f, type, completed }: Operation): void {
    if (completed === null || type !== 'ok') return;
    if (f === 'occurrences') {
      const { queue, page } = completed.value as { queue: string; page: OccurrencePage };
      for (const [kind, text] of this.#occurrences.read(queue, page))
        this.#findings.add(`${kind}: ${text}`, completed.index);
    } else if (f === 'overdue') {
      const { overdueMs } = completed.value as { overdueMs: number };
      if (overdueMs >= STEADY_MS) this.#findings.add(`a schedule stays overdue by ${overdueMs} ms`, completed.index);
    }
  }

  end(): readonly Anomaly[] {
    return this.#findings.all;
  }

  seen(): number {
    return this.#occurrences.count;
  }

  looked(): string {
    return `${this.#occurrences.count} occurrences`;
  }
}
