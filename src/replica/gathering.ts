/** Fewer senders than this never wait for each other. */
export const MIN_SENDERS = 8;
/** With this many entries, or this many bytes, the round is a small part of a group's cost. */
const ENOUGH_ENTRIES = 32;
const ENOUGH_BYTES = 48 * 1024;
/** The part of the senders that a group waits for. The others may be slow, or may have finished. */
const AWAITED_SHARE = 0.75;
/** The longest time between two groups, as a multiple of the leader's work between them, and in all. */
const MAX_WAIT_PER_WORK = 2;
export const MAX_GATHER_MS = 16;
/** Weight of the newest group in the average of the leader's work. */
const NEWEST_WEIGHT = 1 / 8;
/** The fastest commit counts as this much slower after each group, so that it stands for the last few dozen groups. */
const FASTEST_AGING = 1.02;
/** After this many groups, the average of the leader's work begins anew. */
const GROUPS_PER_AVERAGE = 128;

/**
 * Decides whether the open write group waits for further entries, to save processor time.
 *
 * Whatever its size, a group costs a *round*: a disk write, frames and wake-ups on each replica. That is as much as
 * eight small entries. Senders that each wait for their answer spread over several groups in flight, which is right
 * while they wait for the network or the disks. But if the processors are the limit, these rounds only delay each other.
 *
 * So a group waits for most of the senders, but only while the leader's work for a group takes longer than the fastest
 * recent commit. If distant replicas or slow disks take longer than that work, no group waits. The wait ends after twice
 * that work, so groups shrink again when the leader is idle for more than half of its time.
 *
 * A wait can feed itself: if senders do not await their answers, it brings more of them, and more work for each group.
 * After a burst, a leader that is almost half idle would gather for ever. So the leader forgets its average work now
 * and then, and gathers again only if groups that have not waited give it reason to.
 *
 * For example, 32 senders keep a leader busy for 3 ms between groups of 9, and the fastest commit took 1 ms. The next
 * group closes with 24 entries, or 6 ms after the one before it. With replicas that are 5 ms away, it closes at once.
 */
export class Gathering {
  readonly #busyMs: () => number;
  #closedAtMs = 0;
  #busyAtCloseMs: number;
  /** The leader's average work from one group to the next. */
  #workMs = 0;
  #averagedGroups = 0;
  #fastestCommitMs = Number.POSITIVE_INFINITY;
  #senders = 0;

  /** @param busyMs as in Io */
  constructor(busyMs: () => number) {
    this.#busyMs = busyMs;
    this.#busyAtCloseMs = busyMs();
  }

  closed(nowMs: number): void {
    const busyMs = this.#busyMs();
    // Other work of a quiet leader adds up between two groups, and must not count for long.
    const workMs = Math.min(busyMs - this.#busyAtCloseMs, MAX_GATHER_MS);
    this.#workMs += (workMs - this.#workMs) * NEWEST_WEIGHT;

    if (++this.#averagedGroups === GROUPS_PER_AVERAGE) {
      this.#averagedGroups = 0;
      this.#workMs = 0;
    }

    this.#busyAtCloseMs = busyMs;
    this.#closedAtMs = nowMs;
  }

  /**
   * @param commitMs time from the group's closing to its commit
   * @param senders urgent entries that were not committed until now: in this group, later ones and the open one
   */
  committed(commitMs: number, senders: number): void {
    this.#fastestCommitMs = Math.min(commitMs, this.#fastestCommitMs * FASTEST_AGING);
    this.#senders = senders;
  }

  /** How much longer an open group with these urgent entries and bytes should stay open; 0: not at all. */
  waitMs(entries: number, sizeBytes: number, nowMs: number): number {
    const isWorthWaiting = this.#senders >= MIN_SENDERS && this.#workMs > this.#fastestCommitMs;
    const awaitedEntries = Math.min(this.#senders * AWAITED_SHARE, ENOUGH_ENTRIES);
    if (!isWorthWaiting || entries >= awaitedEntries || sizeBytes >= ENOUGH_BYTES) return 0;

    const intervalMs = Math.min(this.#workMs * MAX_WAIT_PER_WORK, MAX_GATHER_MS);
    return Math.max(0, this.#closedAtMs + intervalMs - nowMs);
  }
}
