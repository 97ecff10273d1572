/** Where each job or call waits for its answer, V8 has compiled its path after about this many. */
export const WARMUP_JOBS = 30_000;
/**
 * Jobs a second of a paced warm-up. V8 compiles the path of a round after a number of rounds, not of jobs, and at a
 * higher rate many jobs would share each round. The clients and topics of the warm-up must stay, because others would
 * make V8 discard that code.
 */
export const WARMUP_RATE = 500;
/** Seconds at each rate of a curve that are not measured. */
export const SETTLE_S = 1;
