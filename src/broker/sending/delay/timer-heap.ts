import { REFERENCE_BYTES } from '../references/state/delivery.ts';
import type { TimerKey } from './state/timer-wheel.ts';

/** Timers in one chunk of memory. The heap grows by adding chunks, so none is ever copied. */
const CHUNK = 4_096;

const isOnOddLevel = (at: number): boolean => (Math.clz32(at + 1) & 1) === 0;

interface Chunk {
  readonly dueMs: Float64Array;
  readonly position: Float64Array;
  readonly references: Uint8Array;
}

/**
 * The next timers of the wheel, in the leader's memory (wheel-delivery.ts). It is a min-max heap, which finds both the
 * first timer, to deliver it, and the last one, to forget it when memory is full. A timer on an even level (the top is
 * level 0) comes before all timers below it, and a timer on an odd level comes after them.
 *
 * The heap consists of columns instead of objects, with 84 bytes for each timer. A *slot* is the index of a timer in
 * these columns, and identifies it until it is freed.
 */
export class TimerHeap {
  readonly #chunks: Chunk[] = [];
  /** Slots in heap order. */
  #heap: Uint32Array = new Uint32Array(CHUNK);
  #size = 0;
  /** Free slots among the first `#used`. */
  #free: number[] = [];
  #used = 0;

  get size(): number {
    return this.#size;
  }

  /** Memory that the heap uses. */
  get bytes(): number {
    return this.#chunks.length * CHUNK * (16 + REFERENCE_BYTES) + this.#heap.byteLength + this.#free.length * 8;
  }

  clear(): void {
    this.#chunks.length = 0;
    this.#heap = new Uint32Array(CHUNK);
    this.#free = [];
    this.#size = 0;
    this.#used = 0;
  }

  /**
   * Reserves a slot for a timer, which push() then puts on the heap. The caller sets its reference: a reused slot has
   * an old one.
   */
  allocate(dueMs: number, position: number): number {
    const slot = this.#free.pop() ?? this.#used++;
    if (slot >= this.#chunks.length * CHUNK) {
      this.#chunks.push({
        dueMs: new Float64Array(CHUNK),
        position: new Float64Array(CHUNK),
        references: new Uint8Array(CHUNK * REFERENCE_BYTES),
      });
    }
    const chunk = this.#chunk(slot);
    const at = slot % CHUNK;
    chunk.dueMs[at] = dueMs;
    chunk.position[at] = position;
    return slot;
  }

  free(slot: number): void {
    this.#free.push(slot);
  }

  dueMs(slot: number): number {
    return this.#chunk(slot).dueMs[slot % CHUNK] as number;
  }

  /** Position of the timer's index unit. */
  position(slot: number): number {
    return this.#chunk(slot).position[slot % CHUNK] as number;
  }

  key(slot: number): TimerKey {
    return { dueMs: this.dueMs(slot), position: this.position(slot) };
  }

  /** The buffer that has the timer's reference, REFERENCE_BYTES at referenceAt(). */
  referenceBytes(slot: number): Uint8Array {
    return this.#chunk(slot).references;
  }

  referenceAt(slot: number): number {
    return (slot % CHUNK) * REFERENCE_BYTES;
  }

  push(slot: number): void {
    if (this.#size === this.#heap.length) {
      const grown = new Uint32Array(2 * this.#heap.length);
      grown.set(this.#heap);
      this.#heap = grown;
    }
    this.#up(this.#size++, slot);
  }

  /** Slot of the first timer; −1 if the heap is empty. */
  top(): number {
    return this.#size === 0 ? -1 : (this.#heap[0] as number);
  }

  /** Removes the first timer from the heap. It keeps its slot until free(). */
  pop(): number {
    return this.#remove(0);
  }

  /** Slot of the last timer. The heap must not be empty. */
  last(): number {
    return this.#slotAt(this.#lastAt());
  }

  /**
   * Removes the last timer and frees its slot. Another timer must remain.
   * @returns the key of the last one that remains
   */
  dropLast(): TimerKey {
    this.free(this.#remove(this.#lastAt()));
    return this.key(this.last());
  }

  #lastAt(): number {
    if (this.#size <= 2) return this.#size - 1;
    return this.#before(this.#slotAt(1), this.#slotAt(2)) ? 2 : 1;
  }

  /** @param at the index of the first or of the last timer */
  #remove(at: number): number {
    const removed = this.#slotAt(at);
    const filler = this.#slotAt(--this.#size);
    if (at < this.#size) this.#down(at, filler);
    return removed;
  }

  #slotAt(at: number): number {
    return this.#heap[at] as number;
  }

  #chunk(slot: number): Chunk {
    return this.#chunks[Math.floor(slot / CHUNK)] as Chunk;
  }

  #before(a: number, b: number): boolean {
    const dueA = this.dueMs(a);
    const dueB = this.dueMs(b);
    return dueA < dueB || (dueA === dueB && this.position(a) < this.position(b));
  }

  /** Whether `a` belongs above `b` on the odd levels, or on the even ones. */
  #outranks(a: number, b: number, isOdd: boolean): boolean {
    return isOdd ? this.#before(b, a) : this.#before(a, b);
  }

  /** The parent decides whether the timer rises on the odd levels or on the even ones. */
  #up(from: number, slot: number): void {
    let at = from;
    const parent = (at - 1) >> 1;
    if (at > 0 && this.#outranks(slot, this.#slotAt(parent), isOnOddLevel(parent))) {
      this.#heap[at] = this.#slotAt(parent);
      at = parent;
    }
    const isOdd = isOnOddLevel(at);
    while (at > 2) {
      const grandparent = (at - 3) >> 2;
      if (!this.#outranks(slot, this.#slotAt(grandparent), isOdd)) break;
      this.#heap[at] = this.#slotAt(grandparent);
      at = grandparent;
    }
    this.#heap[at] = slot;
  }

  #down(from: number, filler: number): void {
    const isOdd = isOnOddLevel(from);
    let at = from;
    let slot = filler;
    while (2 * at + 1 < this.#size) {
      const best = this.#bestBelow(at, isOdd);
      if (!this.#outranks(this.#slotAt(best), slot, isOdd)) break;
      this.#heap[at] = this.#slotAt(best);
      const parent = (best - 1) >> 1;
      // The timer skips a level of the other kind, where it may belong.
      if (parent !== at && this.#outranks(this.#slotAt(parent), slot, isOdd)) {
        const skipped = this.#slotAt(parent);
        this.#heap[parent] = slot;
        slot = skipped;
      }
      at = best;
    }
    this.#heap[at] = slot;
  }

  /** Index of the timer that outranks all others below `at`: a grandchild, or a child that has no children. */
  #bestBelow(at: number, isOdd: boolean): number {
    const size = this.#size;
    const first = 4 * at + 3;
    let best = first + 2 < size ? first : Math.min(2 * at + 2, size - 1);
    if (first >= size) return this.#outranks(this.#slotAt(2 * at + 1), this.#slotAt(best), isOdd) ? 2 * at + 1 : best;
    for (let other = best === first ? first + 1 : first; other < first + 4 && other < size; other++) {
      if (this.#outranks(this.#slotAt(other), this.#slotAt(best), isOdd)) best = other;
    }
    return best;
  }
}

/** The k-th key in the order of delivery, k from 1. With too many timers, those up to this key are kept. */
export function kthKey(dueMs: Float64Array, position: Float64Array, k: number): TimerKey {
  const due = kthSmallest(dueMs.slice(), k);
  let before = 0;
  const ties: number[] = [];
  for (let i = 0; i < dueMs.length; i++) {
    if ((dueMs[i] as number) < due) before++;
    else if (dueMs[i] === due) ties.push(position[i] as number);
  }
  return { dueMs: due, position: kthSmallest(Float64Array.from(ties), k - before) };
}

/** Hoare's selection. Reorders `values`. */
function kthSmallest(values: Float64Array, k: number): number {
  let low = 0;
  let high = values.length - 1;
  while (low < high) {
    const pivot = values[(low + high) >> 1] as number;
    let i = low;
    let j = high;
    while (i <= j) {
      while ((values[i] as number) < pivot) i++;
      while ((values[j] as number) > pivot) j--;
      if (i > j) break;
      const swapped = values[i] as number;
      values[i++] = values[j] as number;
      values[j--] = swapped;
    }
    if (k - 1 <= j) high = j;
    else if (k - 1 >= i) low = i;
    else break;
  }
  return values[k - 1] as number;
}
