import type { Bull } from './bullmq.ts';
import type { Ours } from './ours.ts';

/** Does so many jobs, and checks that they were done. @returns jobs a second */
export type Load<System> = (system: System, size: number) => Promise<number>;

export interface Sized {
  /** For --only. */
  readonly name: string;
  /** The middle of the drawn sizes. Choose it so that the slower system takes about a second. */
  readonly size: number;
}

/**
 * V8 has compiled the paths of callers and of HTTP only after 30,000 jobs. A drawn size can be a quarter smaller.
 */
export const WARM_UP_SIZE = 40_000;

/** A row of the table. */
export interface Row extends Sized {
  readonly title: string;
  readonly ours: Load<Ours>;
  /** The same work without the feature. */
  readonly plain?: Row;
  /** A larger load of the same path, if this row's own is too small to warm it up. It runs once for all its rows. */
  readonly warmUp?: Row;
  readonly bullmq?: Load<Bull>;
  /** Where BullMQ takes many times longer, also to add the jobs, it gets only this share of the size. */
  readonly bullmqShare?: number;
}
