/**
 * Shows when replicas have diverged: `ledgermq verify` and an alert compare their digests.
 *
 * Running 32-bit digest of the state's history: each effect of an entry is mixed in, in order. If two replicas apply a
 * batch or command with different results, their digests differ from then on. It does not detect damaged data: the log
 * has checksums for that.
 */
export class Digest {
  /** Digest of the state before the first entry, on every replica. */
  static readonly INITIAL = 0x1ed6e4;
  value = Digest.INITIAL;

  /** @param number below 2^53; both 32-bit halves are mixed in */
  mix(number: number): void {
    const low = Math.imul(this.value ^ (number >>> 0), 0x85ebca6b);
    const rotated = (low << 13) | (low >>> 19);
    const high = Math.imul(rotated ^ Math.floor(number / 0x1_0000_0000), 0xc2b2ae35);
    this.value = (high ^ (high >>> 16)) >>> 0;
  }
}

/**
 * One minute of log time. It is long compared with the time between two scrapes, so replicas are mostly seen at the
 * same checkpoint.
 */
const CHECKPOINT_MS = 60_000;

/**
 * The digest before the first entry of each minute of log time. Running digests can be compared only at the same log
 * index, but during writes, replicas that are read one after the other are at different ones. The checkpoint stays the
 * same for a minute.
 */
export class DigestCheckpoint {
  /** Null until the first checkpoint after the process started or the state was replaced. */
  last: { readonly index: number; readonly digest: number } | null = null;

  /**
   * Call it before applying the entry after `index`.
   * @param beforeMs log time at `index`
   * @param logTimeMs that of the next entry
   */
  entering(index: number, digest: number, beforeMs: number, logTimeMs: number): void {
    if (Math.floor(beforeMs / CHECKPOINT_MS) !== Math.floor(logTimeMs / CHECKPOINT_MS)) this.last = { index, digest };
  }
}
