import { PriorityOrder, type Ranked } from '../../sim/checkers/priorities.ts';
import type { HistoryLine, StoredRun } from '../history.ts';
import { type Anomaly, Findings, type GuaranteeChecker, type Operation, type Shown } from './operation.ts';
import type { Windows } from './windows.ts';

/** A pop that has waited for a leader may have been executed more than once, and the first answer returned. */
const SLOW_POP_NS = 200e6;
/** After these faults a queue may be under repair, which pops pass over. */
const DAMAGE: readonly string[] = ['bit-flip', 'truncate'];
const REPAIR_NS = 120e9;

function placeOf(queue: string, offset: number): Ranked {
  const [, brokerName = '', queueId] = queue.split('/');
  return { brokerName, queueId: Number(queueId), offset };
}

/** A message is stored in the queue of its priority, and is never passed over for a lower one. */
export class PriorityChecker implements GuaranteeChecker {
  readonly name = 'priority order';
  readonly guarantee = 'No message is passed over for one of a lower priority.';
  readonly #findings = new Findings(this.name);
  readonly #order = new PriorityOrder<HistoryLine>();
  readonly #windows: Windows;
  #stored = 0;
  #pops = 0;

  constructor(windows: Windows) {
    this.#windows = windows;
  }

  operation({ f, type, invoked, completed }: Operation): void {
    if (completed === null) return;
    if (f === 'send' && type !== 'fail') this.#sent(invoked, completed);
    else if (f === 'pop') {
      if (type !== 'ok' || completed.time - invoked.time > SLOW_POP_NS) this.#order.doubt(completed.index);
      if (type === 'ok') this.#popped(invoked, completed);
    }
  }

  end(): readonly Anomaly[] {
    return this.#findings.all;
  }

  seen(): number {
    return Math.min(this.#stored, this.#pops);
  }

  looked(): string {
    return `${this.#stored} messages with a priority in ${this.#pops} pops`;
  }

  #sent(invoked: HistoryLine, line: HistoryLine): void {
    const { priority, runs } = line.value as { priority?: number; runs: readonly StoredRun[] };
    if (priority === undefined) return;
    for (const [, , count, queue, offset] of runs) {
      if (placeOf(queue, 0).queueId !== priority)
        this.#findings.add(`messages of priority ${priority} are in ${queue}`, line.index);
      for (let at = 0; offset !== null && at < count; at++) {
        const message = placeOf(queue, offset + at);
        this.#stored++;
        this.#order.stored(message, invoked.index, line.index);
      }
    }
  }

  #popped(invoked: HistoryLine, line: HistoryLine): void {
    const places = (line.value as { polls: readonly Shown[] }).polls.flatMap(({ queue, runs }) =>
      runs.flatMap(([offset, count]) => Array.from({ length: count }, (_, at) => placeOf(queue, offset + at))),
    );
    this.#pops++;
    for (const place of places) {
      const fault = this.#order.delivered(place, invoked.index, line);
      if (fault !== null && !this.#mayBeRepairing(fault.note.time))
        this.#findings.add(fault.text, fault.note.index, line.index);
    }
  }

  #mayBeRepairing(timeNs: number): boolean {
    return this.#windows.spans.some(
      ({ name, beginNs, endNs }) =>
        DAMAGE.includes(name) && beginNs <= timeNs && timeNs <= (endNs ?? timeNs) + REPAIR_NS,
    );
  }
}
