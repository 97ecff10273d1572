import type { PopReceiptFields } from '../../../src/protocol/operations/pops.ts';
import type { Job, Step } from './fair-log.ts';
import { Violation } from './violation.ts';

/** A delivery that has passed over a job. */
interface Suspicion {
  readonly text: string;
  /** Checkpoints of that delivery, and of the one that the job got later. */
  readonly ids: number[];
}

const nameOf = ({ queueId, offset }: Job): string => `${queueId}@${offset}`;

/**
 * Checks that each delivery begins with the key that has the fewest jobs in progress, for a group without limits whose
 * one consumer asks for one thing at a time. If no other entry of the group lies between a pop's beginning and its
 * delivery, the log shows the state in which the leader chose. A pop that was given up can still reserve jobs unseen,
 * so a suspicion counts only if the consumer has got both deliveries.
 */
export class KeyFairnessChecker {
  readonly #suspicions = new Map<string, Suspicion>();
  readonly #answered = new Set<number>();
  /**
   * By queue id: the highest offset that was delivered since the last election or reset. The leader has read the keys
   * before it.
   */
  #readTo: number[] = [];
  #term = 0;
  #isPopNext = false;

  popBegins(): void {
    this.#isPopNext = true;
  }

  /** @throws Violation */
  answered({ checkpoint }: PopReceiptFields): void {
    this.#answered.add(checkpoint);
    for (const { text, ids } of this.#suspicions.values())
      if (ids.length === 2 && ids.every((id) => this.#answered.has(id))) throw new Violation('key passed over', text);
  }

  judge(step: Step): void {
    const { entry, limit, delivered } = step;
    if (entry.term !== this.#term || limit === undefined || step.isReset) this.#readTo = [];
    this.#term = entry.term;
    // Deleted jobs may still be in progress, and a queue makes no offer until the leader has dropped the waiting ones.
    if (this.#isPopNext && !step.isTrimmed && !step.isRetry) this.#checkChoice(step);
    this.#isPopNext = false;
    for (const job of delivered) {
      const earlier = this.#suspicions.get(nameOf(job))?.ids;
      if (earlier?.length === 1) earlier.push(job.checkpoint?.id ?? 0);
      // The keys of checkpoints are read before those of waiting jobs.
      if (!step.isRetry) this.#readTo[job.queueId] = Math.max(this.#readTo[job.queueId] ?? 0, job.offset);
    }
  }

  #checkChoice({ entry, jobs, delivered }: Step): void {
    const id = delivered[0]?.checkpoint?.id;
    if (id === undefined || delivered.some(({ key }) => key === null)) return;
    const isRunning = ({ checkpoint }: Job): boolean =>
      checkpoint?.isHeld === true && checkpoint.invisibleUntilMs > entry.logTimeMs;
    const byKey = Map.groupBy(jobs, ({ key }) => key);
    const runningBefore = (key: string | null): number =>
      byKey.get(key)?.filter((job) => isRunning(job) && job.checkpoint?.id !== id).length ?? 0;
    const fewest = Math.min(...delivered.map(({ key }) => runningBefore(key)));
    for (const [key, peers] of byKey) {
      const next = peers.find((job) => !isRunning(job));
      // Its retries may hold a key back.
      if (key === null || next === undefined || peers.some((job) => job.checkpoint !== null && !isRunning(job)))
        continue;
      if (
        next.offset >= (this.#readTo[next.queueId] ?? 0) ||
        runningBefore(key) >= fewest ||
        this.#suspicions.has(nameOf(next))
      )
        continue;
      const text = `entry ${entry.index} begins with a key that has ${fewest} jobs in progress, while key ${key} waits with ${runningBefore(key)}`;
      this.#suspicions.set(nameOf(next), { text, ids: [id] });
    }
  }
}
