/**
 * Reads a log outside of a broker, for inspection, salvage, export and replay.
 *
 * The log has no offsets and no topic names. It also has batches that were repeated, refused, rolled back or copied.
 * Only the state machine knows which messages consumers got, so every reader runs it: LogReplay restores a snapshot,
 * applies the write groups of a LogSource, and reports the units that each group appended to queues. After a gap the
 * state is unknown until the next intact snapshot.
 *
 *   source.ts, directory-source.ts, archive-source.ts   snapshots and verified write groups
 *   log-replay.ts, offline-state.ts                     groups → units
 *   stored-batches.ts                                   units → messages
 *   topic-survey.ts, topic-messages.ts                  one topic, exactly as consumers saw it
 *   waiting-messages.ts, salvage.ts, inspect.ts         delayed messages; all that is left of a damaged log; a summary
 *
 * Memory holds a few states and one read of the source, whatever the size of the log.
 */
import type { BrokerStateMachine } from '../broker/state/state-machine.ts';
import { forEachEntry, newEntryView } from '../log/group-codec.ts';
import { BLOCK_BYTES } from '../log/layout.ts';
import type { AppliedEntry } from '../replica/types.ts';
import { offlineState, savedState, type Unit } from './offline-state.ts';
import { type LogSource, type SnapshotName, SourceError, type SourceGroup } from './source.ts';

/** A part of the log that is damaged or missing. */
export interface Gap {
  readonly fromPosition: number;
  readonly toPosition: number;
  /** Log times of the entries around it; null at the log's start and end. */
  readonly afterMs: number | null;
  readonly beforeMs: number | null;
}

export type Step =
  /** `units` is null while the state is unknown. */
  | { readonly kind: 'group'; readonly group: SourceGroup; readonly units: readonly Unit[] | null }
  | { readonly kind: 'gap'; readonly gap: Gap };

export interface ReplayRange {
  /** Default: the start of the source. */
  readonly from?: SnapshotName | null;
  /**
   * The replay ends with this entry, or before the first group that begins at `toPosition` or has a later time than
   * `untilMs`.
   */
  readonly lastIndex?: number;
  readonly toPosition?: number;
  readonly untilMs?: number;
}

export interface ReplayHooks {
  /** Called after each entry that was applied. */
  onApplied?(entry: AppliedEntry): void;
  /** Called with the position of each group, to show progress. */
  onPosition?(position: number): void;
}

/** The end of the last group, or a snapshot: the next group must continue it. */
interface Reached {
  readonly index: number;
  readonly checksum: number;
  readonly position: number;
  readonly logTimeMs: number | null;
}

/** One pass over a range of a source. */
export class LogReplay {
  /** The state after the last applied entry. */
  readonly state: BrokerStateMachine;
  readonly #source: LogSource;
  readonly #range: ReplayRange;
  readonly #hooks: ReplayHooks;
  readonly #snapshots: ReadonlyMap<number, SnapshotName>;
  readonly #entry = newEntryView();
  #units: Unit[] = [];
  #reached: Reached;
  #knowsState = false;

  constructor(source: LogSource, range: ReplayRange = {}, hooks: ReplayHooks = {}) {
    this.#source = source;
    this.#range = range;
    this.#hooks = hooks;
    this.#snapshots = new Map(source.snapshots.map((name) => [name.index, name]));
    this.state = offlineState(source.brokerName, (unit) => this.#units.push(unit));
    // No group continues the index −1.
    this.#reached = { index: -1, checksum: 0, position: range.from?.position ?? source.startPosition, logTimeMs: null };
  }

  async *steps(): AsyncGenerator<Step> {
    const { lastIndex = Infinity, toPosition = Infinity, untilMs = Infinity } = this.#range;
    await this.#begin();
    if (this.#reached.index >= lastIndex) return;

    for await (const group of this.#source.groups(this.#reached.position, toPosition)) {
      const { header } = group;
      this.#hooks.onPosition?.(header.position);

      const reached = this.#reached;
      const continuesLog = header.firstIndex === reached.index + 1 && header.previousChecksum === reached.checksum;
      if (!continuesLog) {
        this.#knowsState = false;
        yield this.#gap(header.position, header.logTimeMs);
      }
      if (header.logTimeMs > untilMs || header.firstIndex > lastIndex) return;

      if (!this.#knowsState) await this.#restore(this.#snapshots.get(header.firstIndex - 1), header.previousChecksum);
      const position = header.position + header.sizeBytes;
      this.#reached = { index: header.lastIndex, checksum: group.lastChecksum, position, logTimeMs: header.logTimeMs };
      const units = this.#knowsState ? this.#apply(group, lastIndex) : null;
      yield { kind: 'group', group, units };
      if (header.lastIndex >= lastIndex) return;
    }

    const end = this.#missingEnd();
    if (end !== null) yield this.#gap(end, null);
  }

  /** Like steps(), for a range that must be complete. @throws SourceError at a gap */
  async *groups(): AsyncGenerator<{ readonly group: SourceGroup; readonly units: readonly Unit[] }> {
    for await (const step of this.steps()) {
      if (step.kind === 'gap') throw new GapError(this.#source, step.gap);
      yield { group: step.group, units: step.units ?? [] };
    }
  }

  /** Applies the whole range. @throws SourceError at a gap */
  async run(): Promise<BrokerStateMachine> {
    for await (const _ of this.groups());
    return this.state;
  }

  async #begin(): Promise<void> {
    const { position } = this.#reached;
    if (position === BLOCK_BYTES) {
      this.#reached = { index: 0, checksum: 0, position, logTimeMs: null };
      this.#knowsState = true;
      return;
    }

    const snapshot = this.#range.from ?? this.#source.snapshots.find((name) => name.position === position);
    await this.#restore(snapshot);
  }

  /** @param checksum the chain value that the snapshot must have */
  async #restore(name: SnapshotName | undefined, checksum?: number): Promise<void> {
    const snapshot = name === undefined ? null : await this.#source.loadSnapshot(name);
    if (snapshot === null) return;
    if (checksum !== undefined && checksum !== snapshot.meta.previousChecksum) return;

    const { index, previousChecksum, position, logTimeMs } = snapshot.meta;
    this.state.restore(snapshot.state);
    this.#reached = { index, checksum: previousChecksum, position, logTimeMs };
    this.#knowsState = true;
  }

  #apply({ header, bytes }: SourceGroup, lastIndex: number): Unit[] {
    this.#units = [];
    const beginsSegment = header.position % this.#source.segmentBytes === BLOCK_BYTES;
    if (beginsSegment) this.state.onSegmentStart(header.position - BLOCK_BYTES);

    forEachEntry(bytes, this.#entry, (entry) => {
      if (entry.index > lastIndex) return;
      this.state.apply(entry as AppliedEntry);
      this.#hooks.onApplied?.(entry as AppliedEntry);
    });
    return this.#units;
  }

  /** The position up to which groups are missing after the last one; null if none are. */
  #missingEnd(): number | null {
    const { lastIndex = Infinity, toPosition = Infinity } = this.#range;
    const { index, position } = this.#reached;

    // A snapshot of the last entry may lie at the next segment's head, behind unused space.
    const reached = Math.max(position, this.#snapshots.get(index)?.position ?? 0);
    const next = this.#source.snapshots.find(
      (name) => name.index > index && name.position > position && name.position <= toPosition,
    );
    const end = Math.max(next?.position ?? 0, Math.min(this.#source.endPosition, toPosition));

    const isIncomplete = reached < end || lastIndex < Infinity;
    return isIncomplete ? Math.max(end, position) : null;
  }

  #gap(toPosition: number, beforeMs: number | null): Step {
    const { position: fromPosition, logTimeMs: afterMs } = this.#reached;
    return { kind: 'gap', gap: { fromPosition, toPosition, afterMs, beforeMs } };
  }
}

export function describeGap({ fromPosition, toPosition, afterMs, beforeMs }: Gap): string {
  const time = (word: string, ms: number | null): string =>
    ms === null ? '' : `, ${word} ${new Date(ms).toISOString()}`;

  const end = toPosition > fromPosition ? `to ${toPosition}` : 'on';
  const lacksSnapshot = fromPosition === toPosition && beforeMs !== null;
  const what = lacksSnapshot
    ? `the state at position ${fromPosition} is unknown`
    : `the log is damaged or missing from position ${fromPosition} ${end}`;
  return `${what}${time('after', afterMs)}${time('before', beforeMs)}`;
}

export class GapError extends SourceError {
  constructor(source: LogSource, gap: Gap) {
    const faults = source.faults.list().slice(-3);
    const details = faults.length === 0 ? '' : ` (${faults.join('; ')})`;
    super(`${source.name}: ${describeGap(gap)}${details}`);
  }
}

/** The newest intact snapshot within the source that includes no entry after `lastIndex`; null: there is none. */
export async function newestSnapshot(source: LogSource, lastIndex = Infinity): Promise<SnapshotName | null> {
  for (const name of source.snapshots.toReversed()) {
    const isInRange = name.index <= lastIndex && name.position >= source.startPosition;
    if (!isInRange) continue;

    const snapshot = await source.loadSnapshot(name);
    if (snapshot !== null) return name;
  }
  return null;
}

/** The last state that can be known within a range: at its end, or at a gap after which no snapshot is intact. */
export async function lastState(source: LogSource, range: Omit<ReplayRange, 'from'> = {}): Promise<BrokerStateMachine> {
  const from = await newestSnapshot(source, range.lastIndex);
  const replay = new LogReplay(source, { ...range, from });

  for await (const step of replay.steps()) {
    if (step.kind === 'gap') break;
  }
  return replay.state;
}

/** The state of the first intact snapshot after an entry; null if there is none. */
export async function stateAfter(source: LogSource, index: number): Promise<BrokerStateMachine | null> {
  for (const name of source.snapshots) {
    const state = name.index >= index ? await savedState(source, name) : null;
    if (state !== null) return state;
  }
  return null;
}
