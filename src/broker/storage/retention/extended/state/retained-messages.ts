import { assert } from '../../../../../base/assert.ts';
import { sortedInSteps } from '../../../../../base/sorted.ts';
import type { Budget, Task } from '../../../../../base/task.ts';
import { ENTRY_HEADER_BYTES } from '../../../../../log/layout.ts';
import { dlqTopicOf, isResultsTopic } from '../../../../../protocol/names.ts';
import type { LongerRetention } from '../../../../../protocol/operations/retentions.ts';
import type { AppliedEntry } from '../../../../../replica/types.ts';
import { LevelOf } from '../../../../admin/settings/state/feature-level.ts';
import { removeTopic } from '../../../../admin/topics/state/topic-keys.ts';
import {
  type QueueState,
  queueIdOf,
  queueKey,
  type TopicState,
  type Topics,
  topicIdOf,
} from '../../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../../limits.ts';
import type { CommandsIn } from '../../../../state/command.ts';
import type { CommandOf } from '../../../../state/commands.ts';
import { CapturedTable } from '../../../../state/packed-writer.ts';
import type { StateContext } from '../../../../state/state-context.ts';
import {
  type CommandHandler,
  type CommandResult,
  type LargeStateTable,
  type PlacedReferences,
  refused,
} from '../../../../state/state-table.ts';
import type { Backlogs } from '../../backlog/state/backlogs.ts';
import type { Drops } from '../../backlog/state/drops.ts';
import type { RETAIN_COMMANDS } from '../../state/commands.ts';
import type { Segments } from '../../state/segments.ts';
import { RETAINED_COLUMNS, RetainedQueue } from './retained-queue.ts';
import { type LogTrim, type RetainedTrim, retainedAfter } from './retained-trim.ts';
import { endOf, type RetainedUnit } from './retained-unit.ts';
import type { ExtendedRetentions } from './retentions.ts';
import { NO_RUNS, runLimitsOf } from './run-limits.ts';
import { joined, RunReader, unitsOf } from './runs.ts';

/** The parts of the broker state that the table uses. */
interface Tables extends StateContext {
  readonly topics: Topics;
  readonly retentions: ExtendedRetentions;
  readonly backlogs: Backlogs;
  readonly drops: Drops;
  readonly segments: Pick<Segments, 'startPosition' | 'baseOf'>;
}

/** While copies are made, there may be this many times more units than after the trim. */
const COPYING_FACTOR = 2;

/**
 * The index of the messages that outlast their segment: those of backlogs, extended retentions and unread topics. The
 * leader copies them to the log's head before each trim, and commits a `retain` entry. Apply then stores *retained
 * units* here, by which readers find the copies under the old offsets. A unit ends at a trim that deletes its copy or
 * finds it beyond its retention (`retained-trim.ts`), or with its topic.
 *
 * The queues' index files (ConsumeQueues) cannot have these units: positions grow with offsets there, but not for
 * copies. Besides, a replica that has only the rest of the log could not rebuild them.
 */
export class RetainedMessages implements LargeStateTable, CommandHandler<typeof RETAIN_COMMANDS> {
  readonly name = 'kept';
  readonly level = LevelOf.extendedRetention;
  readonly runs = new RunReader();
  readonly #tables: Tables;
  /** Queues with retained messages, by queueKey. */
  #queues = new Map<number, QueueState>();
  /** Number of units in all queues. */
  #size = 0;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  get size(): number {
    return this.#size;
  }

  get bytes(): number {
    let bytes = 0;
    for (const { retained } of this.#queues.values()) bytes += (retained as RetainedQueue).bytes;
    return bytes;
  }

  /** The extended retentions that operators have set, sorted by name, with their use. */
  uses(): (LongerRetention & { readonly keptBytes: number; readonly keptMessages: number })[] {
    const { retentions } = this.#tables;
    const uses = new Map(
      retentions.all().map((retention) => [retention, { ...retention, keptBytes: 0, keptMessages: 0 }]),
    );
    // One pass serves all retentions: there can be 1,000 of them, and 100,000 queues.
    for (const topic of this.topics()) {
      const use = uses.get(
        isResultsTopic(topic.name) ? retentions.ofResults : (retentions.of(topic) as LongerRetention),
      );
      if (use === undefined) continue;
      for (const { retained, gaps } of topic.queues) {
        if (retained === null) continue;
        use.keptBytes += retained.bytes;
        use.keptMessages += retained.messages - gaps.countBetween(retained.begin, retained.end);
      }
    }
    return [...uses.values()];
  }

  /** Topics with an extended retention, and unread ones; by id. */
  topics(): TopicState[] {
    const { retentions, topics } = this.#tables;
    return topics.all().filter((topic) => retentions.keeping(topic) !== undefined);
  }

  /**
   * Whether a trim may remove messages that have to be retained. Then only a trim that is proposed after copying them
   * is allowed.
   */
  get isAtWork(): boolean {
    return (
      this.#size > 0 ||
      this.topics().some(({ queues }) => queues.some((queue) => queue.nextOffset > queue.logMinOffset))
    );
  }

  handle(command: CommandsIn<typeof RETAIN_COMMANDS>, entry: AppliedEntry, placed: PlacedReferences): CommandResult {
    return command.type === 'deadLettersPurge' ? this.#purge(command.group) : this.#retain(command, entry, placed);
  }

  #purge(group: string): CommandResult {
    const queue = this.#tables.topics.named(dlqTopicOf(group))?.queues[0];
    if (queue === undefined) return { error: 0, results: [0] };
    const countsGaps = this.#tables.featureLevel < LevelOf.lastingLetters;
    const messages = countsGaps ? queue.nextOffset - queue.minOffset : queue.messageCount;
    this.topicDropped(queue.topic);
    queue.logBegins(queue.nextOffset);
    return { error: 0, results: [messages] };
  }

  /** Stores the units of an entry with references to copies. They replace earlier units at the same offsets. */
  #retain(
    command: CommandOf<'keep' | 'retain' | 'retainSome'>,
    entry: AppliedEntry,
    placed: PlacedReferences,
  ): CommandResult {
    const { topicId, queueId, from, logTimesMs } = command;
    const queue = this.#tables.topics.queue(topicId, queueId);
    if (queue === undefined) return refused('QUEUE_NOT_FOUND');
    const batches = unitsOf(from, logTimesMs, placed, 'offsets' in command ? command.offsets : undefined);
    if (batches.length === 0 || logTimesMs.length !== batches.length || !areComplete(queue, from, batches))
      return refused('BAD_REQUEST');
    const { backlogs, retentions, segments, featureLevel } = this.#tables;
    const limits = command.type === 'keep' ? NO_RUNS : runLimitsOf(queue.topic, { featureLevel, retentions, backlogs });
    const run = { position: entry.position, sizeBytes: ENTRY_HEADER_BYTES + entry.body.length };
    const units = joined(batches, run, limits, (position) => segments.baseOf(position));
    if (this.#size + units.length > COPYING_FACTOR * StateLimits.maxRetainedUnits) return refused('TOO_MANY');
    const begin = command.type === 'keep' ? (queue.retained?.begin ?? queue.logMinOffset) : queue.minOffset;
    // The proposal came from a late leader: the messages were dropped meanwhile, or the log was trimmed after their
    // copies.
    const late = from < begin || placed.references.some(({ position }) => position < segments.startPosition);
    if (late || (command.type === 'keep' && retentions.of(queue.topic) === undefined)) return refused('FENCED');
    // Earlier copies that these do not continue are consumed, or the quota has no room for them: the trim would drop
    // them anyway.
    const continued =
      queue.retained !== null && from >= queue.retained.begin && from <= queue.gaps.skip(queue.retained.end)
        ? queue.retained
        : null;
    if (continued === null && command.type !== 'keep' && !this.#giveUpCopies(queue, command, entry))
      return refused('FENCED');
    for (const [i, reference] of placed.references.entries())
      this.#tables.ids.putReference(reference.position, placed.referencePosition(i), entry.logTimeMs);
    const retained = continued ?? new RetainedQueue(this.runs);
    this.#size -= queue.retained?.units.length ?? 0;
    retained.put(units);
    this.#size += retained.units.length;
    queue.retained = retained;
    this.#queues.set(queueKey(topicId, queueId), queue);
    return { error: 0, results: [units.length] };
  }

  /**
   * Counts the wanted messages that exist only as copies as dropped.
   * @returns false, without counting, if they must stay
   */
  #giveUpCopies(
    queue: QueueState,
    command: CommandOf<'retain' | 'retainSome'>,
    { logTimeMs, position }: AppliedEntry,
  ): boolean {
    if (queue.minOffset === queue.logMinOffset) return true;
    const { backlogs, drops } = this.#tables;
    const losses = drops.newLosses();
    for (const backlog of backlogs.in(queue, { logTimeMs, upTo: position }))
      losses.add(backlog, backlogs.countBefore(backlog, queue.logMinOffset));
    if (losses.includeKept && !command.isForced) return false;
    if (command.type === 'retainSome')
      losses.addExtended(queue, queue.countBetween(Math.max(command.wantedFrom, queue.minOffset), queue.logMinOffset));
    drops.record(losses, command.cause, logTimeMs);
    return true;
  }

  /** For each queue with an extended retention, the first offset that is not known to be too old for it. */
  *youngOffsets(logTimeMs: number): Iterable<readonly [QueueState, number]> {
    for (const topic of this.topics()) {
      const { retentionMs } = this.#tables.retentions.keeping(topic) as LongerRetention;
      for (const queue of topic.queues)
        yield [queue, queue.retained?.unitAtTime(logTimeMs - retentionMs)?.baseOffset ?? queue.logMinOffset];
    }
  }

  /** The messages that a trim of the log would leave. It changes no state. */
  after(trim: LogTrim, budget: Budget): Task<RetainedTrim> {
    const { retentions, featureLevel } = this.#tables;
    return retainedAfter(trim, this.#queues, { retentions, featureLevel }, budget);
  }

  /** Applies a result of after(). */
  trim({ queues, size, rests }: RetainedTrim): void {
    // The trim has deleted some of the cached entries of runs.
    this.runs.clear();
    for (const [queue, rest] of rests) queue.retained = rest;
    this.#queues = queues;
    this.#size = size;
  }

  topicDropped(topic: TopicState): void {
    removeTopic(this.#queues, topic, (queue) => {
      this.#size -= (queue.retained as RetainedQueue).units.length;
      queue.retained = null;
    });
  }

  clear(): void {
    for (const queue of this.#queues.values()) queue.retained = null;
    this.#queues.clear();
    this.runs.clear();
    this.#size = 0;
  }

  *capture(budget: Budget): Task<CapturedTable> {
    const rows: CapturedTable[] = [];
    for (const key of yield* sortedInSteps(this.#queues.keys(), budget)) {
      const { retained } = this.#queues.get(key) as QueueState;
      const { bytes, columns } = yield* (retained as RetainedQueue).pack(budget);
      const row = [CapturedTable.of(key), CapturedTable.ofBytes(bytes)];
      rows.push(CapturedTable.ofList(columns === RETAINED_COLUMNS.plain ? row : [...row, CapturedTable.of(columns)]));
      if (budget.shouldYield()) yield;
    }
    return CapturedTable.ofList(rows);
  }

  unpack(packed: unknown): void {
    for (const [key, bytes, columns] of packed as [number, Uint8Array, number?][]) {
      const queue = this.#tables.topics.queue(topicIdOf(key), queueIdOf(key));
      assert(queue !== undefined, 'what is kept is of a topic that is there');
      queue.retained ??= new RetainedQueue(this.runs);
      this.#size += queue.retained.unpack(bytes, columns);
      this.#queues.set(key, queue);
    }
  }
}

/**
 * Whether batches begin at `from`, end within the queue, and have only gaps between them. A run stands for all messages
 * of its range.
 */
function areComplete({ gaps, nextOffset }: QueueState, from: number, batches: readonly RetainedUnit[]): boolean {
  let end = from;
  for (const batch of batches) {
    if (batch.baseOffset < end || batch.baseOffset > gaps.skip(end)) return false;
    end = endOf(batch);
  }
  return batches[0]?.baseOffset === from && end <= nextOffset;
}
