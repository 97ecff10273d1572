/**
 * Whether a client may take one more unit of a resource that all clients share. A client that has more than half of it
 * must leave the last tenth to the others, so that they can make progress. For a single client this hardly matters.
 */
export function hasFairCapacity(total: number, own: number, capacity: number): boolean {
  return total < capacity && (total < capacity - Math.floor(capacity / 10) || own <= capacity / 2);
}

/** A holder may have this many times what stays free. */
const SHARE_OF_FREE = 4;

/**
 * Whether a holder may take `more` of a shared capacity. Alone it gets four fifths, the next one four fifths of the
 * rest, and so on: holders that never give anything back still leave capacity for the others. One that holds nothing
 * may take any amount while something is free.
 * @param own what it holds @param all what all hold, including `own`
 */
export function isWithinShare(own: number, more: number, all: number, capacity: number): boolean {
  return own === 0 ? all < capacity : own + more <= SHARE_OF_FREE * (capacity - all - more);
}

/** The most that isWithinShare() lets a holder have. @param others what all other holders have */
export function largestShare(others: number, capacity: number): number {
  return Math.floor((SHARE_OF_FREE * (capacity - others)) / (SHARE_OF_FREE + 1));
}
