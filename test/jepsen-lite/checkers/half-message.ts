import type { HistoryLine, ReadRun, SentRun } from '../history.ts';
import { Findings, type GuaranteeChecker, type Operation, shownBy } from './operation.ts';
import { message } from './seen-log.ts';

/**
 * No consumer sees a half message before its transaction is committed, either by its producer (`end`) or by an answer
 * to a check (`check`). A message whose transaction is only ever rolled back is never visible.
 */
export class HalfMessageChecker implements GuaranteeChecker {
  readonly name = 'half message seen';
  readonly guarantee = 'No consumer sees a message of a transaction before its commit.';
  #transactions = 0;
  readonly #findings = new Findings(this.name);
  /** Messages of transactions without a commit, with the history index of their begin. */
  readonly #half = new Map<string, number>();
  readonly #streams = new Set<string>();

  invoked({ f, value, index }: HistoryLine): void {
    if (f === 'begin') {
      for (const [stream, n] of (value as { runs: readonly SentRun[] }).runs) {
        this.#transactions++;
        this.#half.set(message(stream, n), index);
        this.#streams.add(stream);
      }
    } else if (f === 'end' || f === 'check') {
      const { outcome, message: of } = value as { outcome: string; message: readonly [string, number] };
      if (outcome === 'commit') this.#half.delete(message(...of));
    }
  }

  operation(operation: Operation): void {
    for (const { queue, runs } of shownBy(operation))
      this.#read(queue, runs, (operation.completed as HistoryLine).index);
  }

  end() {
    return this.#findings.all;
  }

  seen(): number {
    return this.#transactions;
  }

  looked(): string {
    return `${this.#transactions} transactions`;
  }

  #read(queue: string, runs: readonly ReadRun[], index: number): void {
    for (const [offset, count, stream, first] of runs) {
      if (!this.#streams.has(stream) || typeof first !== 'number') continue;
      for (let at = 0; at < count; at++) {
        const begun = this.#half.get(message(stream, first + at));
        if (begun !== undefined)
          this.#findings.add(
            `${message(stream, first + at)} is seen at ${queue}@${offset + at}, and nobody has committed it`,
            begun,
            index,
          );
      }
    }
  }
}
