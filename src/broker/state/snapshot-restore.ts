import { assert } from '../../base/assert.ts';
import { prioritiesField } from '../../protocol/priorities.ts';
import { assertLevelKnown } from '../admin/settings/state/feature-level.ts';
import type { PackedRecord } from '../admin/topics/state/commands.ts';
import { placesFrom, unpackRecord } from '../admin/topics/state/topic-records.ts';
import type { QueueState, Topics } from '../admin/topics/state/topics.ts';
import type { QueueStore } from '../ports.ts';
import { ProducerState } from '../sending/produce/state/producers.ts';
import { type PackedGroup, unpackGroup } from '../streams/groups/state/group-snapshot.ts';
import { plainPackr } from './commands.ts';
import { PackedReader } from './packed-reader.ts';
import {
  type PackedMembership,
  type PackedTopic,
  PRODUCER_COLUMNS,
  RESULT_COLUMNS,
  type StateHead,
  type StateTables,
} from './snapshot.ts';
import type { AnyStateTable } from './state-table.ts';

/** The parts of a snapshot. The large ones are still packed. */
export interface SnapshotParts {
  readonly head: StateHead;
  readonly topics: Uint8Array;
  readonly producers: Uint8Array;
  readonly groups: Uint8Array;
  readonly segments: Uint8Array;
  readonly settings: readonly (readonly [string, number])[];
  /** The tombstones of topics. */
  readonly gone: readonly PackedRecord[];
  /** The packed form of each table that is saved under its own name. */
  readonly added: ReadonlyMap<AnyStateTable, Uint8Array>;
}

/** Number of values that a snapshot has at every feature level. */
const FIRST_VALUES = 7;

/**
 * Checks that a snapshot is complete and that this release knows all its parts. It changes no table.
 * @param newestLevel newest feature level that this replica can read
 * @throws AssertionError otherwise
 */
export function splitSnapshot(bytes: Uint8Array, tables: StateTables, newestLevel: number): SnapshotParts {
  const from = new PackedReader(bytes);
  const length = from.list();
  assertLevelKnown(from.value<number>(), newestLevel, 'the saved state');
  const [featureLevel, appliedIndex, logTimeMs, digest] = from.value<[number, number, number, number]>();
  const topics = from.packed();
  const producers = from.value<Uint8Array>();
  const groups = from.packed();
  const segments = from.packed();
  const settings = from.value<[string, number][]>();
  const gone = length > FIRST_VALUES ? from.value<PackedRecord[]>() : [];
  const packed = length > FIRST_VALUES + 1 ? from.value<PackedMembership>() : null;
  const membership = packed === null ? null : { index: packed[0], body: Uint8Array.from(packed[1]) };
  const added = new Map<AnyStateTable, Uint8Array>();
  for (let left = length > FIRST_VALUES + 2 ? from.list() : 0; left > 0; left--) {
    from.tuple(2);
    const name = from.value<string>();
    const table = tables.added.find((each) => each.name === name);
    // A table that this release cannot read would be missing from the next snapshot that this replica saves.
    assert(table !== undefined, `the saved state has tables that are not known to this release: ${name}`);
    added.set(table, from.packed());
  }
  assert(from.isAtEnd, 'the saved state has values that are not known to this release');
  const head = { featureLevel, appliedIndex, logTimeMs, digest, membership };
  return { head, topics, producers, groups, segments, settings, gone, added };
}

/**
 * Fills empty tables; a table comes after those that it refers to.
 * @throws if the parts contradict themselves. The tables are then partly filled.
 */
export function restoreTables(parts: SnapshotParts, tables: StateTables): void {
  restoreTopics(new PackedReader(parts.topics), tables.topics);
  restoreProducers(parts.producers, tables);
  new PackedReader(parts.groups).rows<PackedGroup>((groups) => {
    for (const group of groups) tables.groups.restore(unpackGroup(group));
  });
  tables.segments.restore(new PackedReader(parts.segments));
  for (const [name, value] of parts.settings) tables.settings.set(name, value);
  for (const record of parts.gone) tables.topics.addTombstone(unpackRecord(record));
  for (const [table, bytes] of parts.added) {
    if ('capture' in table && table.restore !== undefined) table.restore(new PackedReader(bytes));
    else table.unpack(plainPackr.unpack(bytes));
  }
}

/**
 * Opens the ConsumeQueues of the restored topics, and removes those of the other topics that the state had.
 * @returns whether the queues cover the offsets of the restored topics
 */
export function restoreQueues(restored: Topics, oldNames: readonly string[], store: QueueStore): boolean {
  let covered = true;
  for (const topic of restored.all()) {
    for (const queue of topic.queues)
      covered = queue.openIndex().restore(queue.logMinOffset, queue.nextOffset) && covered;
  }
  const names = new Set(restored.all().map(({ name }) => name));
  for (const name of oldNames) if (!names.has(name)) store.removeTopic(name);
  return covered;
}

function restoreTopics(from: PackedReader, topics: Topics): void {
  const length = from.list();
  topics.nextTopicId = from.value<number>();
  for (let left = length - 1; left > 0; left--) {
    const [
      id,
      name,
      version,
      perm,
      messageType,
      replication,
      offsets,
      incarnation = id,
      places,
      internal = false,
      priorities,
    ] = from.value<PackedTopic>();
    const queues = offsets.length / 3;
    const placement = places === undefined ? topics.ownPlacement(queues) : placesFrom(places);
    const record = { name, incarnation, version, placement, perm, messageType, replication, deleted: false };
    const topic = topics.add(id, { ...record, ...prioritiesField(priorities) }, internal);
    topics.grow(topic, queues);
    for (let queueId = 0; queueId < queues; queueId++) {
      const queue = topic.queues[queueId] as QueueState;
      queue.nextOffset = offsets[3 * queueId] as number;
      queue.logMinOffset = offsets[3 * queueId + 1] as number;
      queue.notedOffset = offsets[3 * queueId + 2] as number;
    }
  }
}

function restoreProducers(bytes: Uint8Array, tables: StateTables): void {
  // Not a Float64Array: that must begin at a multiple of 8 bytes, and the packed bytes may begin anywhere.
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const number = (at: number): number => view.getFloat64(8 * at, true);
  const count = bytes.length / 8;
  for (let at = 0; at < count;) {
    const results = at + PRODUCER_COLUMNS <= count ? number(at + 6) : 0;
    const end = at + PRODUCER_COLUMNS + results * RESULT_COLUMNS;
    assert(end <= count, 'the saved state ends within a producer');
    const queue = tables.topics.queue(number(at), number(at + 1));
    assert(queue !== undefined, 'a producer of a queue that does not exist');
    const state = new ProducerState(queue, number(at + 2), number(at + 3));
    const next = number(at + 4);
    const lastTimeMs = number(at + 5);
    for (at += PRODUCER_COLUMNS; at < end; at += RESULT_COLUMNS)
      state.keep(number(at), number(at + 1), number(at + 2), number(at + 3));
    assert(state.nextSequence === next && state.lastTimeMs === lastTimeMs, 'a producer state that contradicts itself');
    tables.producers.restore(state);
  }
}
