import { assert } from '../../../../base/assert.ts';
import type { Budget, Task } from '../../../../base/task.ts';
import type { ConsumeQueue, UnitBatch } from '../../../../log/indexes/consume-queue-types.ts';
import { type ErrorCode, LedgerError } from '../../../../protocol/errors.ts';
import { type InternalTopic, isResultsTopic } from '../../../../protocol/names.ts';
import type { TopicShare } from '../../../../protocol/operations/routes.ts';
import { TOPIC_NUMBERS } from '../../../../protocol/operations/topics.ts';
import { Perm } from '../../../../protocol/perm.ts';
import { prioritiesField } from '../../../../protocol/priorities.ts';
import type { TopicRecord } from '../../../../routing/records.ts';
import { StateLimits } from '../../../limits.ts';
import type { QueueStore } from '../../../ports.ts';
import { NO_PRODUCERS } from '../../../sending/produce/state/producers.ts';
import type { CommandOf } from '../../../state/commands.ts';
import type { RetainedQueue } from '../../../storage/retention/extended/state/retained-queue.ts';
import type { RetainedUnit } from '../../../storage/retention/extended/state/retained-unit.ts';
import { Gaps } from '../../../storage/retention/gaps/state/gaps.ts';
import type { AtFeatureLevel } from '../../settings/state/feature-level.ts';
import { LevelOf } from '../../settings/state/feature-level.ts';
import { permOf, sameRecord, topicShareOf, versionAfter } from './topic-records.ts';

type QueueIndex = Pick<ConsumeQueue, 'readUnits' | 'offsetAtTime' | 'offsetAtPosition'>;

/** The index of a queue that has never had a message. */
const NO_UNITS: QueueIndex = {
  readUnits: (_fromOffset, _maxUnits, into) => {
    into.length = 0;
    return 0;
  },
  offsetAtTime: () => 0,
  offsetAtPosition: () => 0,
};

/** The replicated state of one queue. Offsets are assigned here; the ConsumeQueue only records where the bytes are. */
export class QueueState {
  /** Only Topics sets it, when it adds the queue to its topic. */
  topic: TopicState;
  readonly queueId: number;
  /** Offset of the next message. */
  nextOffset = 0;
  /**
   * First offset whose batch or reference is still where the log first stored it. Earlier messages are in `retained`,
   * or deleted.
   */
  logMinOffset = 0;
  /** Messages that are retained longer than the log, up to logMinOffset or further; null: none. */
  retained: RetainedQueue | null = null;
  /** Offsets that are deleted although earlier ones are not. Only `GapTable` sets them. */
  gaps: Gaps = Gaps.NONE;
  /** `nextOffset` at the newest start of a segment. `Segments` records only the queues that have grown since. */
  notedOffset = 0;
  /**
   * The sequences by which repeated batches are recognised, by producer id. The map's order is not part of the state:
   * nothing may depend on it.
   */
  producers = NO_PRODUCERS;
  readonly #store: QueueStore;
  #index: ConsumeQueue | null = null;

  constructor(topic: TopicState, queueId: number, store: QueueStore) {
    this.topic = topic;
    this.queueId = queueId;
    this.#store = store;
  }

  /**
   * The index, for readers. A reader must not open it: its queue may belong to a deleted topic, and opening would
   * discard the index of a new topic with the same name.
   */
  get index(): QueueIndex {
    return this.#index ?? NO_UNITS;
  }

  /**
   * The index, for apply and restore. It is opened at the first need, which makes a topic with many queues quick to
   * create.
   */
  openIndex(): ConsumeQueue {
    this.#index ??= this.#store.queue(this.topic.name, this.topic.id, this.queueId);
    return this.#index;
  }

  /** First retained offset. */
  get minOffset(): number {
    return this.retained === null ? this.logMinOffset : Math.min(this.retained.begin, this.logMinOffset);
  }

  /** Number of retained messages. */
  get messageCount(): number {
    return this.countBetween(this.minOffset, this.nextOffset);
  }

  /** Number of offsets in [from, to) that lie in no gap. */
  countBetween(from: number, to: number): number {
    return Math.max(0, to - from) - this.gaps.countBetween(from, to);
  }

  /**
   * Called when the queue's earlier messages are no longer read from where the log first stored them, as after a trim.
   */
  logBegins(offset: number): void {
    this.logMinOffset = offset;
    this.openIndex().minOffset = offset;
  }

  /** Like ConsumeQueue.readUnits(), but includes the messages in `retained`, and begins behind a gap. */
  readUnits(offset: number, maxUnits: number, into: UnitBatch, readsAhead = false): number | Promise<number> {
    return this.readStoredUnits(this.gaps.skip(offset), maxUnits, into, readsAhead);
  }

  /**
   * Like readUnits(), but it does not skip a gap first, because the offset is one that a pull has already returned. If
   * the offset lies in a gap and its batch is gone, the result has later units or none.
   */
  readStoredUnits(fromOffset: number, maxUnits: number, into: UnitBatch, readsAhead = false): number | Promise<number> {
    if (this.retained === null || fromOffset >= this.logMinOffset)
      return this.index.readUnits(fromOffset, maxUnits, into, readsAhead);
    const length = this.retained.readUnits(fromOffset, this.logMinOffset, maxUnits, into);
    if (typeof length !== 'number')
      return length.catch(ifTrimmed(() => this.readStoredUnits(fromOffset, maxUnits, into)));
    // The index may still have the units of a gap behind the last copy, but the log has lost their batches.
    return length === 0 ? this.index.readUnits(this.gaps.skip(fromOffset), maxUnits, into) : length;
  }

  /** Like ConsumeQueue.offsetAtTime(), but includes the messages in `retained`. */
  offsetAtTime(logTimeMs: number): number | Promise<number> {
    const orInLog = (offset: number | null): number | Promise<number> =>
      offset !== null && offset < this.logMinOffset ? offset : this.index.offsetAtTime(logTimeMs);
    const retained = this.retained?.offsetAtTime(logTimeMs) ?? null;
    return retained instanceof Promise
      ? retained.then(
          orInLog,
          ifTrimmed(() => this.offsetAtTime(logTimeMs)),
        )
      : orInLog(retained);
  }

  /** The batch in `retained` that a reference points at; null if there is none. */
  async copyOf(referencePosition: number): Promise<RetainedUnit | null> {
    return (await this.retained?.unitOfReference(referencePosition).catch(ifTrimmed(() => null))) ?? null;
  }

  /**
   * For a reader that finds the bytes of a message deleted. If the message is in `retained`, it was copied again since
   * its unit was read, and must not be skipped.
   * @throws LedgerError OFFSET_OUT_OF_RANGE, after which readers begin again
   */
  throwIfCopied(offset: number): void {
    if (offset >= this.minOffset && offset < this.logMinOffset)
      throw new LedgerError(
        'OFFSET_OUT_OF_RANGE',
        'the message was moved within the log while it was being read; try again',
      );
  }
}

/** Handles the failure of a read that a trim has overtaken. */
const ifTrimmed =
  <T>(instead: () => T) =>
  (error: unknown): T => {
    if (error instanceof LedgerError && error.code === 'OFFSET_OUT_OF_RANGE') return instead();
    throw error;
  };

export interface TopicState {
  /** Number in this group's log, never reused: a topic created again under its old name gets another one. */
  readonly id: number;
  readonly name: string;
  /**
   * Distinguishes the topics that had this name in the cluster. For a topic created at feature level 1 it is the id. A
   * merge changes it.
   */
  incarnation: number;
  /**
   * Version of the cluster-wide record; for a topic created at feature level 1, the index of the entry that last
   * changed it.
   */
  version: number;
  /** The topic's shares in all broker groups, sorted by brokerName; this group's queues are in `queues`. */
  placement: readonly TopicShare[];
  /** read 4 | write 2, of the whole topic. */
  perm: number;
  /** Permissions of this group's queues: less than `perm` while the group is drained. */
  ownPerm: number;
  messageType: 'normal' | 'fifo';
  /** Number of priorities, and so of queues; 0: none. */
  priorities: number;
  /** Minimum replication mode of its messages. */
  replication: number;
  readonly queues: QueueState[];
  /**
   * Created by the broker group for its own use (retries, dead letters, delays). Not in the cluster's records, and not
   * announced.
   */
  readonly internal: boolean;
}

/**
 * The topic of a queue that prepareQueues() has created before its entry is applied. It has the shape of a real topic,
 * so that V8 keeps its optimised code.
 */
const NO_TOPIC: TopicState = {
  id: 0,
  name: '',
  incarnation: 0,
  version: 0,
  placement: [],
  perm: 0,
  ownPerm: 0,
  messageType: 'normal',
  priorities: 0,
  replication: 0,
  queues: [],
  internal: true,
};

/** Key of a queue in maps: topicId · 2^16 + queueId, below 2^53. */
export const queueKey = (topicId: number, queueId: number): number => topicId * 65_536 + queueId;
export const topicIdOf = (key: number): number => Math.floor(key / 65_536);
export const queueIdOf = (key: number): number => key % 65_536;

/**
 * What this broker group must do with a topic's record. `done`: nothing. An error code: reject it. `make`: create the
 * topic. `change`: update it. `drop`: delete its queues here, if there are any, and store the record as a tombstone.
 */
export type PutVerdict = 'done' | ErrorCode | 'make' | 'change' | 'drop';

export function recordOf(topic: TopicState): TopicRecord {
  const { name, incarnation, version, placement, perm, messageType, replication } = topic;
  return {
    name,
    incarnation,
    version,
    placement,
    perm,
    messageType,
    replication,
    deleted: false,
    ...prioritiesField(topic.priorities),
  };
}

/** The parts of the broker state that the table uses. */
interface Tables extends AtFeatureLevel {
  readonly brokerName: string;
  /** The records of topics that have ended here. */
  readonly pastTopics: { has(record: TopicRecord): boolean };
}

/**
 * The topics of this broker group and their queues. `TopicCommands` changes them, and nearly every service reads them.
 *
 * An *incarnation* tells apart the topics that have had one name. A *tombstone* is the last record of a topic that was
 * deleted or has left this group. It stays until the other broker groups of the topic have applied it, too.
 *
 * The topics of results are *hidden*. They have data of all job queues, so no permission may open them. Requests find
 * topics by named() or withRemainder(), which do not know them. They count towards no limit.
 */
export class Topics {
  readonly #store: QueueStore;
  readonly #brokerName: string;
  /** The tombstones, by name. They keep an older record from bringing the topic back. forget() removes one. */
  readonly #gone = new Map<string, TopicRecord>();
  readonly #tables: Tables;
  readonly #byName = new Map<string, TopicState>();
  readonly #byId = new Map<number, TopicState>();
  #hidden: readonly TopicState[] = [];
  /** The empty queues that prepareQueues() has created for the next grow(). Not part of the state. */
  #spare: QueueState[] = [];
  nextTopicId = 1;
  queueCount = 0;

  constructor(store: QueueStore, tables: Tables) {
    this.#tables = tables;
    this.#store = store;
    this.#brokerName = tables.brokerName;
  }

  /** Whether a record can change the type of a topic. Replicas of earlier releases refuse that when they apply it. */
  get changesType(): boolean {
    return this.#tables.featureLevel >= LevelOf.topicTypeChanges;
  }

  /** The record of a topic that this group no longer has; null when none is retained. */
  gone(name: string): TopicRecord | null {
    return this.#gone.get(name) ?? null;
  }

  /** Sorted by name. */
  allGone(): TopicRecord[] {
    return [...this.#gone.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** The topic as this group has applied it, or the record that is retained of a topic that is gone. */
  record(name: string): TopicRecord | null {
    const topic = this.#byName.get(name);
    return topic === undefined || topic.internal ? this.gone(name) : recordOf(topic);
  }

  /** Gives a record the priorities that its topic has here: they are fixed, and earlier releases leave them out. */
  withPriorities(record: TopicRecord): TopicRecord {
    const topic = this.#byName.get(record.name);
    return topic?.incarnation === record.incarnation && topic.priorities > 0
      ? { ...record, priorities: topic.priorities }
      : record;
  }

  named(name: string): TopicState | undefined {
    return this.#byName.get(name);
  }

  withId(topicId: number): TopicState | undefined {
    return this.#byId.get(topicId);
  }

  /**
   * The topics whose id has this remainder by TOPIC_NUMBERS. The gateway for RocketMQ's remoting protocol has room for
   * only that remainder in the message positions that it gives to clients.
   */
  withRemainder(remainder: number): TopicState[] {
    const ids = Array.from(
      { length: Math.ceil(this.nextTopicId / TOPIC_NUMBERS) },
      (_, round) => round * TOPIC_NUMBERS + remainder,
    );
    return ids.flatMap((id) => this.#byId.get(id) ?? []).filter(({ id }) => !this.isHidden(id));
  }

  hidden(): readonly TopicState[] {
    return this.#hidden;
  }

  isHidden(topicId: number): boolean {
    return this.#hidden.some(({ id }) => id === topicId);
  }

  queue(topicId: number, queueId: number): QueueState | undefined {
    return this.#byId.get(topicId)?.queues[queueId];
  }

  /** Includes internal topics. The order may differ between replicas. */
  names(): Iterable<string> {
    return this.#byName.keys();
  }

  /** Includes internal topics. */
  get count(): number {
    return this.#byName.size;
  }

  /** Includes hidden topics. Sorted by id. Ids only grow, so this is also the order of creation. */
  all(): TopicState[] {
    return [...this.#byId.values()].sort((a, b) => a.id - b.id);
  }

  /** Topics that users created, by id. */
  public(): TopicState[] {
    return this.all().filter(({ internal }) => !internal);
  }

  /**
   * Called at apply: returns the internal topic of that name with at least this many queues, creating it if missing.
   * The name is reserved, so no user's topic can have it. maxTopics does not apply: the features that create internal
   * topics have bounds of their own (groups, delay levels).
   */
  internal(name: InternalTopic, queues: number): TopicState {
    let topic = this.#byName.get(name) ?? this.#hidden.find((each) => each.name === name);
    if (topic === undefined) {
      topic = this.#addInternal(this.nextTopicId, name);
      this.nextTopicId++;
    }
    assert(topic.internal, `${name} is reserved for an internal topic`);
    if (topic.queues.length < queues) {
      this.grow(topic, queues);
      topic.placement = this.ownPlacement(queues);
    }
    return topic;
  }

  #addInternal(id: number, name: string): TopicState {
    const record = {
      name,
      incarnation: id,
      version: 1,
      perm: Perm.read,
      messageType: 'normal',
      replication: 0,
      deleted: false,
    } as const;
    return this.add(id, { ...record, placement: this.ownPlacement(0) }, true);
  }

  /** Creating the same topic again succeeds: a client that never got the response may repeat the request. */
  create(command: CommandOf<'topicCreate'>, index: number): ErrorCode | null {
    const refusal = this.createRefusal(command);
    if (refusal !== null || this.#byName.has(command.name)) return refusal;
    const { name, queues, perm, messageType, replication } = command;
    const placement = [{ brokerName: this.#brokerName, queues }];
    const incarnation = this.nextTopicId;
    this.#make({ name, incarnation, version: index, placement, perm, messageType, replication, deleted: false });
    return null;
  }

  createRefusal(command: CommandOf<'topicCreate'>): ErrorCode | null {
    const old = this.#byName.get(command.name);
    if (old !== undefined) {
      const same =
        old.queues.length === command.queues &&
        old.perm === command.perm &&
        old.messageType === command.messageType &&
        old.replication === command.replication;
      return same ? null : 'TOPIC_EXISTS';
    }
    if (this.#gone.has(command.name)) return 'TOPIC_CONFLICT';
    if (command.queues < 1 || command.queues > StateLimits.maxQueuesPerTopic) return 'BAD_REQUEST';
    return this.#byName.size >= StateLimits.maxTopics || this.queueCount + command.queues > StateLimits.maxQueues
      ? 'TOO_MANY'
      : null;
  }

  #make(record: TopicRecord): void {
    const topic = this.add(this.nextTopicId, record);
    this.nextTopicId++;
    this.grow(topic, topicShareOf(record.placement, this.#brokerName)?.queues ?? 0);
  }

  /**
   * Decides what to do with a record. Within one incarnation a deleted record wins over every other one, else the
   * higher version wins. A record never overwrites another incarnation. A name cannot be created again while its
   * tombstone is retained: a group that was down could not tell which of the two topics it has.
   * @param isKnown true: the requester has seen this incarnation here, and gets an error if it is gone or has changed.
   *   False: the record was passed on by another group; an older version counts as done, and a topic that was never
   *   here is created
   */
  verdict(record: TopicRecord, isKnown: boolean): PutVerdict {
    const topic = this.#byName.get(record.name);
    const old = topic === undefined ? this.gone(record.name) : recordOf(topic);
    const mine = topicShareOf(record.placement, this.#brokerName);
    if (topic?.internal === true || this.#hidden.some(({ name }) => name === record.name)) return 'BAD_NAME';
    if (old !== null) {
      if (old.incarnation !== record.incarnation) return 'TOPIC_CONFLICT';
      if (old.deleted) return record.deleted ? 'done' : 'TOPIC_NOT_FOUND';
      if (!record.deleted && record.version <= old.version)
        return (record.version < old.version && !isKnown) || sameRecord(record, old) ? 'done' : 'TOPIC_CONFLICT';
    }
    if (topic === undefined) {
      if (old === null && this.#tables.pastTopics.has(record)) return 'TOPIC_NOT_FOUND';
      // The topic was deleted, and all groups know it. A late change must not create it again, empty.
      if (isKnown && old === null) return record.deleted ? 'done' : 'TOPIC_NOT_FOUND';
      // A deletion is recorded even if the topic was never here: it blocks older records that arrive late, and other
      // groups wait for this group to confirm it.
      if (mine === undefined) return old === null ? 'done' : 'drop';
      if (record.deleted) return this.#gone.size < StateLimits.maxTombstones ? 'drop' : 'TOO_MANY';
      const bounded =
        this.#byName.size < StateLimits.maxTopics && this.queueCount + mine.queues <= StateLimits.maxQueues;
      return bounded ? 'make' : 'TOO_MANY';
    }
    if (record.deleted || mine === undefined) return this.#gone.size < StateLimits.maxTombstones ? 'drop' : 'TOO_MANY';
    // Removing a queue would lose its messages and the order of their keys.
    if (mine.queues < topic.queues.length) return 'BAD_REQUEST';
    if (record.messageType !== topic.messageType && !this.changesType) return 'BAD_REQUEST';
    return this.queueCount + mine.queues - topic.queues.length > StateLimits.maxQueues ? 'TOO_MANY' : 'change';
  }

  /** Applies a record for which verdict() returned `make` or `change`. */
  put(record: TopicRecord): void {
    this.#gone.delete(record.name);
    const topic = this.#byName.get(record.name);
    if (topic === undefined) {
      this.#make(record);
      return;
    }
    this.#set(topic, record);
    this.grow(topic, topicShareOf(record.placement, this.#brokerName)?.queues ?? 0);
  }

  #set(topic: TopicState, { version, placement, perm, messageType, replication, priorities = 0 }: TopicRecord): void {
    topic.priorities = priorities;
    topic.messageType = messageType;
    topic.version = version;
    topic.placement = placement;
    topic.perm = perm;
    topic.ownPerm = permOf(perm, topicShareOf(placement, this.#brokerName));
    topic.replication = replication;
  }

  /** Records why this group no longer has the topic. The record is retained while other groups may not know it. */
  addTombstone(record: TopicRecord): void {
    const others = record.placement.some(({ brokerName }) => brokerName !== this.#brokerName);
    if (others) this.#gone.set(record.name, record);
    else this.#gone.delete(record.name);
  }

  /** @returns the dropped record; null when none of this incarnation and version was retained */
  forget(name: string, incarnation: number, version: number): TopicRecord | null {
    const record = this.#gone.get(name);
    if (record?.incarnation !== incarnation || record.version !== version) return null;
    this.#gone.delete(name);
    return record;
  }

  updateRefusal({ name, queues }: CommandOf<'topicUpdate'>): ErrorCode | null {
    const topic = this.#byName.get(name);
    if (topic === undefined) return 'TOPIC_NOT_FOUND';
    const after = queues === -1 ? topic.queues.length : queues;
    // Removing a queue would lose its messages and the order of their keys.
    if (after < topic.queues.length || after > (topic.priorities || StateLimits.maxQueuesPerTopic))
      return 'BAD_REQUEST';
    return this.queueCount + after - topic.queues.length > StateLimits.maxQueues ? 'TOO_MANY' : null;
  }

  update(command: CommandOf<'topicUpdate'>, index: number): ErrorCode | null {
    const refusal = this.updateRefusal(command);
    if (refusal !== null) return refusal;
    const topic = this.#byName.get(command.name) as TopicState;
    const queues = Math.max(command.queues, topic.queues.length);
    this.grow(topic, queues);
    this.#set(topic, {
      ...recordOf(topic),
      placement: this.placementWith(topic, queues),
      perm: command.perm === -1 ? topic.perm : command.perm,
      replication: command.replication === -1 ? topic.replication : command.replication,
      version: Math.max(index, versionAfter(recordOf(topic))),
    });
    return null;
  }

  delete(topic: TopicState): void {
    this.#byName.delete(topic.name);
    this.#byId.delete(topic.id);
    this.queueCount -= topic.queues.length;
    this.#store.removeTopic(topic.name);
  }

  add(id: number, record: TopicRecord, internal = false): TopicState {
    const { name, incarnation, version, placement, perm, messageType, replication, priorities = 0 } = record;
    assert(!this.#byName.has(name) && !this.#byId.has(id), `topic ${name} exists`);
    const ownPerm = permOf(perm, topicShareOf(placement, this.#brokerName));
    const topic: TopicState = {
      id,
      name,
      incarnation,
      version,
      placement,
      perm,
      ownPerm,
      messageType,
      priorities,
      replication,
      queues: [],
      internal,
    };
    if (internal && isResultsTopic(name)) this.#hidden = [...this.#hidden, topic];
    else this.#byName.set(name, topic);
    this.#byId.set(id, topic);
    return topic;
  }

  /** Does the long work of grow(). @param placement of the topic after the change */
  *prepareQueues(name: string, placement: readonly TopicShare[], budget: Budget): Task {
    const end = topicShareOf(placement, this.#brokerName)?.queues ?? 0;
    const spare: QueueState[] = [];
    for (let queueId = this.#byName.get(name)?.queues.length ?? 0; queueId < end; queueId++) {
      spare.push(new QueueState(NO_TOPIC, queueId, this.#store));
      if (budget.shouldYield(1)) yield;
    }
    this.#spare = spare;
  }

  /** Frees the result of prepareQueues(). */
  discardQueues(): void {
    this.#spare = [];
  }

  grow(topic: TopicState, queues: number): void {
    const first = topic.queues.length;
    const spare = this.#spare[0]?.queueId === first ? this.#spare : [];
    this.discardQueues();
    for (let queueId = first; queueId < queues; queueId++) {
      const queue = spare[queueId - first] ?? new QueueState(topic, queueId, this.#store);
      queue.topic = topic;
      topic.queues.push(queue);
    }
    if (!this.isHidden(topic.id)) this.queueCount += topic.queues.length - first;
  }

  /** The placement of a topic that only this group has. */
  ownPlacement(queues: number): TopicShare[] {
    return [{ brokerName: this.#brokerName, queues }];
  }

  /** The topic's placement with this number of queues in this group. */
  placementWith({ placement }: TopicState, queues: number): TopicShare[] {
    return placement.map((place) => (place.brokerName === this.#brokerName ? { ...place, queues } : place));
  }

  clear(): void {
    this.#gone.clear();
    this.#byName.clear();
    this.#byId.clear();
    this.#hidden = [];
    this.nextTopicId = 1;
    this.queueCount = 0;
    this.discardQueues();
  }
}
