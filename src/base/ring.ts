type Ring = Float64Array<ArrayBuffer> | Uint32Array<ArrayBuffer> | Uint8Array<ArrayBuffer> | (object | null)[];

/**
 * Initial slots of a growing ring. Most rings never need more, and the maximum size would slow down the start and
 * garbage collection.
 */
export const FIRST_RING_SLOTS = 1024;

/**
 * Copies a ring into one with twice as many slots. In both, the value with sequence number s is at `s & (length - 1)`.
 * @param ring its length must be a power of two
 * @param head sequence number of the oldest value
 */
export function widened<T extends Ring>(ring: T, head: number, count: number): T {
  const wider = new (ring.constructor as new (length: number) => T)(2 * ring.length);
  for (let sequence = head; sequence < head + count; sequence++) {
    wider[sequence & (wider.length - 1)] = ring[sequence & (ring.length - 1)] as never;
  }
  return wider;
}
