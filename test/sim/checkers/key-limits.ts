import { StateLimits } from '../../../src/broker/limits.ts';
import { Phase } from '../../../src/broker/pop/checkpoints.ts';
import type { KeyLimit } from '../../../src/protocol/operations/group-controls.ts';
import type { Job, Step } from './fair-log.ts';
import { Violation } from './violation.ts';

const BURST_MS = 100;
/** Deliveries that were chosen before a limit was applied may follow it in the log. */
const IN_FORCE_MS = 1_000;

/**
 * Checks at each delivery, in log time and over all leaders, that its key is within its concurrency and its rate, does not rest, and starts
 * no new job while too many wait for a retry.
 */
export class KeyLimitsChecker {
  readonly #invisibleMs: number;
  /** Each key's deliveries under the present limit. */
  readonly #charges = new Map<string, { readonly offset: number; readonly logTimeMs: number }[]>();
  /** The number of a key's deliveries during a back-off, by the id of its checkpoint. */
  readonly #duringRest = new Map<number, number>();
  #limit = '';
  #limitSinceMs = 0;

  /** @param invisibleMs of the group's pops. A renewal can come after the leader has given the place away, so it is not counted */
  constructor(invisibleMs: number) {
    this.#invisibleMs = invisibleMs;
  }

  /** @throws Violation */
  judge(step: Step): void {
    const { entry, limit, jobs, delivered } = step;
    if (JSON.stringify(limit) !== this.#limit) {
      this.#limit = JSON.stringify(limit);
      this.#limitSinceMs = entry.logTimeMs;
      this.#charges.clear();
    }
    if (limit === undefined || entry.logTimeMs < this.#limitSinceMs + IN_FORCE_MS) return;
    for (const job of step.returned) this.#refund(job);
    for (const [key, own] of Map.groupBy(delivered, (job) => job.key)) {
      if (key === null) continue;
      const what = `entry ${entry.index} delivers key ${key}`;
      const peers = jobs.filter((job) => job.key === key);
      this.#checkState(what, limit, peers, own, step);
      // An expired job uses no rate.
      const added = own.flatMap(({ mayExpire, offset }) => (mayExpire ? [] : { offset, logTimeMs: entry.logTimeMs }));
      const charges = [...(this.#charges.get(key) ?? []), ...added];
      this.#charges.set(key, charges);
      const times = charges.map(({ logTimeMs }) => logTimeMs);
      if (limit.messages > 0) checkRate(what, limit, times);
    }
  }

  /** The workload's handlers return no job, so this delivery was no attempt. */
  #refund({ key, offset }: Job): void {
    const charges = this.#charges.get(key ?? '') ?? [];
    const at = charges.findLastIndex((charge) => charge.offset === offset);
    if (at >= 0) charges.splice(at, 1);
  }

  #checkState(what: string, { concurrency }: KeyLimit, peers: readonly Job[], delivered: readonly Job[], { entry, isRetry }: Step): void {
    const nowMs = entry.logTimeMs;
    const invisible = peers.flatMap(({ checkpoint }) => (checkpoint !== null && checkpoint.invisibleUntilMs > nowMs ? checkpoint : []));
    if (concurrency === 0) return;
    const inProgress = invisible.filter(({ isHeld, delivery }) => isHeld && delivery.sinceMs + this.#invisibleMs > nowMs).length;
    if (inProgress > concurrency) throw new Violation('over key concurrency', `${what}, of which ${inProgress} jobs are in progress`);
    // Between the leader's choice and its entry, the jobs in progress may fail or back off. The concurrency bounds both.
    for (const { id } of invisible.filter(({ delivery }) => delivery.phase === Phase.resting)) {
      const jobs = (this.#duringRest.get(id) ?? 0) + delivered.length;
      this.#duringRest.set(id, jobs);
      if (jobs > concurrency) throw new Violation('key not resting', `${what}: ${jobs} jobs during its back-off`);
    }
    const retries = invisible.filter(({ delivery }) => delivery.phase === Phase.failed).length;
    if (retries >= StateLimits.maxKeyRetries + concurrency && !isRetry)
      throw new Violation('too many retries of a key', `${what}, of which ${retries} jobs wait for a retry`);
  }
}

function checkRate(what: string, { messages, perMs }: KeyLimit, times: readonly number[]): void {
  const burst = Math.max(1, (BURST_MS * messages) / perMs);
  for (const [at, fromMs] of times.entries()) {
    const [count, spanMs] = [times.length - at, (times.at(-1) as number) - fromMs];
    if (count > (spanMs * messages) / perMs + burst + 1e-6)
      throw new Violation('over key rate', `${what}: ${count} jobs in ${spanMs} ms, at ${messages} in ${perMs} ms`);
  }
}
