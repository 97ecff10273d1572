import type { Random } from '../../io/random.ts';

/** 1…2^53 − 1. */
export function randomProducerId(random: Random): number {
  return (random.u32() & 0x1f_ffff) * 0x1_0000_0000 + random.u32() || 1;
}

/** Lanes take the ids below that of their producer, and wrap around so that they stay in the same range. */
export function producerIdOfLane(producerId: number, lane: number): number {
  return producerId > lane ? producerId - lane : producerId - lane + Number.MAX_SAFE_INTEGER;
}
