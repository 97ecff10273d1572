/**
 * The form of a consumer group in a snapshot. A capture first takes a cheap copy of each group with copyGroup().
 * packGroup() then sorts and encodes the copies in steps, while apply goes on.
 */
import { placeIn, sortedInSteps, sortedNumbers } from '../../../../base/sorted.ts';
import type { Task } from '../../../../base/task.ts';
import type { GroupStrategy } from '../../../../protocol/allocate-strategies.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { PackedWriter } from '../../../state/packed-writer.ts';
import type { AssignmentPlan, ConfiguredQueue } from './assignment/types.ts';
import { GroupState, type MemberState, NO_FILTER_HASH } from './groups.ts';

/** A copy of a consumer group that later entries do not change. */
export interface GroupCopy {
  readonly name: string;
  readonly epoch: number;
  readonly plan: AssignmentPlan;
  readonly usedMs: number;
  readonly members: readonly MemberState[];
  readonly ownedKeys: readonly number[];
  /** OWNED_COLUMNS values for each key. */
  readonly owned: readonly (number | string)[];
  readonly offsetKeys: readonly number[];
  /** In the order of their keys. */
  readonly offsets: readonly number[];
  readonly preset: readonly number[];
}

/** Topic id, queue id, owner, its epoch, target. */
const OWNED_COLUMNS = 5;
/** Sorting this many keys takes about a millisecond. */
const MAX_SORTED_AT_ONCE = 8_192;
const NONE: readonly never[] = [];

export function copyGroup({ name, epoch, plan, usedMs, members, owned, offsets, preset }: GroupState): GroupCopy {
  return {
    name,
    epoch,
    plan,
    usedMs,
    members: members.size === 0 ? NONE : [...members.values()],
    ownedKeys: owned.size === 0 ? NONE : [...owned.keys()],
    owned: owned.size === 0 ? NONE : ownedColumns(owned),
    // V8 spreads the keys or values of a Map several times faster than a loop visits them.
    offsetKeys: [...offsets.keys()],
    offsets: [...offsets.values()],
    preset: preset.size === 0 ? NONE : [...preset],
  };
}

function ownedColumns(owned: GroupState['owned']): (number | string)[] {
  const columns = new Array<number | string>(owned.size * OWNED_COLUMNS);
  let at = 0;
  for (const queue of owned.values()) {
    columns[at++] = queue.topicId;
    columns[at++] = queue.queueId;
    columns[at++] = queue.owner;
    columns[at++] = queue.ownerEpoch;
    columns[at++] = queue.target;
  }
  return columns;
}

/**
 * Below level 3, members have no zone, queues, retries or filter hash, and groups have no zones or machine rooms: these
 * are omitted.
 */
export function* packGroup(out: PackedWriter, group: GroupCopy, level: number): Task {
  const more = level >= LevelOf.assignmentStrategies;
  const hasUse = level >= LevelOf.groupRemoval;
  const { plan, members, owned } = group;
  out.list(6 + (more ? 2 : 0) + (hasUse ? 2 : 0));
  for (const value of [group.name, group.epoch, plan.strategy]) out.value(value);
  out.list(members.length);
  for (const member of members.toSorted((a, b) => (a.name < b.name ? -1 : 1))) {
    const { name, address, topics, sessionTimeoutMs, joinIndex, zone, queues, retries, filterHash } = member;
    const first = [name, address, topics, sessionTimeoutMs, joinIndex];
    out.value(more ? [...first, zone, queues, retries, filterHash] : first, 16 + topics.length + 4 * queues.length);
    if (out.shouldYield()) yield;
  }
  yield* packByKey(out, group.ownedKeys, 8, (key, at) => [
    key,
    ...owned.slice(at * OWNED_COLUMNS, (at + 1) * OWNED_COLUMNS),
  ]);
  yield* packByKey(out, group.offsetKeys, 3, (key, at) => [key, group.offsets[at]]);
  if (more) for (const list of [plan.brokerZones, plan.machineRooms]) out.value(list, 1 + list.length);
  if (hasUse) {
    out.value(group.usedMs);
    yield* packByKey(out, group.preset, 1, (key) => key);
  }
  if (out.shouldYield()) yield;
}

/**
 * Writes a list with one row for each key, by ascending key.
 * @param keys without duplicates @param rowOf gets a key and its index in `keys`
 */
function* packByKey(
  out: PackedWriter,
  keys: readonly number[],
  rowWork: number,
  rowOf: (key: number, at: number) => unknown,
): Task {
  out.list(keys.length);
  // Sorting bare numbers and then looking each one up can pause, which a sort with a comparison cannot.
  const sorted = keys.length > MAX_SORTED_AT_ONCE ? yield* sortedInSteps(keys, out) : sortedNumbers(keys);
  const order = sorted === keys ? null : new Array<number>(keys.length);
  for (let at = 0; order !== null && at < keys.length; at++) {
    order[placeIn(sorted, keys[at] as number) - 1] = at;
    if (out.shouldYield()) yield;
  }
  for (let i = 0; i < keys.length; i++) {
    const at = order?.[i] ?? i;
    out.value(rowOf(keys[at] as number, at), rowWork);
    if (out.shouldYield()) yield;
  }
}

type PackedMember = [
  string,
  string,
  string[],
  number,
  number,
  zone?: string,
  queues?: ConfiguredQueue[],
  retries?: boolean,
  filterHash?: number,
];
type PackedOwned = [key: number, topicId: number, queueId: number, owner: string, ownerEpoch: number, target: string];
/** Earlier levels lack the last values. */
export type PackedGroup = [
  name: string,
  epoch: number,
  strategy: GroupStrategy,
  members: PackedMember[],
  owned: PackedOwned[],
  offsets: [key: number, offset: number][],
  brokerZones?: AssignmentPlan['brokerZones'],
  machineRooms?: AssignmentPlan['machineRooms'],
  usedMs?: number,
  preset?: number[],
];

export function unpackGroup(packed: PackedGroup): GroupState {
  const [name, epoch, strategy, members, owned, offsets, brokerZones = [], machineRooms = [], usedMs = 0, preset = []] =
    packed;
  const group = new GroupState(name);
  for (const member of members) group.members.set(member[0], unpackMember(member));
  for (const [key, topicId, queueId, owner, ownerEpoch, target] of owned) {
    group.owned.set(key, { topicId, queueId, owner, ownerEpoch, target });
  }
  for (const [key, offset] of offsets) group.offsets.set(key, offset);
  for (const key of preset) group.preset.add(key);
  group.epoch = epoch;
  group.resetEpoch = epoch;
  group.plan = { strategy, brokerZones, machineRooms };
  group.usedMs = usedMs;
  return group;
}

function unpackMember(packed: PackedMember): MemberState {
  const [
    name,
    address,
    topics,
    sessionTimeoutMs,
    joinIndex,
    zone = '',
    queues = [],
    retries = false,
    filterHash = NO_FILTER_HASH,
  ] = packed;
  return { name, address, topics, sessionTimeoutMs, joinIndex, zone, queues, retries, filterHash };
}
