import { greatestUpTo } from '../../../../../base/sorted.ts';
import { SortedRows } from '../../../../../base/sorted-rows.ts';
import { atOnce, type Budget, NO_LIMIT, type Task } from '../../../../../base/task.ts';
import type { AppliedEntry } from '../../../../../replica/types.ts';
import { LevelOf } from '../../../../admin/settings/state/feature-level.ts';
import { StateLimits } from '../../../../limits.ts';
import type { CommandsIn } from '../../../../state/command.ts';
import type { CommandOf } from '../../../../state/commands.ts';
import { CapturedTable } from '../../../../state/packed-writer.ts';
import type { StateContext } from '../../../../state/state-context.ts';
import {
  type CommandHandler,
  type CommandResult,
  type LargeStateTable,
  refused,
} from '../../../../state/state-table.ts';
import type { RELOCATE_COMMANDS } from '../../state/commands.ts';
import type { Segments } from '../../state/segments.ts';
import { NO_SEGMENT } from './segment-references.ts';

/** The parts of the broker state that the table uses. */
interface Tables extends StateContext {
  readonly segments: Segments;
}

/** The batches that remain after a trim, and the bases of the removed segments in which their names lie. */
interface Trim {
  readonly places: SortedRows;
  readonly goneBases: number[];
}

interface PreparedTrim {
  /** Index of the entry. */
  readonly index: number;
  readonly position: number;
  readonly trim: Trim;
}

/** Columns of a batch: its name, the position of its copy, and the log time in ms at which it was stored first. */
const NAME = 0;
const PLACE = 1;
const STORED_MS = 2;
const COLUMNS = 3;
/** Numbers for each batch in the command `carry`. */
const FIELDS = 3;

/**
 * Lets readers find the batches that were copied to the log's head, because references still pointed at them when their
 * segment was trimmed.
 *
 * References in queues cannot be changed. So the position in a reference is the *name* of a batch, and this table has
 * the present position of each batch that was copied; all others are where their name says. If the batch at position
 * 500 is copied to 9,000, its references still say 500, and placeOf(500) is 9,000. A row ends when a trim deletes its
 * copy.
 *
 * Delayed messages get new timers instead, as references at the log's head that refer to the copies: their units must
 * be in the retained log, or a queue that is rebuilt would lack them. Their old units are marked as relocated until the
 * trim removes them: by a row here, or from feature level 10 on mostly by one position for each bucket of the wheel.
 */
export class RelocatedBatches implements LargeStateTable, CommandHandler<typeof RELOCATE_COMMANDS> {
  readonly name = 'carried';
  readonly level = LevelOf.relocation;
  readonly #tables: Tables;
  #places = new SortedRows(COLUMNS);
  /** Rows [present position, name]. */
  #names = new SortedRows(2);
  /** Bases of removed segments in which names lie, ascending. */
  #goneBases: number[] = [];
  /** Positions of waiting units that were replaced by units at the log's head. */
  #relocatedTimers = new SortedRows(1);
  /** Base of a retained segment → index of the newest entry with a reference into it. */
  readonly #referred = new Map<number, number>();
  /** Result of the last prepareTrim(). Not part of the state. */
  #prepared: PreparedTrim | null = null;
  /**
   * Counts relocations since this process started: after a change, positions have to be looked up again. Not part of
   * the state.
   */
  changes = 0;
  /** Called for each new reference while the leader gathers what has to be copied. Not part of the state. */
  onRefer: ((name: number, place: number, sizeBytes: number) => void) | null = null;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  get size(): number {
    return this.#places.size;
  }

  /**
   * Rows that are free for batches, and for relocated units. Only a trim frees rows. So from feature level 10 on, each
   * kind has the whole limit: a table that relocated units have filled must still take the batches that the same trim
   * needs.
   */
  get freeBatchRows(): number {
    return StateLimits.maxRelocatedBatches - this.size - (this.#sharesRows ? this.#relocatedTimers.size : 0);
  }

  get freeUnitRows(): number {
    return StateLimits.maxRelocatedBatches - this.#relocatedTimers.size - (this.#sharesRows ? this.size : 0);
  }

  get #sharesRows(): boolean {
    return this.#tables.featureLevel < LevelOf.relocatedTimers;
  }

  clear(): void {
    this.#places = new SortedRows(COLUMNS);
    this.#names = new SortedRows(2);
    this.#goneBases = [];
    this.#relocatedTimers = new SortedRows(1);
    this.#referred.clear();
    this.#prepared = null;
  }

  *capture(budget: Budget): Task<CapturedTable> {
    return CapturedTable.ofList([
      CapturedTable.ofBytes(yield* this.#places.copy(budget)),
      CapturedTable.of(this.#goneBases),
      CapturedTable.of([...this.#referred].sort(([a], [b]) => a - b).flat()),
      CapturedTable.ofBytes(yield* this.#relocatedTimers.copy(budget)),
    ]);
  }

  unpack(packed: unknown): void {
    const [bytes, goneBases, referred, moved] = packed as [Uint8Array, number[], number[], Uint8Array];
    const numbers = numbersOf(bytes);
    for (let at = 0; at < numbers.length; at += COLUMNS)
      this.#put(numbers[at + NAME] as number, numbers[at + PLACE] as number, numbers[at + STORED_MS] as number);
    for (const base of goneBases) this.#goneBases.push(base);
    for (const position of numbersOf(moved)) this.#relocatedTimers.set([position]);
    for (let at = 0; at < referred.length; at += 2)
      this.#referred.set(referred[at] as number, referred[at + 1] as number);
  }

  /** Where the batch with a name is. If that is before the log's start, it has been removed. */
  placeOf(name: number): number {
    return this.#places.get(name, PLACE) ?? name;
  }

  /**
   * The name of the batch whose copy is at `place`; undefined if there is a newer copy, or nothing refers to this one.
   */
  nameAt(place: number): { readonly name: number; readonly storedMs: number } | undefined {
    const name = this.#names.get(place, 1);
    return name === undefined ? undefined : { name, storedMs: this.#places.get(name, STORED_MS) as number };
  }

  /** Whether a copy lies between two positions. */
  hasCopyBetween(from: number, to: number): boolean {
    return this.#names.keyFrom(from) < to;
  }

  /** Whether the batch was removed without a copy (`../../lost-start.ts`). Always false below feature level 11. */
  isLost(name: number): boolean {
    return this.placeOf(name) < this.#tables.segments.startPosition && this.#tables.featureLevel >= LevelOf.lostStart;
  }

  /** Whether the table has a batch from this removed segment. */
  hasNamesIn(base: number): boolean {
    return this.#goneBases.includes(base);
  }

  /** Base of the segment in which a name lies; also of a removed one, as long as the table has a batch from it. */
  baseOf(name: number): number {
    if (name >= this.#tables.segments.startPosition) return this.#tables.segments.baseOf(name);
    return this.isLost(name) ? NO_SEGMENT : (greatestUpTo(this.#goneBases, name) ?? 0);
  }

  /**
   * Records that a reference, which is being applied, points at a batch. The leader may have planned a trim without
   * knowing of it, and mayTrim() then refuses that trim.
   */
  refer(name: number, sizeBytes: number): void {
    if (this.#tables.featureLevel < LevelOf.relocation) return;
    const place = this.placeOf(name);
    this.#referred.set(this.#tables.segments.baseOf(place), this.#tables.appliedIndex);
    this.onRefer?.(name, place, sizeBytes);
  }

  /**
   * Whether the timer at a position was replaced by a newer one, as far as this table knows: it has a row, or lies
   * before the log's start. Timers.isWaiting() also asks the wheel.
   */
  isMoved(position: number): boolean {
    return position < this.#tables.segments.startPosition || this.#relocatedTimers.has(position);
  }

  moved(position: number): void {
    this.#relocatedTimers.set([position]);
    this.changes++;
  }

  /** Called when delayed messages have got new timers at the log's head, so that running searches are repeated. */
  waitsAgain(): void {
    this.changes++;
  }

  handle(command: CommandsIn<typeof RELOCATE_COMMANDS>, entry: AppliedEntry): CommandResult {
    return command.type === 'carry' ? this.#relocate(command, entry) : refused('UNKNOWN_OPERATION');
  }

  #relocate({ batches }: CommandOf<'carry'>, entry: AppliedEntry): CommandResult {
    const { startPosition } = this.#tables.segments;
    if (batches.length % FIELDS !== 0) return refused('BAD_REQUEST');
    if (batches.length / FIELDS > this.freeBatchRows) return refused('TOO_MANY');
    for (let at = 0; at < batches.length; at += FIELDS) {
      const [name, position, storedMs] = batches.slice(at, at + FIELDS) as [number, number, number];
      // Skips copies that a late leader made, if the log has been trimmed after them.
      if (name < position && position >= startPosition && position < entry.position)
        this.#put(name, position, storedMs);
    }
    return { error: 0, results: [] };
  }

  #put(name: number, place: number, storedMs: number): void {
    const before = this.#places.get(name, PLACE);
    if (before !== undefined) this.#names.delete(before);
    this.#places.set([name, place, storedMs]);
    this.#names.set([place, name]);
    this.changes++;
  }

  /**
   * Whether no entry after `asOf` refers to the log before `position`. The leader has copied everything that was
   * referred to up to `asOf`.
   */
  mayTrim(position: number, asOf: number): boolean {
    for (const [base, index] of this.#referred) if (base < position && index > asOf) return false;
    return true;
  }

  /**
   * The log is being trimmed: drops the batches whose bytes were before `position`, since nothing refers to them any
   * more.
   */
  trim(position: number): void {
    if (this.#tables.featureLevel < LevelOf.relocation) return;
    for (const base of [...this.#referred.keys()]) if (base < position) this.#referred.delete(base);
    const prepared = this.#prepared;
    const isPrepared = prepared?.position === position && prepared.index === this.#tables.appliedIndex;
    const { places, goneBases } = isPrepared ? prepared.trim : atOnce(this.#trimAt(position, NO_LIMIT));
    this.#prepared = null;
    this.#relocatedTimers.deleteBelow(position);
    this.#names.deleteBelow(position);
    this.#places = places;
    this.#goneBases = goneBases;
  }

  /**
   * Collects the batches that a trim leaves, so that trim() need only exchange the table: the dropped ones lie anywhere
   * among the names. It changes no state.
   * @param index of the entry
   */
  *prepareTrim(position: number, index: number, budget: Budget): Task {
    this.#prepared = { index, position, trim: yield* this.#trimAt(position, budget) };
  }

  *#trimAt(position: number, budget: Budget): Task<Trim> {
    const places = new SortedRows(COLUMNS);
    if (this.size === 0) return { places, goneBases: this.#goneBases };
    const { segments } = this.#tables;
    const bases = [...this.#goneBases, segments.startPosition, ...segments.bases.filter((base) => base < position)];
    const used = new Set<number>();
    for (const row of this.#places.between(-Infinity, Infinity)) {
      if (budget.shouldYield(1)) yield;
      if ((row[PLACE] as number) < position) continue;
      places.set(row);
      const name = row[NAME] as number;
      if (name < position) used.add(greatestUpTo(bases, name) as number);
    }
    return { places, goneBases: bases.filter((base) => used.has(base)) };
  }
}

/** Copies the bytes, since they may begin at any address, and numbers have to begin at a multiple of 8. */
function numbersOf(bytes: Uint8Array): Float64Array {
  return new Float64Array(Uint8Array.from(bytes).buffer);
}
