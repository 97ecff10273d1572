import { assert } from '../../../../base/assert.ts';
import { greatestUpTo } from '../../../../base/sorted.ts';
import { atOnce, type Budget, NO_LIMIT, type Task } from '../../../../base/task.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { QueueState, TopicState, Topics } from '../../../admin/topics/state/topics.ts';
import { queueIdOf, queueKey, topicIdOf } from '../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../limits.ts';
import { plainPackr } from '../../../state/commands.ts';
import { packedList } from '../../../state/packed-list.ts';
import type { PackedReader } from '../../../state/packed-reader.ts';
import type { StateContext } from '../../../state/state-context.ts';
import type { StateTable } from '../../../state/state-table.ts';
import { EarlyEnds } from './early-ends.ts';
import { mergedOffsets, type Span, smallestPair } from './merging.ts';
import { segmentMsOf } from './periods.ts';

/**
 * A log from before feature level 10 can have thousands of trim points. It loses them gradually, so that no turn gets
 * long.
 */
const MAX_MERGES_PER_SEGMENT = 2;

/** A point at which the log can be trimmed: the start of a segment, with the state of the queues there. */
export interface SegmentStart {
  readonly position: number;
  /** Log time of the last entry before it: the newest of all earlier segments. */
  readonly logTimeMs: number;
  /** Size of the entries since the trim point before. Entries below feature level 10 are not counted. */
  readonly entryBytes: number;
  /**
   * A PackedStart. Over days and many queues these are millions of numbers; kept packed, they need not be packed again
   * for each snapshot.
   */
  readonly packed: Uint8Array;
}

/** `offsets`: pairs [queue key, next offset] of the queues that grew since the trim point before; by key, ascending. */
export type PackedStart = readonly [position: number, logTimeMs: number, offsets: readonly number[]];

/** Offsets by queue id. */
type QueueOffsets = readonly (number | undefined)[];
/** By topic id. */
export type Offsets = ReadonlyMap<number, QueueOffsets>;

/** Finds the start of the segment that holds a position. */
export type SegmentBases = Pick<Segments, 'baseOf'>;

/** The parts of the broker state that the table uses. */
interface Tables extends Pick<StateContext, 'featureLevel' | 'setting'> {
  readonly topics: Topics;
}

/**
 * Records the *trim points*, at which the log may be trimmed, and each queue's first offset after such a trim.
 *
 * The start of each new segment is a trim point. It lists the queues that have grown since the previous trim point,
 * with their next offsets. Applying these lists in order up to a trim point gives every queue's next offset there,
 * which is the first offset whose batch is in that segment or later.
 *
 * A replica keeps a snapshot for each trim point, and each snapshot has all lists. So from feature level 10 on, the
 * number of trim points is limited: beyond it, one is merged into the next (`merging.ts`). All replicas merge the same
 * trim points.
 */
export class Segments {
  /**
   * The part of the state that feature level 10 added: [entry bytes since the last trim point, those of each trim
   * point, bases].
   */
  readonly spans: StateTable = {
    name: 'spans',
    level: LevelOf.boundedTrimPoints,
    clear: (): void => this.clear(),
    pack: (): unknown => [this.#entryBytes, this.#starts.map(({ entryBytes }) => entryBytes), this.#bases],
    unpack: (packed: unknown): void => {
      const [sinceLast, ofPoints, bases] = packed as [number, number[], number[]];
      this.#entryBytes = sinceLast;
      this.#starts = this.#starts.map((start, at) => ({ ...start, entryBytes: ofPoints[at] as number }));
      this.#bases = bases;
    },
  };
  /** Saves `deletedUntilMs`. It is a table of its own, because a later feature level added it. */
  readonly deletedUntil: StateTable = {
    name: 'deletedUntil',
    level: LevelOf.indexedDedupKeys,
    clear: (): void => this.clear(),
    pack: (): unknown => [this.deletedUntilMs],
    unpack: (packed: unknown): void => {
      [this.deletedUntilMs] = packed as [number];
    },
  };
  readonly earlyEnds: EarlyEnds = new EarlyEnds();
  readonly #tables: Tables;
  #starts: SegmentStart[] = [];
  #bases: number[] = [];
  /** Size of the entries since the last trim point. */
  #entryBytes = 0;
  /**
   * Result of prepareTrim(). It is valid for any entry while the log's start and the last segment start that it read
   * are the same.
   */
  #prepared: { readonly last: SegmentStart | undefined; readonly offsets: Offsets }[] = [];
  /** The log's start. */
  startPosition = 0;
  /**
   * Log time of the last entry that the key index may lack: it is deleted, or from before feature level 12. Lookups and
   * lists of finished jobs use it to tell how far back they can see.
   */
  deletedUntilMs = 0;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  clear(): void {
    this.#starts = [];
    this.#bases = [];
    this.#entryBytes = 0;
    this.#prepared = [];
    this.startPosition = 0;
    this.deletedUntilMs = 0;
  }

  /** The trim points after the log's start, ascending. */
  get starts(): readonly SegmentStart[] {
    return this.#starts;
  }

  /** The starts of all segments after the log's start, ascending, whether they are still trim points or not. */
  get bases(): readonly number[] {
    return this.#bases;
  }

  /**
   * Start of the segment that holds a retained position. Merges do not change it, so tables can count references by it.
   */
  baseOf(position: number): number {
    return greatestUpTo(this.#bases, position) ?? this.startPosition;
  }

  /** The last trim point at or before a retained position, or else the log's start. */
  trimPointOf(position: number): number {
    return this.#starts.findLast((start) => start.position <= position)?.position ?? this.startPosition;
  }

  /**
   * Call it before the feature level changes. The key index has deduplication keys only from level 12 on, so earlier
   * jobs count as deleted. A broker group without topics, such as a new one, has no such jobs.
   */
  beforeRaise(level: number, logTimeMs: number): void {
    const beginsIndex = this.#tables.featureLevel < LevelOf.indexedDedupKeys && level >= LevelOf.indexedDedupKeys;
    const [topic] = this.#tables.topics.all();
    if (beginsIndex && topic !== undefined) this.deletedUntilMs = logTimeMs;
  }

  /** Counts an entry that is being applied. */
  grow(entryBytes: number): void {
    if (this.#tables.featureLevel >= LevelOf.boundedTrimPoints) this.#entryBytes += entryBytes;
  }

  /** Call it after each entry. */
  applied(entry: AppliedEntry, mayHoldData: boolean): void {
    if (this.#tables.featureLevel < LevelOf.earlyEnds) return;
    this.earlyEnds.applied(entry, this.#bases.at(-1) ?? this.startPosition, mayHoldData);
  }

  /**
   * Records the start of a segment as a trim point. Safe to repeat.
   * @returns whether an earlier trim point was merged away to make room
   */
  note(position: number, logTimeMs: number): boolean {
    const last = this.#starts.at(-1);
    if (position <= this.startPosition || position === last?.position) return false;
    assert(last === undefined || position > last.position, 'segments start in the order of the log');
    const offsets: number[] = [];
    for (const topic of this.#tables.topics.all()) {
      for (const queue of topic.queues) {
        if (queue.notedOffset === queue.nextOffset) continue;
        queue.notedOffset = queue.nextOffset;
        offsets.push(queueKey(topic.id, queue.queueId), queue.nextOffset);
      }
    }
    this.#starts.push(startOf([position, logTimeMs, offsets], this.#entryBytes));
    this.#bases.push(position);
    this.#entryBytes = 0;
    const surplus =
      this.#tables.featureLevel < LevelOf.boundedTrimPoints ? 0 : this.#starts.length - StateLimits.maxTrimPoints;
    for (let left = Math.min(surplus, MAX_MERGES_PER_SEGMENT); left > 0; left--) this.#merge();
    return surplus > 0;
  }

  #merge(): void {
    const starts = this.#starts;
    const spans = starts.map(({ position, logTimeMs, entryBytes }, at): Span => {
      const before = starts[at - 1] ?? { position: this.startPosition, logTimeMs };
      const logBytes = this.earlyEnds.bytesBetween(before.position, position);
      return { entryBytes, logBytes, durationMs: logTimeMs - before.logTimeMs };
    });
    const boundsAge = this.#tables.featureLevel >= LevelOf.earlyEnds;
    const at = smallestPair(
      spans,
      boundsAge ? segmentMsOf(this.#tables.setting('retentionMs')) : Number.POSITIVE_INFINITY,
    );
    const [dropped, next] = starts.slice(at, at + 2) as [SegmentStart, SegmentStart];
    const offsets = mergedOffsets(offsetsOf(dropped), offsetsOf(next));
    this.#starts = starts.toSpliced(
      at,
      2,
      startOf([next.position, next.logTimeMs, offsets], dropped.entryBytes + next.entryBytes),
    );
  }

  /** Whether the log may be trimmed to this position: it must be a trim point that is neither removed nor merged. */
  isStart(position: number): boolean {
    return this.#starts.some((start) => start.position === position);
  }

  /** Does the long work of trim() and trimRelocated(): a trim can remove many trim points with 100,000 queues each. */
  *prepareTrim(position: number, expired: number, budget: Budget): Task {
    const prepared = [];
    for (const end of new Set([Math.min(position, expired), expired])) {
      prepared.push({ last: this.#upTo(end).at(-1), offsets: yield* this.offsetsAt(end, budget) });
    }
    this.#prepared = prepared;
  }

  /** @param position must be one for which isStart() is true */
  trim(position: number): void {
    for (const [topic, offsets] of this.#topicsAt(position)) {
      for (const queue of topic.queues) {
        const offset = offsets[queue.queueId];
        if (offset !== undefined) queue.logBegins(offset);
      }
    }
    this.#begin(position);
  }

  /**
   * Moves the log's start to `position`, and the start of each queue to `expired`. Queues in which delayed messages
   * wait begin at `position`, since only their timers before it were relocated.
   * @param expired must be one for which isStart() is true: `position` or a later one
   * @param waits whether delayed messages wait in a topic
   */
  trimRelocated(position: number, expired: number, waits: (topic: TopicState) => boolean): void {
    const ofWaiting = this.#offsetsAt(Math.min(position, expired));
    for (const [topic, ofOthers] of this.#topicsAt(expired)) {
      const offsets = waits(topic) ? ofWaiting.get(topic.id) : ofOthers;
      for (const queue of topic.queues) {
        const offset = offsets?.[queue.queueId];
        if (offset !== undefined) queue.logBegins(Math.max(queue.logMinOffset, offset));
      }
    }
    this.#begin(position);
  }

  /** The topics that grew before `position`, each with the offsets of its queues there. */
  *#topicsAt(position: number): Iterable<[TopicState, QueueOffsets]> {
    for (const [topicId, offsets] of this.#offsetsAt(position)) {
      // The topic may be deleted. Ids are never reused, so a recorded id cannot mean another topic.
      const topic = this.#tables.topics.withId(topicId);
      if (topic !== undefined) yield [topic, offsets];
    }
  }

  /**
   * @returns a function for the logMinOffset that trimRelocated() would give a queue. Call prepareTrim() before, or
   * this can take long
   */
  afterTrimRelocated(
    position: number,
    expired: number,
    waits: (topic: TopicState) => boolean,
  ): (queue: QueueState) => number {
    const ofWaiting = this.#offsetsAt(Math.min(position, expired));
    const ofOthers = this.#offsetsAt(expired);
    return ({ topic, queueId, logMinOffset }) =>
      Math.max(logMinOffset, (waits(topic) ? ofWaiting : ofOthers).get(topic.id)?.[queueId] ?? 0);
  }

  /**
   * First offset of each queue if the log were trimmed to `position`. Queues that are missing keep their first offset.
   */
  *offsetsAt(position: number, budget: Budget): Task<Offsets> {
    const found = new Map<number, number[]>();
    for (const start of this.#upTo(position)) {
      const offsets = offsetsOf(start);
      for (let i = 0; i < offsets.length; i += 2) {
        const key = offsets[i] as number;
        const ofTopic = found.getOrInsert(topicIdOf(key), []);
        ofTopic[queueIdOf(key)] = offsets[i + 1] as number;
        if (budget.shouldYield(1)) yield;
      }
    }
    return found;
  }

  #offsetsAt(position: number): Offsets {
    const last = this.#upTo(position).at(-1);
    return this.#prepared.find((one) => one.last === last)?.offsets ?? atOnce(this.offsetsAt(position, NO_LIMIT));
  }

  #upTo(position: number): SegmentStart[] {
    return this.#starts.filter((start) => start.position <= position);
  }

  #begin(position: number): void {
    if (this.#tables.featureLevel >= LevelOf.indexedDedupKeys)
      this.deletedUntilMs = Math.max(this.deletedUntilMs, (this.#upTo(position).at(-1) as SegmentStart).logTimeMs);
    this.#starts = this.#starts.filter((start) => start.position > position);
    this.#bases = this.#bases.filter((base) => base > position);
    this.earlyEnds.trim(position);
    this.startPosition = position;
    this.#prepared = [];
  }

  /** The log's start, then each PackedStart. */
  pack(): Uint8Array {
    return packedList([plainPackr.pack(this.startPosition), ...this.#starts.map(({ packed }) => packed)]);
  }

  restore(from: PackedReader): void {
    const length = from.list();
    this.startPosition = from.value<number>();
    from.rows<PackedStart>((starts) => this.#starts.push(...starts.map((start) => startOf(start, 0))), length - 1);
    // Without `spans`, the state is of a level at which every segment is a trim point.
    this.#bases = this.#starts.map(({ position }) => position);
  }
}

function startOf(start: PackedStart, entryBytes: number): SegmentStart {
  const [position, logTimeMs] = start;
  // Copied, because the packer returns a view of its own working memory.
  return { position, logTimeMs, entryBytes, packed: new Uint8Array(plainPackr.pack(start)) };
}

/** Pairs [queue key, next offset] of the queues that grew between the trim point before and this one. */
export function offsetsOf({ packed }: SegmentStart): readonly number[] {
  return (plainPackr.unpack(packed) as PackedStart)[2];
}
