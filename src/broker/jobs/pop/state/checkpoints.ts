import { assert } from '../../../../base/assert.ts';

const WORD_BITS = 32;

/** Why the messages of a checkpoint are invisible. The numbers are stored. */
export const Phase = {
  /** A consumer has them. Below feature level 8 there is no other phase. */
  held: 0,
  /** A consumer has one message, and runs it in isolation: if the consumer dies, this message is the cause. */
  isolated: 1,
  /** An attempt has failed, and the message waits for its retry. */
  failed: 2,
  /** A consumer has returned them unprocessed. */
  returned: 3,
  /**
   * A consumer has returned one message with a back-off. In a fair group, its ordering key starts nothing while the
   * message is invisible. From feature level 10 on.
   */
  resting: 4,
  /** One job, returned until the jobs in its `after` have ended. From feature level 12 on. */
  sleeping: 5,
} as const;
export type PhaseNumber = (typeof Phase)[keyof typeof Phase];

/**
 * The state of one delivery. The checkpoints that a renewal or a split makes share the object, so it identifies the
 * delivery.
 */
export interface DeliveryState {
  readonly phase: PhaseNumber;
  /** Log time of the delivery; 0: it was made below feature level 8. */
  readonly sinceMs: number;
  /** Earlier deliveries whose consumer died, since the last one that reported a failure. */
  readonly deaths: number;
  /** For a failed attempt: the position of the entry that has its error. Missing: none was reported. */
  readonly failurePosition?: number;
  /** The token of that entry, if it is a `popRelease`. */
  readonly failureToken?: number;
}

/**
 * The id of the checkpoint that a `popRelease` makes for one of its jobs. The entry's token cannot be the id, because
 * this command makes several checkpoints in one queue. `position + at` is unique: an entry has more bytes than jobs, so
 * the sum stays below the position of the next entry. The id is negative, so it equals no token, and no consumer has a
 * receipt with it.
 * @param position of the entry
 * @param at index of the job in the command
 */
export const releasedId = (position: number, at: number): number => Number.MIN_SAFE_INTEGER + position + at;

/**
 * The `invisibleUntilMs` of an urgent job. Its checkpoint thus seems to have been visible for longer than all others,
 * and sorts before them. So urgency needs no field of its own.
 */
export const URGENT_MS = 0;

/** A delivery below feature level 8, where snapshots have no room for its state. */
export const plainDelivery = (): DeliveryState => ({ phase: Phase.held, sinceMs: 0, deaths: 0 });

/**
 * Messages [baseOffset, baseOffset + count) of one queue that one delivery made invisible, except those that were
 * acknowledged.
 */
export class Checkpoint {
  /** Token of the entry that made the checkpoint (../../../state/tokens.ts), or from releasedId(). */
  readonly id: number;
  readonly baseOffset: number;
  readonly count: number;
  /** Log time, ms. */
  readonly invisibleUntilMs: number;
  /** Deliveries before this one; −1: the first delivery was returned before a consumer began to handle it. */
  readonly attempts: number;
  readonly delivery: DeliveryState;
  /**
   * Acknowledged messages, one bit each, in signed words. Each retry has a checkpoint, and a typed array would be most
   * of its memory.
   */
  readonly #acked: number[];
  /** Number of messages that are not acknowledged. */
  left: number;
  /** Its place in the list of held checkpoints (checkpoint-index.ts). Not part of the state. */
  heldAt = -1;
  /** Result of firstLeft(). It is stored, since the checkpoints of a queue are sorted by it. */
  #firstLeft: number;

  constructor(
    id: number,
    baseOffset: number,
    count: number,
    invisibleUntilMs: number,
    attempts: number,
    delivery: DeliveryState = plainDelivery(),
    acked?: readonly number[],
  ) {
    this.id = id;
    this.baseOffset = baseOffset;
    this.count = count;
    this.invisibleUntilMs = invisibleUntilMs;
    this.attempts = attempts;
    this.delivery = delivery;
    this.#acked = new Array<number>(Math.ceil(count / WORD_BITS));
    this.#firstLeft = baseOffset;
    this.left = count;
    for (let at = 0; at < this.#acked.length; at++) {
      const word = (acked?.[at] ?? 0) | 0;
      this.#acked[at] = word;
      this.left -= bitCount(word);
    }
    this.#skipAcked();
  }

  get endOffset(): number {
    return this.baseOffset + this.count;
  }

  /** Whether a consumer has the messages, or had them until their invisible time ended. */
  get isHeld(): boolean {
    return this.delivery.phase <= Phase.isolated;
  }

  get isUrgent(): boolean {
    return this.invisibleUntilMs === URGENT_MS && !this.isHeld;
  }

  get isSleeping(): boolean {
    return this.delivery.phase === Phase.sleeping;
  }

  /** Acknowledged messages, one bit each: 32 in a number, lowest bit first. */
  get ackedWords(): number[] {
    return this.#acked.map((word) => word >>> 0);
  }

  /** Number of ackedWords. */
  get wordCount(): number {
    return this.#acked.length;
  }

  /** Appends ackedWords to `words`, without a list of their own. */
  copyAckedTo(words: number[]): void {
    for (let at = 0; at < this.#acked.length; at++) words.push((this.#acked[at] as number) >>> 0);
  }

  isAcked(offset: number): boolean {
    const bit = offset - this.baseOffset;
    return ((this.#acked[bit >>> 5] as number) & (1 << (bit & 31))) !== 0;
  }

  contains(offset: number): boolean {
    return offset >= this.baseOffset && offset < this.endOffset;
  }

  /** @returns false if it was acknowledged before */
  ack(offset: number): boolean {
    assert(this.contains(offset), 'an acknowledged offset is in its checkpoint');
    if (this.isAcked(offset)) return false;
    const bit = offset - this.baseOffset;
    this.#acked[bit >>> 5] = (this.#acked[bit >>> 5] as number) | (1 << (bit & 31));
    this.left--;
    if (offset === this.#firstLeft) this.#skipAcked();
    return true;
  }

  #skipAcked(): void {
    while (this.#firstLeft < this.endOffset && this.isAcked(this.#firstLeft)) this.#firstLeft++;
  }

  /** First offset that is not acknowledged; endOffset if there is none. */
  firstLeft(): number {
    return this.#firstLeft;
  }

  /** Number of messages from an offset on that are not acknowledged. */
  leftFrom(from: number): number {
    if (from >= this.endOffset) return 0;
    let { left } = this;
    for (let offset = this.#firstLeft; offset < from; offset++) if (!this.isAcked(offset)) left--;
    return left;
  }

  /** The messages that are not acknowledged, in ascending order. */
  offsetsLeft(): number[] {
    const offsets: number[] = [];
    for (let offset = this.#firstLeft; offsets.length < this.left; offset++)
      if (!this.isAcked(offset)) offsets.push(offset);
    return offsets;
  }

  /** End of the next `max` messages that are not acknowledged, from an offset on. */
  endOf(max: number, from: number): number {
    let end = from;
    for (let found = 0; found < max && end < this.endOffset; end++) if (!this.isAcked(end)) found++;
    return end;
  }

  /** The same messages up to an offset, as the next delivery. */
  again(id: number, upTo: number, invisibleUntilMs: number, attempts: number, delivery: DeliveryState): Checkpoint {
    return this.#part(id, this.baseOffset, upTo, invisibleUntilMs, attempts, delivery);
  }

  /** Messages [from, to), as if they had not been delivered. */
  returned(id: number, from: number, to: number, invisibleUntilMs: number, delivery: DeliveryState): Checkpoint {
    return this.#part(id, from, to, invisibleUntilMs, this.attempts - 1, delivery);
  }

  /** The same delivery, with another time. */
  renewed(invisibleUntilMs: number): Checkpoint {
    return new Checkpoint(
      this.id,
      this.baseOffset,
      this.count,
      invisibleUntilMs,
      this.attempts,
      this.delivery,
      this.ackedWords,
    );
  }

  /** The part from an offset on. */
  from(offset: number): Checkpoint {
    return this.#part(this.id, offset, this.endOffset, this.invisibleUntilMs, this.attempts, this.delivery);
  }

  #part(
    id: number,
    from: number,
    to: number,
    invisibleUntilMs: number,
    attempts: number,
    delivery: DeliveryState,
  ): Checkpoint {
    const part = new Checkpoint(id, from, to - from, invisibleUntilMs, attempts, delivery);
    for (let offset = from; offset < to; offset++) if (this.isAcked(offset)) part.ack(offset);
    return part;
  }
}

/** The ackedWords of a checkpoint that has only the messages at these ascending distances from its base. */
export function ackedExcept(distances: readonly number[]): number[] {
  const count = (distances.at(-1) ?? -1) + 1;
  const words = new Uint32Array(Math.ceil(count / WORD_BITS)).fill(0xffff_ffff);
  // Bits behind the last message would count as acknowledged messages.
  if (count % WORD_BITS !== 0) words[words.length - 1] = 2 ** (count % WORD_BITS) - 1;
  for (const bit of distances) words[bit >>> 5] = (words[bit >>> 5] as number) & ~(1 << (bit & 31));
  return [...words];
}

function bitCount(word: number): number {
  let bits = 0;
  for (let rest = word >>> 0; rest !== 0; rest &= rest - 1) bits++;
  return bits;
}
