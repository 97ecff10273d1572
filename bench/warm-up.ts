/** V8 has compiled the path of a job after about this many. Before that, a benchmark measures the compiler. */
export const WARMUP_JOBS = 30_000;
/** Jobs a second of a paced warm-up. Every broker holds this rate, and the default of 15 s makes WARMUP_JOBS. */
export const WARMUP_RATE = 2_000;
/** Seconds at each rate of a curve that are not measured. */
export const SETTLE_S = 1;
