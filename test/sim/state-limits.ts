import { StateLimits } from '../../src/broker/limits.ts';

export type LowerLimits = Partial<Record<keyof typeof StateLimits, number>>;

/**
 * Runs `work` with limits of the replicated state that a simulation can reach. They apply to all replicas in this
 * process.
 */
export async function withStateLimits<T>(limits: LowerLimits, work: () => Promise<T>): Promise<T> {
  const before = { ...StateLimits };
  Object.assign(StateLimits, limits);
  try {
    return await work();
  } finally {
    Object.assign(StateLimits, before);
  }
}
