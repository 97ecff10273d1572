import { atOnce, NO_LIMIT } from '../../src/base/task.ts';

/** Builds large states quickly, mostly without entries. Tests use these functions, too. */

import { NEWEST_FEATURE_LEVEL } from '../../src/broker/admin/settings/state/feature-level.ts';
import { type QueueState, queueKey } from '../../src/broker/admin/topics/state/topics.ts';
import { StateLimits } from '../../src/broker/limits.ts';
import type { QueueStore } from '../../src/broker/ports.ts';
import { emptyRow, JobKeyRows } from '../../src/broker/sending/dedup/state/job-key-rows.ts';
import { type Command, encodeCommand } from '../../src/broker/state/commands.ts';
import { BrokerStateMachine } from '../../src/broker/state/state-machine.ts';
import { STICKY } from '../../src/broker/streams/groups/state/assignment/types.ts';
import { GroupState } from '../../src/broker/streams/groups/state/groups.ts';
import { type AppliedEntry, EntryType } from '../../src/replica/types.ts';
import { create } from '../../test/tools/support/commands.ts';
import { MemoryIds, MemoryQueues } from '../../test/tools/support/fake-stores.ts';
import { pacing } from '../../test/tools/support/pacing.ts';
import { addLargeUsers } from '../../test/tools/support/users.ts';
import type { Size } from './sizes.ts';
import type { Stopwatch } from './stopwatch.ts';

export const NOW_MS = 1_800_000_000_000;
export const SEGMENT_BYTES = 2 ** 30;
/** Copies of batches lie from here on, behind all trims. */
const COPIES = 2 ** 40;

export const times = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));

/** Applies the command as a replica does: first the steps of its preparation. */
export function apply(state: BrokerStateMachine, command: Command, watch?: Stopwatch): void {
  const entry = entryOf(state, command);
  prepare(state, entry, watch);
  state.apply(entry);
}

export function entryOf(state: BrokerStateMachine, command: Command): AppliedEntry {
  const index = state.appliedIndex + 1;
  return {
    index,
    term: 1,
    type: EntryType.command,
    position: 4096 * index,
    logTimeMs: NOW_MS,
    topicId: 0,
    queueId: 0,
    body: encodeCommand(command),
  };
}

export function prepare(state: BrokerStateMachine, entry: AppliedEntry, watch?: Stopwatch): void {
  for (let steps = state.prepare(entry); steps !== null; steps = state.prepare(entry)) {
    do watch?.end();
    while (steps.next().done !== true);
  }
  if (watch !== undefined) watch.waitedFor = watch.stepsMs.length + 1;
}

/** A state with the topics t0, t1 …, whose ids begin at 1. */
export function stateWith(topics: number, queues: number, store: QueueStore = new MemoryQueues()): BrokerStateMachine {
  const state = new BrokerStateMachine({
    brokerName: 'a',
    queues: store,
    ids: new MemoryIds(),
    budget: pacing.stateBudget(),
  });
  apply(state, { type: 'featureLevelRaise', level: NEWEST_FEATURE_LEVEL });
  for (let i = 0; i < topics; i++) apply(state, create(`t${i}`, queues));
  return state;
}

export const queuesOf = (state: BrokerStateMachine): QueueState[] => state.topics.all().flatMap(({ queues }) => queues);

const bytesOf = (rows: number[][]): Uint8Array => new Uint8Array(Float64Array.from(rows.flat()).buffer);
/** The numbers below `count`, in no particular order. */
export const scattered = (count: number): number[] => times(count, (i) => (i * 7_919) % count);

export function fillProducers(state: BrokerStateMachine, size: Size): void {
  const queues = queuesOf(state);
  for (const id of scattered(size.of(StateLimits.maxProducerStates))) {
    for (let batch = 0; batch < StateLimits.keptBatchResults; batch++) {
      state.producers.accept(queues[id % queues.length] as QueueState, 2 ** 40 + id, 0, batch, 1, batch, NOW_MS);
    }
  }
}

/** Shares the offsets among the groups `group-0`, `group-1` … They commit in no particular order, as consumers do. */
export function fillOffsets(state: BrokerStateMachine, size: Size, groups: number): void {
  const queues = queuesOf(state);
  for (const group of scattered(groups)) {
    for (let i = 0; i < size.of(StateLimits.maxOffsets) / groups; i++) {
      const { topic, queueId } = queues[((group + i) * 7_919) % queues.length] as QueueState;
      state.groups.setOffset(`group-${group}`, topic.id, queueId, 1_000_000 + i);
    }
  }
}

/** Each pair of group and queue has two invisible deliveries. */
export function fillPops(state: BrokerStateMachine, size: Size): void {
  const queues = queuesOf(state);
  const rows = scattered(size.of(StateLimits.maxPopQueues)).map((i) => {
    const { topic, queueId } = queues[i % queues.length] as QueueState;
    return [
      `popping-${Math.floor(i / queues.length)}`,
      topic.id,
      queueId,
      2,
      times(2, (at) => [2 * i + at, at, 1, NOW_MS, 1, [0]]),
    ];
  });
  state.pop.unpack(rows);
}

/** Ten groups have each sent back one message in every queue. */
export function fillSentBack(state: BrokerStateMachine): void {
  const rows = queuesOf(state).map(({ topic, queueId }) => [queueKey(topic.id, queueId), 1]);
  state.retries.unpack([times(10, (i) => [`group-${i}`, ...rows]), []]);
}

/**
 * Adds as many open as ended transactions. The open ones are in the first topic.
 * @param dueMs log time of their next check
 */
export function fillTransactions(
  { transactions }: BrokerStateMachine,
  dueMs = NOW_MS,
  count: number = StateLimits.maxHalfMessages,
): void {
  const halves = times(count, (i) => [4_096 * i, 4_096 * i, 100, 1, 0, 0, 0, dueMs, 0, dueMs]);
  const ended = times(count, (i) => [i, 1, dueMs, i, 0]);
  transactions.unpack([[bytesOf(halves), ['group'], 'a'.repeat(32 * count)], bytesOf(ended)]);
}

export function fillRelocated({ relocated }: BrokerStateMachine, size: Size): void {
  const batches = scattered(size.of(StateLimits.maxRelocatedBatches)).map((at, i) => [
    4_096 * (1 + at),
    COPIES + 4_096 * i,
    NOW_MS,
  ]);
  relocated.unpack([bytesOf(batches), [], [], bytesOf([])]);
}

/** The keys are in the first topic. Their rows have a digest, a message id and the end of the window. */
function fillDedupKeys({ dedupKeys }: BrokerStateMachine, size: Size): void {
  const rows = new Float64Array(5 * size.of(StateLimits.maxDedupKeys));
  const words = new Uint32Array(rows.buffer);
  for (let i = 0; 5 * i < rows.length; i++) {
    words[10 * i] = Math.imul(i, 0x9e37_79b1);
    rows[5 * i + 4] = NOW_MS + 300_000;
  }
  dedupKeys.unpack([[1, 0, new Uint8Array(rows.buffer)]]);
}

/** Every second job of one queue. */
function fillSkippedJobs({ pop }: BrokerStateMachine, size: Size): void {
  const place = { group: 'popping-0', topicId: 1, queueId: 0 };
  for (let i = 0; i < size.of(StateLimits.maxSkippedRuns); i++) pop.skipped.jobs.addRun(place, 2 * i, 2 * i + 1);
}

/** The keys of delayed jobs in the first topic, each in a batch of its own. */
function fillJobKeys({ jobKeys }: BrokerStateMachine, size: Size): void {
  const rows = new JobKeyRows();
  const job = {
    ...emptyRow(),
    topicId: 1,
    untilMs: Number.POSITIVE_INFINITY,
    expiresAtMs: Number.POSITIVE_INFINITY,
    messageIndex: 0,
  };
  const [digest, id] = [new Uint32Array(4), new Uint8Array(16)];
  for (let i = 0; i < size.of(StateLimits.maxJobKeys); i++) rows.add(digest.fill(i), id, { ...job, place: 4_096 * i });
  jobKeys.unpack([[[1, 0, ['jobs', rows.size]]], atOnce(rows.copy(NO_LIMIT))]);
}

/**
 * Each topic gets an extended retention, and each queue some retained batches of 100 bytes.
 * @param maxBytes quota of a topic
 */
export function fillRetained(state: BrokerStateMachine, size: Size, maxBytes: number): void {
  for (const { name } of state.topics.public())
    state.retentions.unpack([[name, StateLimits.maxExtendedRetentionMs, maxBytes]]);
  const queues = queuesOf(state);
  const each = Math.floor(size.of(StateLimits.maxRetainedUnits) / queues.length);
  const bytes = bytesOf(times(each, (i) => [i, 1, COPIES + i, COPIES + i, 100, 0, NOW_MS]));
  state.retained.unpack(queues.map(({ topic, queueId }) => [queueKey(topic.id, queueId), bytes]));
}

/** Every queue grows in each of the segments. */
export function fillSegments(state: BrokerStateMachine, count: number): void {
  const queues = queuesOf(state);
  for (const queue of queues) queue.openIndex();
  for (let segment = 1; segment <= count; segment++) {
    for (const queue of queues) queue.nextOffset = segment;
    state.segments.note(segment * SEGMENT_BYTES, NOW_MS);
  }
}

/**
 * Adds the group `large` with all members but one, who subscribe to all topics.
 * @returns the command for the join of a member
 */
export function fillMembers(state: BrokerStateMachine): (member: string) => Command {
  const topics = [...state.topics.names()].sort();
  const wishes = {
    address: '10.0.0.1:5000',
    topics,
    sessionTimeoutMs: 10_000,
    zone: '',
    queues: [],
    retries: true,
    filterHash: 0,
  };
  const group = Object.assign(new GroupState('large'), { epoch: 1 });
  const names = times(StateLimits.maxMembersPerGroup - 1, (i) => `member-${i}`);
  for (const name of names) group.members.set(name, { name, joinIndex: 1, ...wishes });
  state.groups.restore(group);
  return (member) => ({ type: 'groupJoinBy', group: 'large', member, ...wishes, ...STICKY, strategy: 'sticky' });
}

/** All topics and queues, and the tables that are largest in memory. */
export function largeState(size: Size): BrokerStateMachine {
  const state = stateWith(size.topics, size.queues / size.topics);
  fillProducers(state, size);
  fillOffsets(state, size, 10);
  fillPops(state, size);
  fillSkippedJobs(state, size);
  fillTransactions(state, NOW_MS, size.of(StateLimits.maxHalfMessages));
  fillRelocated(state, size);
  fillDedupKeys(state, size);
  fillJobKeys(state, size);
  addLargeUsers(state.users, size.of(StateLimits.maxUsers));
  return state;
}
