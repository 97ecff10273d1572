/**
 * One client of a run and its send rate. Rates are limited because one machine runs all clients, the replicas and the
 * faults.
 */
export interface WorkerPlan {
  readonly workload: string;
  /** Number of this worker within its workload. */
  readonly id: number;
  /** Maximum messages per second, since disk and memory are limited; null: the workload's default rate. */
  readonly rate: number | null;
}

const COUNTS: Readonly<Record<string, number>> = {
  fifo: 2,
  offsets: 1,
  transactions: 1,
  delay: 1,
  dedup: 1,
  jobkeys: 1,
  priorities: 1,
  tenants: 1,
  reservations: 1,
  rebalance: 1,
  metadata: 1,
  schedules: 1,
  account: 1,
  rocketmq: 2,
  remoting: 2,
};
/**
 * Share of the bench's throughput that all fifo workers send together. The rest is capacity for replicas that catch up.
 */
const FIFO_SHARE = 0.35;
/** A faster machine gets no more load, because the volumes and the history must fit into memory. */
const MAX_BENCH_MSGS_PER_S = 14_000;

export const WORKLOADS: readonly string[] = Object.keys(COUNTS);
/** Without RocketMQ's clients: after a fault their messages wait for 10 s or more, which is longer than most rounds. */
export const DEFAULT_WORKLOADS: readonly string[] = WORKLOADS.filter(
  (name) => name !== 'rocketmq' && name !== 'remoting',
);

export function workerPlans(workloads: readonly string[], benchMsgsPerS: number): WorkerPlan[] {
  const fifo = Math.ceil((Math.min(MAX_BENCH_MSGS_PER_S, benchMsgsPerS) * FIFO_SHARE) / (COUNTS['fifo'] ?? 1));
  return workloads.flatMap((workload) =>
    Array.from({ length: COUNTS[workload] ?? 0 }, (_, id) => ({
      workload,
      id,
      rate: workload === 'fifo' ? fifo : null,
    })),
  );
}
