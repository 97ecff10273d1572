import { hash } from 'node:crypto';
import { readU16, readU32, readU53, writeU16, writeU32, writeU53 } from '../../../../base/bytes.ts';
import { JOURNAL_EVENTS, type JournalEvent } from '../../../../protocol/operations/job-events.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import type { Checkpoint } from '../../../pop/state/checkpoints.ts';
import type { PopQueueAddress } from '../../../pop/state/pop-queue.ts';
import type { JournalStore } from '../../../ports.ts';

/** Neighbouring offsets that share a chain of the index, and can share an item. */
export const BLOCK = 32;
/** A job queue has a mark in each such period in which it has an event. */
export const MARK_MS = 1_000;
/** In place of a block: the chain of a queue's resets, and that of its progress, which nobody reads by job. */
export const Chain = { resets: -1, progress: -2 } as const;

const Field = { topicId: 0, group: 4, queueId: 10, base: 12, mask: 20, heldMs: 24, attempt: 28, type: 30 } as const;
export const JOURNAL_PAYLOAD_BYTES = 32;
const OWNER_BYTES = Field.queueId;
const MAX_OWNERS = 10_000;

/** One thing that one entry has done to some jobs of a block. */
export interface JournalItem {
  readonly type: JournalEvent;
  readonly queueId: number;
  readonly base: number;
  /** Bit i stands for the offset base + i. */
  readonly mask: number;
  /** From 1; 0: no attempt is concerned. */
  readonly attempt: number;
  /** For the end of an attempt: the time since its delivery. */
  readonly heldMs: number;
}

/** A consumer group in a topic. */
export class Owner {
  readonly bytes: Uint8Array = new Uint8Array(OWNER_BYTES);
  readonly hash: number;
  markedPeriod = -1;

  constructor(group: string, topicId: number) {
    writeU32(this.bytes, Field.topicId, topicId);
    this.bytes.set(hash('sha256', group, 'buffer').subarray(0, OWNER_BYTES - Field.group), Field.group);
    this.hash = (readU32(this.bytes, Field.group) ^ Math.imul(topicId, 0x9e3779b1)) >>> 0;
  }

  chainOf(queueId: number, block: number): number {
    return (this.hash ^ Math.imul(queueId + 1, 0x85ebca6b) ^ Math.imul(block >>> 0, 0xc2b2ae35)) >>> 0;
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

/**
 * # The journal: what apply has done to jobs
 *
 * The log has what was asked for, and only apply knows what came of it: a take can be fenced, a receipt can have
 * expired, and a redelivery names no offsets. So apply writes it down, in a file that is derived from the log like the
 * indexes. It is no part of the state, and nothing that is replicated may read it. Texts stay in the log.
 */
export class JobJournal {
  /** Notified of the items of an entry. */
  onEvent: ((owner: Owner) => void) | null = null;
  readonly #store: JournalStore;
  readonly #owners = new Map<string, Owner>();
  readonly #payload = new Uint8Array(JOURNAL_PAYLOAD_BYTES);
  #position = 0;
  #timeMs = 0;
  // The item that is being gathered.
  #place: PopQueueAddress | null = null;
  #type: JournalEvent = 'started';
  #base = 0;
  #mask = 0;
  #attempt = 0;
  #heldMs = 0;

  constructor(store: JournalStore) {
    this.#store = store;
  }

  ownerOf(group: string, topicId: number): Owner {
    if (this.#owners.size >= MAX_OWNERS) this.clear();
    return this.#owners.getOrInsertComputed(`${topicId} ${group}`, () => new Owner(group, topicId));
  }

  /** After a restore, the files may have lost the marks. */
  clear(): void {
    this.#owners.clear();
  }

  begin({ position, logTimeMs }: AppliedEntry): void {
    this.#position = position;
    this.#timeMs = logTimeMs;
  }

  /** @param checkpoint that of the attempt, if the event belongs to one */
  add(type: JournalEvent, place: PopQueueAddress, offset: number, checkpoint?: Checkpoint): void {
    const attempt = checkpoint === undefined ? 0 : checkpoint.attempts + 1;
    const sinceMs = checkpoint?.delivery.sinceMs || this.#timeMs;
    const heldMs = (type === 'lost' ? (checkpoint?.invisibleUntilMs ?? 0) : this.#timeMs) - sinceMs;
    const last = this.#place;
    const isSamePlace = last?.queueId === place.queueId && last.topicId === place.topicId && last.group === place.group;
    const isSame = isSamePlace && type === this.#type && attempt === this.#attempt && heldMs === this.#heldMs;
    if (!isSame || offset < this.#base || offset >= this.#base + BLOCK) {
      this.flush();
      this.#place = place;
      this.#type = type;
      this.#base = offset - (offset % BLOCK);
      this.#attempt = attempt;
      this.#heldMs = heldMs;
    }
    this.#mask |= 1 << (offset - this.#base);
  }

  /** For each unfinished job of the checkpoint below `end`. */
  addLeft(type: JournalEvent, place: PopQueueAddress, checkpoint: Checkpoint, end = checkpoint.endOffset): void {
    for (let offset = checkpoint.firstLeft(); offset < end; offset++)
      if (!checkpoint.isAcked(offset)) this.add(type, place, offset, checkpoint);
  }

  /** Must be called at the end of each entry. */
  flush(): void {
    if (this.#place === null) return;
    const { group, topicId, queueId } = this.#place;
    const owner = this.ownerOf(group, topicId);
    const payload = this.#payload;

    const period = Math.floor(this.#timeMs / MARK_MS);
    if (owner.markedPeriod !== period) this.#store.putEvent(owner.hash, this.#position, this.#timeMs, payload.fill(0));
    owner.markedPeriod = period;

    payload.set(owner.bytes);
    writeU16(payload, Field.queueId, queueId);
    writeU53(payload, Field.base, this.#base);
    writeU32(payload, Field.mask, this.#mask >>> 0);
    writeU32(payload, Field.heldMs, Math.min(this.#heldMs, 0xffff_ffff));
    writeU16(payload, Field.attempt, Math.min(this.#attempt, 0xffff));
    writeU16(payload, Field.type, JOURNAL_EVENTS.indexOf(this.#type));
    const apart = this.#type === 'reset' ? Chain.resets : Chain.progress;
    const block = this.#type === 'reset' || this.#type === 'progress' ? apart : this.#base / BLOCK;
    this.#store.putEvent(owner.chainOf(queueId, block), this.#position, this.#timeMs, payload);

    this.#place = null;
    this.#mask = 0;
    this.onEvent?.(owner);
  }
}
