/** Pauses of the garbage collector, with a large state on the heap. */
import { getHeapStatistics } from 'node:v8';
import { SecuredBroker } from '../../test/broker/access/secured.ts';
import { fillUsers, times } from './states.ts';
import type { Work } from './stopwatch.ts';

/** The garbage of one piece, which takes about half a millisecond to make. */
const ARRAYS_PER_PIECE = 100;
const ARRAY_LENGTH = 256;
/** Garbage lives for this many pieces, so that it reaches the old generation. */
const LIFE_PIECES = 32;
/** The young generation is smaller, so only a full collection frees this much. */
const FULL_GC_BYTES = 16 * 2 ** 20;

/** Makes garbage until a full collection has run. The longest piece is the longest pause of the collector. */
export function collecting(state: unknown): Work {
  const alive: unknown[] = [state];
  return (watch) => {
    let peakBytes = 0;
    for (let piece = 0, usedBytes = 0; usedBytes > peakBytes - FULL_GC_BYTES; piece++) {
      alive[1 + (piece % LIFE_PIECES)] = times(ARRAYS_PER_PIECE, () => new Array(ARRAY_LENGTH));
      watch.end();
      usedBytes = getHeapStatistics().used_heap_size;
      peakBytes = Math.max(peakBytes, usedBytes);
    }
  };
}

/** A broker with the most users, of which `count` have a session that has sent to three topics. */
export function loggedIn(count: number): SecuredBroker {
  const secured = new SecuredBroker();
  const { harness } = secured;
  fillUsers(harness.machine);
  for (let i = 0; i < count; i++) {
    const parts = times(3, (topic) => ({ topic: `orders-${topic}` }));
    if (harness.broker.access.refusalsToSend(harness.session(`user-${i}`), parts) !== null) throw new Error('the send was refused');
  }
  return secured;
}
