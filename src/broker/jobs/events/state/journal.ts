/**
 * # The journal: what apply has done to jobs
 *
 * The log has requests, and only apply knows their outcomes: a take can be fenced, a receipt can have expired, and a
 * redelivery names no offsets. So apply writes down what it has done, in files that are derived from the log like the
 * indexes. The journal is no part of the state, and no replicated file reads it. It has no text of a user: errors, lines
 * and names stay in the log, and an item has the position of their entry.
 *
 * An *item* says that one entry has done one thing to some jobs of a *block* of 32 offsets. Say that a worker takes the
 * offsets 30 to 33, fails 31, and finishes the others with one acknowledgement. That makes five items:
 *
 *     started   block 0, offsets 30 and 31        started   block 1, offsets 32 and 33
 *     failed    block 0, offset 31
 *     finished  block 0, offset 30                finished  block 1, offsets 32 and 33
 *
 * The items lie in the order of the log, which serves the readers of a queue's events. Each item is also in a *chain*,
 * which a hash finds. The history of offset 31 reads the three items in the chain of block 0, however many jobs the
 * queue has had. `../journal-reader.ts` has the reads.
 */
import { hash } from 'node:crypto';
import { readU16, readU32, readU53, writeU16, writeU32, writeU53 } from '../../../../base/bytes.ts';
import { JOURNAL_EVENTS, type JournalEvent } from '../../../../protocol/operations/job-events.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import type { JournalStore } from '../../../ports.ts';
import type { Checkpoint } from '../../pop/state/checkpoints.ts';
import type { PopQueueAddress } from '../../pop/state/pop-queue.ts';

/** Neighbouring offsets that share a chain, and can share an item. */
export const BLOCK = 32;
/** A job queue has a mark in each such period in which it has an event. */
export const MARK_MS = 1_000;
/** The group under which the journal has the events of delayed jobs, which concern all groups of their topic. */
export const EVERY_GROUP = '';

const Field = { topicId: 0, group: 4, queueId: 10, base: 12, mask: 20, heldMs: 24, attempt: 28, type: 30 } as const;
export const JOURNAL_PAYLOAD_BYTES = 32;
const OWNER_BYTES = Field.queueId;
const MAX_OWNERS = 10_000;
const MARK_PAYLOAD = new Uint8Array(JOURNAL_PAYLOAD_BYTES);
/** The kinds of chains. Their numbers enter the hashes, so they are part of the files' format. */
const Chain = { block: 0, lines: 1, progress: 2, resets: 3 } as const;

/** One thing that one entry has done to some jobs of a block. */
export interface JournalItem {
  readonly type: JournalEvent;
  readonly queueId: number;
  readonly base: number;
  /** Bit i stands for the offset base + i. */
  readonly mask: number;
  /** From 1; 0: no attempt is concerned. */
  readonly attempt: number;
  /** The time since the attempt's delivery. */
  readonly heldMs: number;
}

/** The job queue that an item belongs to: a consumer group in a topic. */
export class Owner {
  readonly group: string;
  readonly topicId: number;
  /** The first bytes of its items: the topic's id, and a hash of the group's name. */
  readonly bytes: Uint8Array = new Uint8Array(OWNER_BYTES);
  /** Enters the hashes of all its chains, and is itself the hash of the chain of its marks. */
  readonly hash: number;
  /** The last period in which this replica has written a mark for it. */
  markedPeriod = -1;

  constructor(group: string, topicId: number) {
    this.group = group;
    this.topicId = topicId;
    writeU32(this.bytes, Field.topicId, topicId);
    this.bytes.set(hash('sha256', group, 'buffer').subarray(0, OWNER_BYTES - Field.group), Field.group);
    this.hash = (readU32(this.bytes, Field.group) ^ Math.imul(topicId, 0x9e3779b1)) >>> 0;
  }

  /** The chain with the events of a block of jobs, except their lines, their progress and resets. */
  blockChain(queueId: number, offset: number): number {
    return this.#chain(Chain.block, queueId, Math.floor(offset / BLOCK));
  }

  /** Each job has its own chain of lines, so that a talkative handler does not slow down the histories of other jobs. */
  lineChain(queueId: number, offset: number): number {
    return this.#chain(Chain.lines, queueId, offset);
  }

  /** A reset can pass millions of jobs, so it has one item, and each history works out what it did to its job. */
  resetChain(queueId: number): number {
    return this.#chain(Chain.resets, queueId, 0);
  }

  /**
   * Progress is only read in the order of the log, but every item needs a hash. Each entry gets another one, because a
   * long chain would slow down the other chains in its slot of the hash table.
   */
  progressChain(position: number): number {
    return this.#chain(Chain.progress, 0, position);
  }

  #chain(kind: number, queueId: number, number: number): number {
    const ofQueue = Math.imul((kind << 16) + queueId + 1, 0x85ebca6b);
    return (this.hash ^ ofQueue ^ Math.imul(number >>> 0, 0xc2b2ae35)) >>> 0;
  }

  /** @returns null for a mark, and for the item of another owner */
  itemIn(payload: Uint8Array): JournalItem | null {
    for (let at = 0; at < OWNER_BYTES; at++) if (payload[at] !== this.bytes[at]) return null;
    const mask = readU32(payload, Field.mask);
    if (mask === 0) return null;
    return {
      type: JOURNAL_EVENTS[readU16(payload, Field.type)] as JournalEvent,
      queueId: readU16(payload, Field.queueId),
      base: readU53(payload, Field.base),
      mask,
      attempt: readU16(payload, Field.attempt),
      heldMs: readU32(payload, Field.heldMs),
    };
  }
}

type JournalSink = Pick<JournalStore, 'putEvent'>;

/** Writes the journal. Apply reports single jobs, and this class joins neighbours with equal events into items. */
export class JobJournal {
  /** Notified of each item. */
  onEvent: ((owner: Owner, type: JournalEvent) => void) | null = null;
  readonly #store: JournalSink;
  readonly #owners = new Map<string, Owner>();
  readonly #payload = new Uint8Array(JOURNAL_PAYLOAD_BYTES);
  /** That of the last item. `#payload` still begins with its bytes. */
  #lastOwner: Owner | null = null;
  // The entry that is being applied.
  #position = 0;
  #timeMs = 0;
  // The item that is being gathered.
  #place: PopQueueAddress | null = null;
  #type: JournalEvent = 'started';
  #base = 0;
  #mask = 0;
  #attempt = 0;
  #heldMs = 0;

  constructor(store: JournalSink) {
    this.#store = store;
  }

  ownerOf(group: string, topicId: number): Owner {
    if (this.#owners.size >= MAX_OWNERS) this.clear();
    return this.#owners.getOrInsertComputed(`${topicId} ${group}`, () => new Owner(group, topicId));
  }

  /**
   * Forgets the job queues, and which of their periods have marks. That only costs a further mark for each. After a
   * restore the files may have lost the marks, and the queues of a deleted topic would stay in memory.
   */
  clear(): void {
    this.#owners.clear();
    this.#lastOwner = null;
  }

  /** Must be called at the start of each entry. */
  begin({ position, logTimeMs }: AppliedEntry): void {
    this.#position = position;
    this.#timeMs = logTimeMs;
  }

  /**
   * @param offset of the job; for a reset, the one at which the group continues
   * @param checkpoint that of the attempt, if the event belongs to one
   */
  add(type: JournalEvent, place: PopQueueAddress, offset: number, checkpoint?: Checkpoint): void {
    const attempt = checkpoint === undefined ? 0 : checkpoint.attempts + 1;
    const heldMs = checkpoint === undefined ? 0 : this.#heldMsOf(type, checkpoint);
    const base = offset - (offset % BLOCK);

    const last = this.#place;
    const isSameQueue = last?.queueId === place.queueId && last.topicId === place.topicId && last.group === place.group;
    const isSameEvent = type === this.#type && attempt === this.#attempt && heldMs === this.#heldMs;
    if (!isSameQueue || !isSameEvent || base !== this.#base || type === 'log') {
      this.flush();
      this.#place = place;
      this.#type = type;
      this.#base = base;
      this.#attempt = attempt;
      this.#heldMs = heldMs;
    }
    this.#mask |= 1 << (offset - base);
  }

  /** Like add(), for each unfinished job of the checkpoint within [from, to). */
  addLeft(
    type: JournalEvent,
    place: PopQueueAddress,
    checkpoint: Checkpoint,
    from = 0,
    to = checkpoint.endOffset,
  ): void {
    for (let offset = Math.max(from, checkpoint.firstLeft()); offset < to; offset++)
      if (!checkpoint.isAcked(offset)) this.add(type, place, offset, checkpoint);
  }

  /** A delayed job has no place yet. Its item has the batch's position as the offset, and the job's index as the queue. */
  addDelayed(type: 'hastened' | 'removed', topicId: number, position: number, messageIndex: number): void {
    this.add(type, { group: EVERY_GROUP, topicId, queueId: messageIndex }, position);
  }

  /** Writes the item that is being gathered. Must be called at the end of each entry. */
  flush(): void {
    if (this.#place === null) return;
    const { group, topicId, queueId } = this.#place;
    const owner = this.#switchTo(group, topicId);
    const payload = this.#payload;

    const period = Math.floor(this.#timeMs / MARK_MS);
    if (owner.markedPeriod !== period) this.#store.putEvent(owner.hash, this.#position, this.#timeMs, MARK_PAYLOAD);
    owner.markedPeriod = period;

    writeU16(payload, Field.queueId, queueId);
    writeU53(payload, Field.base, this.#base);
    writeU32(payload, Field.mask, this.#mask >>> 0);
    writeU32(payload, Field.heldMs, Math.min(this.#heldMs, 0xffff_ffff));
    writeU16(payload, Field.attempt, Math.min(this.#attempt, 0xffff));
    writeU16(payload, Field.type, JOURNAL_EVENTS.indexOf(this.#type));
    this.#store.putEvent(this.#chainIn(owner, queueId), this.#position, this.#timeMs, payload);

    this.#place = null;
    this.#mask = 0;
    this.onEvent?.(owner, this.#type);
  }

  /** Writes the owner of the next item into the payload. Most items have the owner of the one before. */
  #switchTo(group: string, topicId: number): Owner {
    const last = this.#lastOwner;
    if (last?.topicId === topicId && last.group === group) return last;

    const owner = this.ownerOf(group, topicId);
    this.#payload.set(owner.bytes);
    this.#lastOwner = owner;
    return owner;
  }

  /**
   * How long the attempt has lasted. If its worker has not reported, it ended with its invisible time, although only a
   * later entry records that.
   */
  #heldMsOf(type: JournalEvent, { delivery, invisibleUntilMs, isHeld }: Checkpoint): number {
    if (delivery.sinceMs === 0 || !isHeld) return 0;
    const mayBeUnreported = type === 'lost' || type === 'deadLetter';
    const endMs = mayBeUnreported ? Math.min(invisibleUntilMs, this.#timeMs) : this.#timeMs;
    return Math.max(0, endMs - delivery.sinceMs);
  }

  #chainIn(owner: Owner, queueId: number): number {
    switch (this.#type) {
      case 'log':
        // Such an item has one job, so its mask has one bit.
        return owner.lineChain(queueId, this.#base + BLOCK - 1 - Math.clz32(this.#mask));
      case 'progress':
        return owner.progressChain(this.#position);
      case 'reset':
        return owner.resetChain(queueId);
      default:
        return owner.blockChain(queueId, this.#base);
    }
  }
}
