/**
 * The order of the transactions of one ordering key. Producers report their commits in any order, or die before that.
 * So a half message takes its place earlier:
 *
 *  1. Join. Its producer appends it to the *waitlist* of its key before the database commits. Transactions that have a
 *     common lock at that moment join in the order of their commits.
 *  2. Pass. A transaction that joined without the lock can be overtaken in the database. The database records that, and
 *     a producer corrects the waitlist before it reports the commit (`client/transactions/database-order.ts`).
 *  3. Hold. A commit out of turn is final, but its message stays a half message, which retention copies like any other.
 *  4. Place. When a held message is the first of its waitlist, the leader repeats its commit (`../held-commits.ts`).
 *
 * A transaction that never joins, as those of RocketMQ's clients, enters its queue at its commit.
 */
import type { Budget, Task } from '../../../../base/task.ts';
import type { HalfMessage, HalfMessages } from './half-messages.ts';

/** The transactions of one key in one queue, in the order in which their messages will enter it. */
export interface Waitlist {
  readonly halves: HalfMessage[];
  heldCount: number;
}

/** The state of a half message with a key, in snapshots. `outside`: it has not joined its waitlist. */
const Standing = { outside: 0, undecided: 1, held: 2 } as const;
const COLUMNS = 3;

interface OfTopic {
  readonly waitlists: Map<number, Waitlist>;
  heldCount: number;
}

/** The number of a message's waitlist within its topic. A collision of hashes only makes two keys share a waitlist. */
const numberOf = ({ queueId, keyHash = 0 }: HalfMessage): number => queueId * 2 ** 32 + keyHash;

/** The waitlists of all topics; part of the replicated state. A waitlist goes when its last transaction ends. */
export class Waitlists {
  readonly #byTopic = new Map<number, OfTopic>();
  #heldCount = 0;

  get heldCount(): number {
    return this.#heldCount;
  }

  *all(): Generator<Waitlist> {
    for (const { waitlists } of this.#byTopic.values()) yield* waitlists.values();
  }

  /** The waitlist of the message's key, whether the message has joined it or not. */
  ofKey(half: HalfMessage): Waitlist | undefined {
    return half.keyHash === undefined ? undefined : this.#byTopic.get(half.topicId)?.waitlists.get(numberOf(half));
  }

  /** The first message of the waitlist that `half` has joined; `half` itself if it has joined none. */
  firstFor(half: HalfMessage): HalfMessage {
    return half.isWaitlisted === true ? (this.ofKey(half)?.halves[0] ?? half) : half;
  }

  /** The number of held messages that wait for `half`, if it is undecided and the first of its waitlist; else 0. */
  heldUpBy(half: HalfMessage): number {
    const waitlist = this.ofKey(half);
    return waitlist?.halves[0] === half && half.isHeld !== true ? waitlist.heldCount : 0;
  }

  /**
   * The transactions before `half` that it can pass, the nearest last. It never passes a held one, nor those before
   * that.
   */
  passableBy(half: HalfMessage, max: number): HalfMessage[] {
    const halves = this.ofKey(half)?.halves ?? [];
    const end = Math.max(0, halves.lastIndexOf(half));
    let start = end;
    while (start > 0 && end - start < max && halves[start - 1]?.isHeld !== true) start--;
    return halves.slice(start, end);
  }

  /** Does nothing for a message without a key. Safe to repeat: it keeps its place. */
  join(half: HalfMessage): void {
    if (half.keyHash === undefined || half.isWaitlisted === true) return;
    const topic = this.#byTopic.get(half.topicId) ?? { waitlists: new Map<number, Waitlist>(), heldCount: 0 };
    const waitlist = topic.waitlists.get(numberOf(half)) ?? { halves: [], heldCount: 0 };

    waitlist.halves.push(half);
    half.isWaitlisted = true;
    topic.waitlists.set(numberOf(half), waitlist);
    this.#byTopic.set(half.topicId, topic);
  }

  /** Moves the named messages from before the passing one to just behind it, in their order. Safe to repeat. */
  pass(waitlist: Waitlist, passingId: string, passedIds: readonly string[]): void {
    const at = waitlist.halves.findLastIndex(({ messageId }) => messageId === passingId);
    const passing = waitlist.halves[at];
    if (passing === undefined) return;

    const named = new Set(passedIds);
    const ahead = this.passableBy(passing, Number.POSITIVE_INFINITY);
    const staying = ahead.filter(({ messageId }) => !named.has(messageId));
    const passed = ahead.filter(({ messageId }) => named.has(messageId));
    for (const [i, half] of [...staying, passing, ...passed].entries()) waitlist.halves[at - ahead.length + i] = half;
  }

  /** Records that a message is committed before its turn. @param half in a waitlist */
  hold(half: HalfMessage): void {
    if (half.isHeld === true) return;
    half.isHeld = true;
    this.#countHeld(half, 1);
  }

  /** @returns the waitlist that it was in */
  leave(half: HalfMessage): Waitlist | undefined {
    const waitlist = half.isWaitlisted === true ? this.ofKey(half) : undefined;
    if (waitlist === undefined) return undefined;

    if (half.isHeld === true) this.#countHeld(half, -1);
    waitlist.halves.splice(waitlist.halves.indexOf(half), 1);
    if (waitlist.halves.length === 0) this.#byTopic.get(half.topicId)?.waitlists.delete(numberOf(half));
    return waitlist;
  }

  dropTopic(topicId: number): void {
    this.#heldCount -= this.#byTopic.get(topicId)?.heldCount ?? 0;
    this.#byTopic.delete(topicId);
  }

  clear(): void {
    this.#byTopic.clear();
    this.#heldCount = 0;
  }

  /**
   * Rows [transaction, hash, standing] of 8 bytes a number: one for each half message with a key. A waitlist is written
   * where the table has its first message, so the bytes do not depend on the order in which a replica has made its
   * waitlists.
   */
  *pack(halfMessages: HalfMessages, budget: Budget): Task<Uint8Array> {
    const rows: number[] = [];
    for (const half of halfMessages.all()) {
      if (budget.shouldYield(1)) yield;
      if (half.keyHash === undefined) continue;

      if (half.isWaitlisted !== true) rows.push(half.transaction, half.keyHash, Standing.outside);
      else if (this.firstFor(half) === half) {
        for (const { transaction, isHeld } of this.ofKey(half)?.halves ?? [])
          rows.push(transaction, half.keyHash, isHeld === true ? Standing.held : Standing.undecided);
      }
    }
    return new Uint8Array(Float64Array.from(rows).buffer);
  }

  unpack(bytes: Uint8Array, halfMessages: HalfMessages): void {
    // Copies the bytes, since they may begin at any address, and numbers have to begin at a multiple of 8.
    const rows = new Float64Array(Uint8Array.from(bytes).buffer);
    for (let at = 0; at < rows.length; at += COLUMNS) {
      const half = halfMessages.get(rows[at] as number) as HalfMessage;
      half.keyHash = rows[at + 1];
      if (rows[at + 2] !== Standing.outside) this.join(half);
      if (rows[at + 2] === Standing.held) this.hold(half);
    }
  }

  #countHeld(half: HalfMessage, change: number): void {
    (this.ofKey(half) as Waitlist).heldCount += change;
    (this.#byTopic.get(half.topicId) as OfTopic).heldCount += change;
    this.#heldCount += change;
  }
}
