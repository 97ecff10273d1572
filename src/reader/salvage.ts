import type { TopicState } from '../broker/admin/topics/state/topics.ts';
import { relocatedTimersOf } from '../broker/sending/delay/state/relocated-timers.ts';
import { dueOf } from '../broker/sending/delay/state/timers.ts';
import { DeliveryEntry } from '../broker/sending/references/state/delivery.ts';
import { decodeCommand } from '../broker/state/commands.ts';
import type { BrokerStateMachine } from '../broker/state/state-machine.ts';
import { ReceivedBatch } from '../client/messages/message.ts';
import { forEachEntry, newEntryView } from '../log/group-codec.ts';
import { isResultsTopic, isRetryTopic } from '../protocol/names.ts';
import { BatchFlag, batchDelay, batchFlags, DEFERRED_FLAGS } from '../protocol/record-batch.ts';
import { type AppliedEntry, bringsMessages, EntryType } from '../replica/types.ts';
import { heldMessages } from './held-messages.ts';
import { type Gap, LogReplay, lastState, type ReplayHooks, stateAfter } from './log-replay.ts';
import type { Unit } from './offline-state.ts';
import type { LogSource, SourceGroup } from './source.ts';
import { type FoundBatch, removedIn, StoredBatches } from './stored-batches.ts';
import { retainedMessages } from './topic-messages.ts';
import { isTimer, WaitingMessages } from './waiting-messages.ts';

/** Stands for the name of a topic that was created where the log is damaged, and that no snapshot has. */
const unknownTopic = (topicId: number): string => `unknown-${topicId}`;

const MAX_GAPS = 100;

type Found = Omit<FoundBatch, 'cursor'>;

/**
 * Reads all messages that are left in a log, damaged or not. Where the state is known and the log is committed, they
 * are exactly those that consumers saw, and the delayed and held ones that still wait. All others are marked as
 * uncertain. Half messages count only with a commit. Retries are left out: their messages are in their first queue,
 * too.
 */
export class Salvage {
  /** The first gaps, and the number of all. */
  readonly gaps: Gap[] = [];
  gapCount = 0;
  readonly batches: StoredBatches;
  readonly #source: LogSource;
  readonly #last: BrokerStateMachine;
  readonly #topic: string | undefined;
  readonly #waiting: WaitingMessages;
  /** The state of the next intact snapshot, for the names of topics; undefined: not loaded yet. */
  #ahead: BrokerStateMachine | null | undefined;

  private constructor(source: LogSource, last: BrokerStateMachine, topic: string | undefined) {
    this.#source = source;
    this.#last = last;
    this.#topic = topic;
    this.batches = new StoredBatches(source, async () => last);
    this.#waiting = new WaitingMessages(last, this.batches, this.#isWanted);
  }

  /** @param topic default: all */
  static async open(source: LogSource, topic?: string): Promise<Salvage> {
    return new Salvage(source, await lastState(source), topic);
  }

  /** Half messages without an outcome at the end of the log. */
  get openTransactions(): number {
    const { halfMessages, waitlists } = this.#last.transactions;
    return halfMessages.size - waitlists.heldCount;
  }

  async *read(hooks: ReplayHooks = {}): AsyncGenerator<FoundBatch> {
    const shift = this.#last.shift.current;
    for await (const found of retainedMessages(this.#source, this.batches, async () => this.#last, this.#isWanted))
      yield { ...found, shift };
    const replay = new LogReplay(this.#source, {}, hooks);
    for await (const step of replay.steps()) {
      if (step.kind === 'gap') {
        if (this.gapCount++ < MAX_GAPS) this.gaps.push(step.gap);
        continue;
      }
      const { group, units } = step;
      if (units !== null) this.#ahead = undefined;
      let at = 0;
      for await (const found of units === null
        ? this.#withoutState(group, replay.state)
        : this.#placed(group, units, replay.state))
        yield { ...found, shift, cursor: [1, group.header.position, at++] };
    }

    let held = 0;
    for await (const { found } of heldMessages(this.#last, this.batches, this.#isWanted))
      if (found !== null) yield { ...found, cursor: [2, held++] };
  }

  readonly #isWanted = ({ name }: Pick<TopicState, 'name'>): boolean =>
    this.#topic === undefined ? !isRetryTopic(name) && !isResultsTopic(name) : name === this.#topic;

  async *#placed(group: SourceGroup, units: readonly Unit[], state: BrokerStateMachine): AsyncGenerator<Found> {
    const isUncertain = group.header.position >= this.#source.committedPosition;
    for (const unit of units) {
      if (isTimer(unit)) {
        const waiting = await this.#waiting.of(unit, group);
        if (waiting !== null) yield { ...waiting, isUncertain };
      } else if (this.#isWanted({ name: unit.topic })) {
        const batch = await this.batches.ofUnit(unit, group, state);
        if (batch !== null) yield { batch, isUncertain, isRemoved: removedIn(this.#last, unit, batch) };
      }
    }
  }

  /**
   * Without the state, a batch may be a repetition or have been refused or dropped, and a delivery may have been
   * rejected.
   */
  async *#withoutState(group: SourceGroup, before: BrokerStateMachine): AsyncGenerator<Found> {
    if (this.#ahead === undefined) this.#ahead = await stateAfter(this.#source, group.header.lastIndex);
    const nameOf = (topicId: number): string =>
      (before.topics.withId(topicId) ?? this.#ahead?.topics.withId(topicId))?.name ?? unknownTopic(topicId);
    const entries: AppliedEntry[] = [];
    forEachEntry(group.bytes, newEntryView(), (entry) => entries.push({ ...entry } as AppliedEntry));
    for (const entry of entries) {
      if (entry.type === EntryType.delivery) yield* this.#delivered(entry, nameOf, before);
      if (!bringsMessages(entry.type) || !this.#isWanted({ name: nameOf(entry.topicId) })) continue;
      const { body, topicId, queueId, logTimeMs } = entry;
      const flag = batchFlags(body, 0) & DEFERRED_FLAGS;
      if (flag === BatchFlag.half) continue;
      const batch = new ReceivedBatch(
        body,
        { topic: nameOf(topicId), brokerName: this.#source.brokerName, queueId },
        0,
        logTimeMs,
      );
      const delay = batchDelay(body, 0);
      const dueMs =
        flag === BatchFlag.delayLevel ? logTimeMs + before.timers.levels.delayMs(delay) : dueOf(flag, delay, logTimeMs);
      yield { batch, isUncertain: true, ...(flag === 0 ? {} : { waiting: { dueMs, cancelled: [] } }) };
    }
  }

  /**
   * The references of an entry deliver messages, or keep them over a trim: then the log may have no other trace of
   * them.
   */
  async *#delivered(
    entry: AppliedEntry,
    nameOf: (topicId: number) => string,
    before: BrokerStateMachine,
  ): AsyncGenerator<Found> {
    const delivery = new DeliveryEntry(entry.body, entry.position);
    const command = decodeCommand(delivery.command, before.newestFeatureLevel);
    // Copied half messages have no outcome, and the last state has the units of retained ones.
    if (command.type === 'halvesCarry' || (command.type === 'keep' && entry.index <= this.#last.appliedIndex)) return;
    // These references name jobs that have left the broker group.
    if (command.type === 'parcelPack') return;
    const timers = 'units' in command ? (relocatedTimersOf(command, delivery) ?? []) : [];
    const duesMs = timers.flatMap(({ dueMs, parts }) => parts.map(() => dueMs));
    for (const [at, reference] of delivery.references.entries()) {
      const { topicId, queueId } = command.type === 'keep' ? command : reference;
      const place = { topic: nameOf(topicId), queueId, baseOffset: 0, timeMs: entry.logTimeMs };
      const batch = this.#isWanted({ name: place.topic })
        ? await this.batches.ofReference(reference, place, before)
        : null;
      const dueMs = duesMs[at];
      if (batch !== null)
        yield { batch, isUncertain: true, ...(dueMs === undefined ? {} : { waiting: { dueMs, cancelled: [] } }) };
    }
  }
}
