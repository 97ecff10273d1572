/**
 * Writes snapshots of the state, which save replaying the log. `snapshot-restore.ts` reads them.
 *
 * There are two phases, both in steps. copyState() makes a quick copy while no entry is applied. packState() then
 * serialises the copy while apply goes on.
 *
 * A snapshot is one MessagePack list: the feature level, the head, topics, producers, consumer groups, segments and
 * settings. From level 2 on, the tombstones of topics and the membership follow, and from level 3 on the *added* tables
 * of all later features, each under its name.
 */
import type { Budget, Task } from '../../base/task.ts';
import { LevelOf } from '../admin/settings/state/feature-level.ts';
import { packRecord, placesOf } from '../admin/topics/state/topic-records.ts';
import type { TopicState, Topics } from '../admin/topics/state/topics.ts';
import { StateLimits } from '../limits.ts';
import type { ProducerState, Producers } from '../sending/produce/state/producers.ts';
import type { Segments } from '../storage/retention/state/segments.ts';
import { copyGroup, type GroupCopy, packGroup } from '../streams/groups/state/group-snapshot.ts';
import type { Groups } from '../streams/groups/state/groups.ts';
import { type CommandOf, plainPackr } from './commands.ts';
import { CapturedTable, PackedWriter } from './packed-writer.ts';
import type { AnyStateTable, StateTable } from './state-table.ts';

/** The scalars of the state. */
export interface StateHead {
  readonly featureLevel: number;
  readonly appliedIndex: number;
  readonly logTimeMs: number;
  readonly digest: number;
  /** The newest membership entry. Saved only from level 2 on: a group at level 1 never changes its members. */
  readonly membership: { readonly index: number; readonly body: Uint8Array } | null;
}

/** The replicated tables that a snapshot contains. */
export interface StateTables {
  readonly topics: Topics;
  readonly producers: Producers;
  readonly groups: Groups;
  readonly segments: Segments;
  readonly settings: Map<string, number>;
  /** Tables that level `v3` and later levels added. */
  readonly added: readonly AnyStateTable[];
}

/** The state at one log index, in a form that later entries do not change. */
export interface StateCopy {
  readonly head: StateHead;
  readonly nextTopicId: number;
  readonly topics: readonly PackedTopic[];
  readonly producers: readonly ProducerState[];
  readonly groups: readonly GroupCopy[];
  /** The values after the groups, packed already. */
  readonly rest: readonly Uint8Array[];
  /** By name; null below level `v3`. */
  readonly added: readonly (readonly [string, CapturedTable])[] | null;
}

/** The state must not change between the steps. */
export function* copyState(head: StateHead, tables: StateTables, budget: Budget): Task<StateCopy> {
  const { topics, producers, groups, segments, settings, added } = tables;
  const level = head.featureLevel;
  const pack = (value: unknown): Uint8Array => plainPackr.pack(value);
  return {
    head,
    nextTopicId: topics.nextTopicId,
    topics: yield* copyEach(budget, topics.all(), (topic) => packTopic(topic, level)),
    producers: yield* producers.capture(budget),
    groups: yield* copyEach(budget, groups.all(), copyGroup),
    rest: [
      segments.pack(),
      pack([...settings].sort(([a], [b]) => (a < b ? -1 : 1))),
      ...(level < LevelOf.topicRecords
        ? []
        : [pack(topics.allGone().map(packRecord)), pack(packMembership(head.membership))]),
    ],
    added:
      level < LevelOf.references
        ? null
        : yield* captureAdded(
            added.filter((table) => (table.level ?? 0) <= level),
            budget,
          ),
  };
}

/** Unlike mapInSteps(), it asks the clock after each item: one topic or group can have 100,000 queues. */
function* copyEach<T, R>(budget: Budget, items: Iterable<T>, copy: (item: T) => R): Task<R[]> {
  const copies: R[] = [];
  for (const item of items) {
    copies.push(copy(item));
    if (budget.shouldYield()) yield;
  }
  return copies;
}

/**
 * Serialises the state in the format of its feature level. Parts that a later level added are omitted, so that replicas
 * of an older release can read the result.
 *
 * Equal states give equal bytes, however they came about: tables are sorted by their keys, and lists whose order is
 * part of the state (producers by last use, segments) keep it. Once the copy is made, entries may be applied between
 * the steps.
 */
export function* packState(copy: Task<StateCopy>, budget: Budget): Task<Uint8Array> {
  const { head, nextTopicId, topics, producers, groups, rest, added } = yield* copy;
  const out = new PackedWriter(budget);
  out.list(5 + rest.length + (added === null ? 0 : 1));
  out.value(head.featureLevel);
  out.value([head.featureLevel, head.appliedIndex, head.logTimeMs, head.digest]);
  out.list(1 + topics.length);
  out.value(nextTopicId);
  for (const topic of topics) {
    out.value(topic, 16 + topic[6].length + 8 * (topic[8]?.length ?? 0));
    if (out.shouldYield()) yield;
  }
  yield* packProducers(out, producers);
  out.list(groups.length);
  for (const group of groups) yield* packGroup(out, group, head.featureLevel);
  for (const bytes of rest) yield* out.packed(bytes);
  if (added !== null) out.list(added.length);
  for (const [name, table] of added ?? []) {
    out.list(2);
    out.value(name);
    yield* table.write(out);
  }
  return yield* out.finish();
}

/**
 * Columns before the batch results: topic id, queue id, producer id, epoch, next sequence, last time, number of
 * results.
 */
export const PRODUCER_COLUMNS = 7;
export const RESULT_COLUMNS = 4;
/** Number of producers that are written together. */
const PRODUCERS_AT_ONCE = 1024;

const keptOf = (state: ProducerState): number => Math.min(state.written, StateLimits.keptBatchResults);

/**
 * Producers are the only table that is usually large: 100,000 producers are 4 million numbers, and packing these as a
 * list is slow. So each number takes 8 bytes, little-endian like every processor that Node runs on here.
 */
function* packProducers(out: PackedWriter, states: readonly ProducerState[]): Task {
  let total = 0;
  for (let from = 0; from < states.length; from += PRODUCERS_AT_ONCE) {
    for (const state of states.slice(from, from + PRODUCERS_AT_ONCE))
      total += PRODUCER_COLUMNS + keptOf(state) * RESULT_COLUMNS;
    if (out.shouldYield(PRODUCERS_AT_ONCE)) yield;
  }
  out.binary(8 * total);
  const columns = PRODUCER_COLUMNS + StateLimits.keptBatchResults * RESULT_COLUMNS;
  const numbers = new Float64Array(Math.min(states.length, PRODUCERS_AT_ONCE) * columns);
  for (let from = 0; from < states.length; from += PRODUCERS_AT_ONCE) {
    const count = writeProducers(states.slice(from, from + PRODUCERS_AT_ONCE), numbers);
    yield* out.packed(new Uint8Array(numbers.buffer, 0, count * 8));
  }
}

/** @returns how many numbers it wrote */
function writeProducers(states: readonly ProducerState[], numbers: Float64Array): number {
  let at = 0;
  for (const state of states) {
    numbers[at] = state.queue.topic.id;
    numbers[at + 1] = state.queue.queueId;
    numbers[at + 2] = state.producerId;
    numbers[at + 3] = state.epoch;
    numbers[at + 4] = state.nextSequence;
    numbers[at + 5] = state.lastTimeMs;
    numbers[at + 6] = keptOf(state);
    at = state.copyKept(numbers, at + PRODUCER_COLUMNS);
  }
  return at;
}

/** Pairs [name, table], sorted by name. */
function* captureAdded(tables: readonly AnyStateTable[], budget: Budget): Task<[string, CapturedTable][]> {
  const captured: [string, CapturedTable][] = [];
  for (const table of tables)
    captured.push([table.name, 'capture' in table ? yield* table.capture(budget) : yield* packNow(table, budget)]);
  return captured.sort(([a], [b]) => (a < b ? -1 : 1));
}

/** The packed form of a table may share lists with the table, so it becomes bytes at once. */
function* packNow(table: StateTable, budget: Budget): Task<CapturedTable> {
  const bytes = plainPackr.pack(table.pack());
  if (budget.shouldYield()) yield;
  return new CapturedTable((out) => out.packed(bytes));
}

/** At level 1 a topic exists only in its own group, and its incarnation equals its id: both are omitted. */
function packTopic(topic: TopicState, level: number): PackedTopic {
  const { id, name, version, perm, messageType, replication, queues } = topic;
  const offsets = new Array<number>(3 * queues.length);
  for (const { queueId, nextOffset, logMinOffset, notedOffset } of queues) {
    offsets[3 * queueId] = nextOffset;
    offsets[3 * queueId + 1] = logMinOffset;
    offsets[3 * queueId + 2] = notedOffset;
  }
  const packed: PackedTopic = [id, name, version, perm, messageType, replication, offsets];
  if (level >= LevelOf.topicRecords) packed.push(topic.incarnation, placesOf(topic.placement));
  if (level >= LevelOf.references) packed.push(topic.internal);
  if (topic.priorities > 0) packed.push(topic.priorities);
  return packed;
}

export type PackedTopic = [
  id: number,
  name: string,
  version: number,
  perm: number,
  messageType: 'normal' | 'fifo',
  replication: number,
  offsets: number[],
  incarnation?: number,
  places?: CommandOf<'topicPut'>['places'],
  internal?: boolean,
  /** From feature level 8 on, for a topic that has them. */
  priorities?: number,
];

export type PackedMembership = readonly [index: number, body: Uint8Array] | null;

function packMembership(membership: StateHead['membership']): PackedMembership {
  return membership === null ? null : [membership.index, membership.body];
}
