import { Findings, type GuaranteeChecker } from './operation.ts';
import type { SeenLog } from './seen-log.ts';

/**
 * A message is stored only once, however often the client retried the send. (Repeated delivery is allowed: see
 * Deliveries.)
 */
export class DuplicatedChecker implements GuaranteeChecker {
  readonly name = 'duplicated';
  readonly guarantee = 'A message is stored once, even if its send was repeated.';
  readonly #log: SeenLog;

  constructor(log: SeenLog) {
    this.#log = log;
  }

  end() {
    const findings = new Findings(this.name);
    for (const { text, indexes } of this.#log.twice) findings.add(text, ...indexes);
    return findings.all;
  }

  seen(): number {
    return this.#log.readMessages;
  }

  looked(): string {
    return `${this.#log.readMessages} messages in ${this.#log.queueList.length} queues`;
  }
}
