import type { Deliveries } from './deliveries.ts';
import { Findings, type GuaranteeChecker } from './operation.ts';
import type { SeenLog } from './seen-log.ts';

/**
 * A group that starts at the first message receives every message in the log up to its highest delivered or committed
 * offset. A message that is not in the log is lost, not skipped.
 */
export class SkippedChecker implements GuaranteeChecker {
  readonly name = 'skipped on poll';
  readonly guarantee = 'A consumer group gets every message of the log.';
  readonly #log: SeenLog;
  readonly #deliveries: Deliveries;

  constructor(log: SeenLog, deliveries: Deliveries) {
    this.#log = log;
    this.#deliveries = deliveries;
  }

  end() {
    const findings = new Findings(this.name);
    for (const { group, queue: name, firstAt, end, drained } of this.#deliveries.byQueue.values()) {
      const queue = this.#log.queue(name);
      // Earlier messages are deleted, and the account checks them.
      for (let offset = queue.final?.min ?? 0; offset < Math.max(end, drained); offset++) {
        if (firstAt.get(offset) >= 0 || queue.streamAt.get(offset) < 0) continue;
        findings.add(
          `${group} was never given ${this.#log.messageAt(queue, offset)} at ${name}@${offset}`,
          queue.readAt.get(offset),
          firstAt.get(offset + 1),
        );
      }
    }
    return findings.all;
  }

  seen(): number {
    return this.#deliveries.byQueue.size;
  }

  looked(): string {
    return `${this.#deliveries.counts.size} groups, ${this.#deliveries.byQueue.size} queues of them`;
  }
}
