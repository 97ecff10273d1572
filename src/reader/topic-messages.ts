import type { QueueState, TopicState } from '../broker/admin/topics/state/topics.ts';
import { decodeReference, REFERENCE_BYTES } from '../broker/sending/references/state/delivery.ts';
import type { BrokerStateMachine } from '../broker/state/state-machine.ts';
import type { RetainedUnit } from '../broker/storage/retention/extended/state/retained-unit.ts';
import { batchesIn, batchesOf } from '../broker/storage/retention/extended/state/runs.ts';
import type { Gaps } from '../broker/storage/retention/gaps/state/gaps.ts';
import { isIntactEntry } from '../broker/streams/pull/intact-entries.ts';
import { BLOCK_BYTES } from '../log/layout.ts';
import { heldMessages } from './held-messages.ts';
import { LogReplay, lastState, newestSnapshot, type ReplayHooks } from './log-replay.ts';
import { savedState } from './offline-state.ts';
import type { LogSource } from './source.ts';
import { type Cursor, type FoundBatch, lazily, referenceOf, removedIn, StoredBatches } from './stored-batches.ts';
import type { Incarnation, TimeRange } from './topic-survey.ts';
import { isTimer, WaitingMessages } from './waiting-messages.ts';

/** The first number of a cursor is one of these two. */
const RETAINED = 0;
const IN_LOG = 1;

/**
 * The messages of one incarnation of a topic in one log, as consumers saw them. Each queue's messages come in the order
 * of their offsets. Those that were removed before the end of the log are marked.
 */
export class TopicMessages {
  readonly batches: StoredBatches;
  /** Messages of the topic that waiting() has found waiting for a retry. */
  waitingRetries = 0;
  readonly #source: LogSource;
  readonly #incarnation: Incarnation;
  readonly #latest: () => Promise<BrokerStateMachine>;
  readonly #firstOffsets = lazily(() => firstOffsetsIn(this.#source));

  constructor(source: LogSource, incarnation: Incarnation) {
    this.#source = source;
    this.#incarnation = incarnation;
    this.#latest = lazily(async () => {
      const state = await lastState(source, { toPosition: source.committedPosition });
      return state.topics.withId(incarnation.topicId) === undefined ? this.finalState() : state;
    });
    this.batches = new StoredBatches(source, this.#latest);
  }

  /** @param after batches with lower cursors may be left out @throws SourceError at a gap */
  async *read(range: TimeRange, after: Cursor = [], hooks: ReplayHooks = {}): AsyncGenerator<FoundBatch> {
    const { sinceMs = 0, untilMs = Infinity } = range;
    const [part = RETAINED, position = 0] = after;
    if (part > IN_LOG) return;
    const isInRange = (timeMs: number): boolean => timeMs >= sinceMs && timeMs <= untilMs;
    const { shift, topicId } = this.#incarnation;
    const latest = await this.#latest();
    if (part === RETAINED)
      for await (const found of retainedMessages(this.#source, this.batches, this.#latest, this.#isWanted, isInRange))
        yield { ...found, shift };
    for (const span of this.#incarnation.spans) {
      if (part === IN_LOG && span.toPosition <= position) continue;
      const replay = new LogReplay(this.#source, span, hooks);
      for await (const { group, units } of replay.groups()) {
        for (const [at, unit] of units.entries()) {
          if (unit.topicId !== topicId || !isInRange(unit.timeMs)) continue;
          const batch = await this.batches.ofUnit(unit, group, replay.state);
          if (batch === null) continue;
          const isRemoved = removedIn(latest, unit, batch, referenceOf(unit, group)?.position);
          yield { batch, shift, isRemoved, cursor: [IN_LOG, group.header.position, at] };
        }
      }
    }
  }

  /**
   * Number of offsets in [from, to) that read() passes as gaps. A source that begins before a gap's messages still has
   * them.
   */
  async countGaps(queueId: number, from: number, to: number): Promise<number> {
    const queue = (await this.#latest()).topics.queue(this.#incarnation.topicId, queueId);
    if (queue === undefined || queue.gaps.length === 0) return 0;
    const firstInLog = await this.#firstOffsets();
    return queue.gaps.countBetween(from, Math.min(to, firstInLog(queue)));
  }

  /** The state at the end of the range, or directly before the topic was deleted. @throws SourceError at a gap */
  readonly finalState = lazily(async () => {
    const { lastIndex } = this.#incarnation;
    return new LogReplay(this.#source, { from: await newestSnapshot(this.#source, lastIndex), lastIndex }).run();
  });

  /** The held messages of finalState(), and then its delayed ones, in the order in which they began to wait. */
  async *waiting(hooks: ReplayHooks = {}): AsyncGenerator<FoundBatch> {
    const state = await this.finalState();
    let held = 0;
    for await (const { found } of heldMessages(state, this.batches, this.#isWanted))
      if (found !== null) yield { ...found, cursor: [0, held++] };

    const waiting = new WaitingMessages(state, this.batches, this.#isWanted);
    if (waiting.isEmpty) return;
    // A trim first copies the waiting messages to the head of the log.
    const from =
      this.#source.snapshots.findLast(({ position }) => position <= state.startPosition() + BLOCK_BYTES) ?? null;
    const range = {
      from: (from?.position ?? 0) < this.#source.startPosition ? null : from,
      lastIndex: this.#incarnation.lastIndex,
    };
    for await (const { group, units } of new LogReplay(this.#source, range, hooks).groups()) {
      for (const [at, unit] of units.entries()) {
        const found = isTimer(unit) ? await waiting.of(unit, group) : null;
        if (found !== null) yield { ...found, cursor: [group.header.position, at] };
      }
    }
    this.waitingRetries = waiting.retries;
  }

  readonly #isWanted = ({ id }: TopicState): boolean => id === this.#incarnation.topicId;
}

/** Messages from before the source's start that retention has copied into it. Their units are part of the state. */
export async function* retainedMessages(
  source: LogSource,
  batches: StoredBatches,
  latest: () => Promise<BrokerStateMachine>,
  isWanted: (topic: TopicState) => boolean,
  isInRange: (timeMs: number) => boolean = () => true,
): AsyncGenerator<FoundBatch> {
  if (source.startPosition === BLOCK_BYTES) return;
  const firstInLog = await firstOffsetsIn(source);
  const state = await latest();
  for (const topic of state.topics.all().filter(isWanted)) {
    for (const queue of topic.queues) {
      const { queueId, retained, gaps } = queue;
      const inLog = firstInLog(queue);
      const units = (retained?.units ?? []).filter(({ baseOffset }) => baseOffset < inLog);
      for await (const { baseOffset, count, referencePosition, logTimeMs: timeMs } of eachBatch(
        source,
        batches,
        units,
        gaps,
      )) {
        if (baseOffset >= inLog || !isInRange(timeMs) || gaps.covers(baseOffset, count)) continue;
        const bytes = await source.read(referencePosition, REFERENCE_BYTES);
        const reference = bytes === null ? null : decodeReference(bytes, 0);
        if (reference === null) batches.lostMessages += count;
        const batch =
          reference &&
          (await batches.ofReference(reference, { topic: topic.name, queueId, baseOffset, timeMs }, state));
        if (batch === null) continue;
        const isRemoved = removedIn(state, { topicId: topic.id, position: referencePosition, timeMs }, batch);
        yield { batch, gaps, isRemoved, cursor: [RETAINED, topic.id * 2 ** 16 + queueId, baseOffset] };
      }
    }
  }
}

/** @returns for a queue of the latest state, the first offset that the source has where it was stored */
async function firstOffsetsIn(source: LogSource): Promise<(queue: QueueState) => number> {
  if (source.startPosition === BLOCK_BYTES) return () => 0;
  const head = source.snapshots.find(({ position }) => position === source.startPosition);
  const first = head === undefined ? null : await savedState(source, head);
  return ({ topic, queueId, logMinOffset }) =>
    first === null ? logMinOffset : (first.topics.queue(topic.id, queueId)?.nextOffset ?? 0);
}

/** Replaces each run by the units of its batches. */
async function* eachBatch(
  source: LogSource,
  batches: StoredBatches,
  units: readonly RetainedUnit[],
  gaps: Gaps,
): AsyncGenerator<RetainedUnit> {
  for (const unit of units) {
    const { run } = unit;
    if (run === undefined) {
      yield unit;
      continue;
    }
    const entry = await source.read(run.position, run.sizeBytes);
    if (entry !== null && isIntactEntry(entry, run.position)) yield* batchesOf(unit, batchesIn(entry, run));
    else batches.lostMessages += unit.count - gaps.countBetween(unit.baseOffset, unit.baseOffset + unit.count);
  }
}
