/**
 * Half of the seeds run with shifted offsets, as after a recovery. An offset that misses its translation then breaks an
 * invariant.
 */
import { OffsetShift } from '../../src/broker/storage/shift/state.ts';
import { patch } from './canaries/canary.ts';
import { Prng } from './prng.ts';

/** Of a recovery in the year 2058: it has 16 digits, and the sum of two offsets is not exact. */
const SHIFT = 5_123_456_780_000_000;
const SALT = 0x73686966;

let current = 0;

/** What clients of the present run see as the first offset of a queue. */
export const firstOffset = (): number => current;

/** A client's offset as the brokers' state has it. */
export const plainOffset = (offset: number): number => Math.max(0, offset - current);

export async function withShiftOf<T>(seed: number, work: () => Promise<T>): Promise<T> {
  return await (new Prng(seed ^ SALT).chance(0.5) ? work() : withShift(work));
}

/** The shift applies to all replicas in this process, from their first entry on. */
export async function withShift<T>(work: () => Promise<T>): Promise<T> {
  const remove = patch(
    OffsetShift.prototype,
    'clear',
    () =>
      function (this: OffsetShift) {
        this.unpack([0, [[SHIFT, []]]]);
      },
  );
  current = SHIFT;
  try {
    return await work();
  } finally {
    current = 0;
    remove();
  }
}
