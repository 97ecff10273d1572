import { Phase } from '../../../src/broker/jobs/pop/state/checkpoints.ts';
import { StateLimits } from '../../../src/broker/limits.ts';
import type { KeyLimit } from '../../../src/protocol/operations/group-controls.ts';
import type { PopReceiptFields } from '../../../src/protocol/operations/pops.ts';
import type { Job, Step } from './fair-log.ts';
import { Violation } from './violation.ts';

const BURST_MS = 100;
/** Deliveries that were chosen before a limit was applied may follow it in the log. */
const IN_FORCE_MS = 1_000;

/** One delivery of one job. */
interface Delivery {
  readonly receipt: string;
  readonly offset: number;
  readonly index: number;
  readonly logTimeMs: number;
  /** The jobs of its key that workers had after its entry. */
  readonly held: readonly Job[];
  /** The job had expired or was returned. It counts towards the rate only if a handler has seen it. */
  mayBeFree: boolean;
}

const placeOf = ({ queueId, offset }: Job): string => `${queueId}@${offset}`;
const nameOf = ({ queueId, offset, checkpoint }: PopReceiptFields): string => `${queueId}@${offset} ${checkpoint}`;

/**
 * Checks at each delivery, in log time and over all leaders, that its key is within its concurrency and its rate, does
 * not rest, and starts no new job while too many wait for a retry.
 *
 * Every delivery that a handler sees counts towards the rate, however it ends. Any other counts until its job is
 * returned, unless the job had expired. The workload's handlers report what they see, so the checker does not depend on
 * what a client calls unstarted.
 */
export class KeyLimitsChecker {
  /** The end of each job's last reservation, without renewals, by placeOf(). */
  readonly #reserved = new Map<string, number>();
  /** Each key's deliveries under the present limit. */
  readonly #deliveries = new Map<string, Delivery[]>();
  /** The receipts that handlers have seen. */
  readonly #begun = new Set<string>();
  /** The number of a key's deliveries during a back-off, by the id of its checkpoint. */
  readonly #duringRest = new Map<number, number>();
  #limit: KeyLimit | undefined;
  #limitSinceMs = 0;
  #limitChanges = 0;

  /** Call it when a handler begins. @throws Violation if the rate was kept only without this delivery */
  began(receipt: PopReceiptFields): void {
    const name = nameOf(receipt);
    this.#begun.add(name);
    for (const [key, deliveries] of this.#deliveries)
      if (deliveries.some((delivery) => delivery.mayBeFree && delivery.receipt === name)) this.#checkRate(key);
  }

  /** @throws Violation */
  judge(step: Step): void {
    const { entry, limit } = step;
    this.#followLimit(step);
    for (const job of step.delivered) this.#reserved.set(placeOf(job), untilMs(job));
    for (const job of step.returned) {
      const delivery = this.#lastDelivery(job);
      if (delivery !== undefined) delivery.mayBeFree = true;
    }

    // Before its first limit, the group is not served by key. So such a delivery was chosen under that limit, however
    // early it is.
    const isEarly = entry.logTimeMs < this.#limitSinceMs + IN_FORCE_MS;
    if (limit === undefined || (isEarly && !(step.isByKey && this.#limitChanges === 1))) return;

    for (const [key, delivered] of Map.groupBy(step.delivered, (job) => job.key)) {
      if (key === null) continue;
      const invisible = step.jobs.filter((job) => job.key === key && untilMs(job) > entry.logTimeMs);
      this.#record(key, delivered, invisible, step);
      this.#checkRate(key);

      // Between the leader's choice and its entry, the jobs in progress may be renewed, fail or back off. Only a
      // concurrency bounds that.
      if (limit.concurrency === 0) continue;
      const peers = isEarly ? invisible.filter((job) => this.#lastDelivery(job) !== undefined) : invisible;
      this.#checkConcurrency(key, limit, peers, step);
      this.#checkRest(key, limit, peers, step);
      checkRetries(key, limit, peers, step);
    }
  }

  #followLimit({ entry, limit }: Step): void {
    if (JSON.stringify(limit) === JSON.stringify(this.#limit)) return;
    this.#limit = limit;
    this.#limitSinceMs = entry.logTimeMs;
    this.#limitChanges++;
    this.#deliveries.clear();
  }

  #record(
    key: string,
    delivered: readonly Job[],
    invisible: readonly Job[],
    { entry: { index, logTimeMs } }: Step,
  ): void {
    const deliveries = this.#deliveries.get(key) ?? [];
    this.#deliveries.set(key, deliveries);
    const held = invisible.filter(isHeld);
    for (const { queueId, offset, checkpoint, expiresFromMs } of delivered) {
      const receipt = nameOf({ queueId, offset, checkpoint: checkpoint?.id ?? 0 });
      deliveries.push({ receipt, offset, index, logTimeMs, held, mayBeFree: logTimeMs >= expiresFromMs });
    }
  }

  #lastDelivery({ key, offset }: Job): Delivery | undefined {
    return this.#deliveries.get(key ?? '')?.findLast((delivery) => delivery.offset === offset);
  }

  #isReserved(job: Job, nowMs: number): boolean {
    return (this.#reserved.get(placeOf(job)) ?? 0) > nowMs;
  }

  /**
   * No span of time may have more deliveries than its allowance and one burst. All amounts are multiplied by `perMs`,
   * to be whole.
   */
  #checkRate(key: string): void {
    if (this.#limit === undefined || this.#limit.messages === 0) return;
    const { messages, perMs } = this.#limit;
    const burst = Math.max(perMs, BURST_MS * messages);
    let fromMs = 0;
    let count = 0;
    for (const { receipt, index, logTimeMs, mayBeFree } of this.#deliveries.get(key) ?? []) {
      if (mayBeFree && !this.#begun.has(receipt)) continue;
      // The span is within its allowance, so one that begins here is stricter.
      if (count * perMs <= (logTimeMs - fromMs) * messages) {
        fromMs = logTimeMs;
        count = 0;
      }
      count++;
      const spanMs = logTimeMs - fromMs;
      if (count * perMs > spanMs * messages + burst)
        throw new Violation(
          'over key rate',
          `${delivers(index, key)}: ${count} jobs in ${spanMs} ms, at ${messages} in ${perMs} ms`,
        );
    }
  }

  /**
   * A renewal counts only if the leader had applied it before its choice. At most `concurrency` jobs of a key are
   * chosen at a time, so the leader had applied the log up to the delivery that lies so many jobs back.
   */
  #checkConcurrency(key: string, { concurrency }: KeyLimit, peers: readonly Job[], { entry }: Step): void {
    const nowMs = entry.logTimeMs;
    const known = this.#deliveries.get(key)?.at(-1 - concurrency)?.held ?? [];
    const isRenewed = (job: Job): boolean =>
      known.some((old) => old.offset === job.offset && sinceMs(old) === sinceMs(job) && untilMs(old) > nowMs);
    const inProgress = peers.filter((job) => isHeld(job) && (this.#isReserved(job, nowMs) || isRenewed(job))).length;
    if (inProgress > concurrency)
      throw new Violation(
        'over key concurrency',
        `${delivers(entry.index, key)}, of which ${inProgress} jobs are in progress`,
      );
  }

  /**
   * Jobs that were chosen before a back-off may follow it. The job that backs off had one of the places, unless its
   * reservation was over.
   */
  #checkRest(key: string, { concurrency }: KeyLimit, peers: readonly Job[], { entry, delivered }: Step): void {
    for (const peer of peers) {
      if (peer.checkpoint?.delivery.phase !== Phase.resting) continue;
      const jobs = (this.#duringRest.get(peer.checkpoint.id) ?? 0) + delivered.filter((job) => job.key === key).length;
      this.#duringRest.set(peer.checkpoint.id, jobs);
      const hadPlace = this.#isReserved(peer, entry.logTimeMs);
      if (jobs > concurrency - (hadPlace ? 1 : 0))
        throw new Violation('key not resting', `${delivers(entry.index, key)}: ${jobs} jobs during its back-off`);
    }
  }
}

function checkRetries(key: string, { concurrency }: KeyLimit, peers: readonly Job[], { entry, isRetry }: Step): void {
  const retries = peers.filter(({ checkpoint }) => checkpoint?.delivery.phase === Phase.failed).length;
  if (retries >= StateLimits.maxKeyRetries + concurrency && !isRetry)
    throw new Violation(
      'too many retries of a key',
      `${delivers(entry.index, key)}, of which ${retries} jobs wait for a retry`,
    );
}

const delivers = (index: number, key: string): string => `entry ${index} delivers key ${key}`;
const isHeld = ({ checkpoint }: Job): boolean => checkpoint?.isHeld === true;
const sinceMs = ({ checkpoint }: Job): number => checkpoint?.delivery.sinceMs ?? 0;
const untilMs = ({ checkpoint }: Job): number => checkpoint?.invisibleUntilMs ?? 0;
