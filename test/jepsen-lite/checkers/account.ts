import { type DroppedMessages, UNREAD } from '../../../src/protocol/operations/backlogs.ts';
import type { Deliveries } from './deliveries.ts';
import { type Anomaly, Findings, type GuaranteeChecker, type Operation } from './operation.ts';
import type { SeenLog } from './seen-log.ts';

/** Value of `account`. */
export interface Account {
  /** A group that has one topic and never consumes. */
  readonly group: string;
  /** The reported drops of all groups. */
  readonly drops: readonly DroppedMessages[];
  /** Messages that retention had deleted from the group's topic, before and after the drops were read. */
  readonly deletedBefore: number;
  readonly deletedAfter: number;
}

/**
 * Retention deletes an unfinished message only for the limit of the log's size, which the harness sets, and reports it.
 * For a group that never consumes, the number is exact. For the others it is at least that of the messages that they
 * never got: a delivered message is dropped, too, if its commit comes after the trim.
 */
export class AccountChecker implements GuaranteeChecker {
  readonly name = 'account';
  readonly guarantee = 'Retention drops an unfinished message only at the set limit, and reports it.';
  readonly #findings = new Findings(this.name);
  readonly #log: SeenLog;
  readonly #deliveries: Deliveries;
  /** By group: its reported drops when it had consumed everything. */
  readonly #final = new Map<string, { readonly dropped: number; readonly index: number }>();
  #audits = 0;
  #deleted = 0;

  constructor(log: SeenLog, deliveries: Deliveries) {
    this.#log = log;
    this.#deliveries = deliveries;
  }

  operation({ f, type, completed }: Operation): void {
    if (type !== 'ok' || completed === null) return;
    const { value, index } = completed;
    if (f === 'account') this.#audit(value as Account, index);
    if (f !== 'drain') return;
    const { group, dropped } = value as { group: string; dropped?: number };
    if (dropped !== undefined) this.#final.set(group, { dropped, index });
  }

  end(): readonly Anomaly[] {
    for (const [group, { dropped, index }] of this.#final) {
      const missed = this.#missedBy(group);
      if (missed > dropped)
        this.#findings.add(
          `${group} never got ${missed} messages that are deleted, and ${dropped} drops are reported`,
          index,
        );
    }
    return this.#findings.all;
  }

  seen(): number {
    return this.#final.size + this.#audits;
  }

  looked(): string {
    return `${this.#final.size} groups that consume; ${this.#audits} audits of a forgotten one, which lost ${this.#deleted} messages`;
  }

  #audit({ group, drops, deletedBefore, deletedAfter }: Account, index: number): void {
    this.#audits++;
    this.#deleted = deletedAfter;
    // Short disks give up a topic that no consumer has read yet. It has no backlog.
    for (const drop of drops)
      if (drop.cause !== 'size' && drop.group !== UNREAD)
        this.#findings.add(`the backlog of ${drop.group} in ${drop.topic} was deleted because of ${drop.cause}`, index);
    const reported = drops.find((drop) => drop.group === group)?.messages ?? 0;
    if (reported < deletedBefore || reported > deletedAfter)
      this.#findings.add(
        `${group} has lost ${deletedBefore} to ${deletedAfter} messages, and ${reported} drops are reported`,
        index,
      );
  }

  #missedBy(name: string): number {
    let missed = 0;
    for (const { group, queue, firstAt, end, drained } of this.#deliveries.byQueue.values()) {
      if (group !== name) continue;
      const deleted = Math.min(this.#log.queue(queue).final?.min ?? 0, Math.max(end, drained));
      for (let offset = 0; offset < deleted; offset++) if (firstAt.get(offset) < 0) missed++;
    }
    return missed;
  }
}
