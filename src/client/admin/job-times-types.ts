/** The distribution of one time over some jobs, in ms. Each number is the time of a real job. */
export interface TimeSpread {
  readonly median: number;
  /** 95 % of the jobs have at most this time. */
  readonly p95: number;
  readonly max: number;
}

/** The times of the finished jobs with one tag. */
export interface TagTimes {
  /** undefined: the jobs without a tag. */
  readonly tag: string | undefined;
  /** Number of jobs that the times describe. */
  readonly jobs: number;
  /** From entering the queue to the delivery of the last attempt. */
  readonly waitedMs: TimeSpread;
  /** From that delivery to the worker's report. */
  readonly durationMs: TimeSpread;
}
