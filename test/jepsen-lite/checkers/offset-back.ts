import type { HistoryLine } from '../history.ts';
import { Findings, type GuaranteeChecker, type Operation } from './operation.ts';

interface GroupOffset {
  readonly group: string;
  readonly queue: string;
  readonly offset: number | null;
}

/** State of the check for one group and queue. */
interface Known {
  /** Lowest offset that a read may return if it begins at this point of the history. */
  floor: number;
  floorIndex: number;
  /** Resets that may still take effect (pending, or with an unknown outcome): index of the invocation → offset. */
  readonly resets: Map<number, number>;
  /** Completed resets that overlap with a pending one. */
  ended: { readonly index: number; readonly offset: number }[];
  /** History index at which the last reset completed. */
  lastReset: number;
  /** All offsets of commits and resets, whatever their outcome. */
  readonly tried: Set<number>;
}

const NEVER = -1;

/**
 * Only a reset moves a group's committed offset back, and a read returns only offsets that a client committed or reset
 * to. A read that begins after an acknowledged commit, or after another read completed, returns at least that offset.
 */
export class OffsetBackChecker implements GuaranteeChecker {
  readonly name = 'offset gone back';
  readonly guarantee = "Only a reset moves a group's committed offset back.";
  #fetches = 0;
  readonly #findings = new Findings(this.name);
  readonly #known = new Map<string, Known>();
  /** The floor at the invocation of each pending read, by history index. */
  readonly #floors = new Map<number, { readonly floor: number; readonly index: number }>();

  invoked({ f, value, index }: HistoryLine): void {
    if (f !== 'commit' && f !== 'fetch' && f !== 'reset') return;
    const known = this.#of(value as GroupOffset);
    const { offset } = value as GroupOffset;
    if (f === 'fetch') {
      this.#floors.set(index, { floor: Math.min(known.floor, ...known.resets.values()), index: known.floorIndex });
      return;
    }
    if (offset !== null) known.tried.add(offset);
    if (f !== 'reset') return;
    known.resets.set(index, offset ?? NEVER);
  }

  operation({ f, type, invoked, completed }: Operation): void {
    if (completed === null || type !== 'ok') return;
    const value = completed.value as GroupOffset;
    if (f === 'commit') this.#raise(this.#of(value), value.offset ?? NEVER, invoked.index, completed.index);
    else if (f === 'reset') this.#reset(this.#of(value), value.offset ?? NEVER, invoked.index, completed.index);
    else if (f === 'fetch') this.#fetched(value, invoked.index, completed.index);
  }

  end() {
    return this.#findings.all;
  }

  seen(): number {
    return this.#fetches;
  }

  looked(): string {
    return `${this.#fetches} reads of ${this.#known.size} offsets`;
  }

  #fetched(value: GroupOffset, invokedIndex: number, completedIndex: number): void {
    this.#fetches++;
    const known = this.#of(value);
    const offset = value.offset ?? NEVER;
    const before = this.#floors.get(invokedIndex) ?? { floor: NEVER, index: NEVER };
    this.#floors.delete(invokedIndex);
    const where = `group ${value.group}, ${value.queue}`;
    // A reset that began during the read may have moved the offset back.
    const lowest = Math.min(before.floor, ...known.resets.values());
    if (offset < lowest && known.lastReset < invokedIndex)
      this.#findings.add(`${where}: ${offset} was read after ${before.floor}`, before.index, completedIndex);
    if (offset !== NEVER && !known.tried.has(offset))
      this.#findings.add(`${where}: ${offset} was read, and nobody committed it`, completedIndex);
    this.#raise(known, offset, invokedIndex, completedIndex);
  }

  /** Raises the floor, but only for operations that certainly took effect after the last reset. */
  #raise(known: Known, offset: number, invokedIndex: number, completedIndex: number): void {
    if (known.lastReset > invokedIndex || known.resets.size > 0 || offset <= known.floor) return;
    known.floor = offset;
    known.floorIndex = completedIndex;
  }

  #reset(known: Known, offset: number, invokedIndex: number, completedIndex: number): void {
    known.resets.delete(invokedIndex);
    // Of two overlapping resets, either may have taken effect last.
    known.ended = known.ended.filter(({ index }) => index > invokedIndex || known.resets.size > 0);
    const overlapping = known.ended.filter(({ index }) => index > invokedIndex).map((ended) => ended.offset);
    known.ended.push({ index: completedIndex, offset });
    known.floor = Math.min(offset, ...overlapping, ...known.resets.values());
    known.floorIndex = completedIndex;
    // An operation that began before this point may precede the reset, so it must not raise the floor.
    known.lastReset = completedIndex;
  }

  #of({ group, queue }: GroupOffset): Known {
    const name = `${group} ${queue}`;
    let known = this.#known.get(name);
    if (known === undefined) {
      known = { floor: NEVER, floorIndex: NEVER, resets: new Map(), ended: [], lastReset: NEVER, tried: new Set() };
      this.#known.set(name, known);
    }
    return known;
  }
}
