import { atOnce, type Budget, NO_LIMIT, type Task } from '../../../base/task.ts';
import { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import { type ErrorCode, errorCodeOf } from '../../../protocol/errors.ts';
import { isRetryTopic } from '../../../protocol/names.ts';
import type { GroupBegin } from '../../../protocol/operations/groups.ts';
import { MAX_OFFSETS_PER_COMMIT } from '../../../protocol/operations/offsets.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import { queueIdOf, queueKey, topicIdOf } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { proposeBeginnings } from '../../jobs/propose-beginnings.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { refusalError } from '../../requests/refusals/causes.ts';
import type { Session } from '../../requests/session.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import type { GatheredCommit, QueueOffset } from '../groups/state/commands.ts';
import type { OwnedQueue } from '../groups/state/group-rebalance.ts';
import type { GroupState } from '../groups/state/groups.ts';
import { warnOfDeletedHistory } from './deleted-history.ts';

/**
 * A queue is young while its first message is within this distance of the end of the log. RocketMQ uses 40 % of the
 * machine's memory; a fixed number gives the same answer on every replica.
 */
export const YOUNG_QUEUE_BYTES = 4 * 2 ** 30;
/**
 * The offset that is committed in a queue where an operator has *preset* one before the group began. The preset offset
 * stays, because a commit never moves an offset back.
 */
const KEEP_PRESET = 0;
/** Maximum number of attempts: owners may change while the start offsets are committed. */
const MAX_TRIES = 10;
/**
 * Start offsets in one entry. Finding and encoding them is one turn of the event loop, and applying them is another.
 */
const OFFSETS_PER_ENTRY = 4_000;

/** Offset at which a group begins in a queue where it has committed none. */
export function beginOffset(
  queue: QueueState,
  { from, timeMs }: GroupBegin,
  state: BrokerStateMachine,
): number | Promise<number> {
  // A retry queue contains messages that this group failed to consume, so it must get all of them.
  if (from === 'first' || isRetryTopic(queue.topic.name)) return queue.minOffset;
  if (from === 'time') return queue.offsetAtTime(timeMs);
  if (from === 'last') return queue.nextOffset;
  // These messages were kept for the topic's first reader, however old they are.
  if (queue.minOffset === 0 && state.readers.isUnread(queue.topic)) return 0;

  const otherwise = timeMs > 0 ? queue.offsetAtTime(timeMs) : queue.nextOffset;
  const begin = (isYoung: boolean): number | Promise<number> => (isYoung ? 0 : otherwise);
  const young = isYoung(queue, state);
  return young instanceof Promise ? young.then(begin) : begin(young);
}

/** RocketMQ's rule: the first message of the queue was never removed, and is still near the end of the log. */
function isYoung(queue: QueueState, state: BrokerStateMachine): boolean | Promise<boolean> {
  if (queue.logMinOffset > 0) return false;
  if (queue.nextOffset === 0) return true;
  const units = new UnitBatch(1);
  const isNear = (found: number): boolean =>
    found > 0 && state.logBytesFrom(units.position[0] as number) <= YOUNG_QUEUE_BYTES;
  const found = queue.readUnits(0, 1, units);
  return typeof found === 'number' ? isNear(found) : found.then(isNear);
}

/**
 * Orders start offsets that need several entries. Another leader may have to finish the commits. It takes a queue for
 * newly added, and begins at its first message, if its number is above the highest one with an offset. So the highest
 * queue of a topic that is new to the group goes first, and added queues stay in ascending order.
 *
 * For example, a group begins at the end of 6,000 queues, and the leader dies after the first entry. If that entry had
 * queues 0 to 3,999, the next leader would deliver all old messages of the other 2,000.
 * @param queues ascending within each topic
 * @param known the highest queue that the group has begun, by topic
 */
function inCommitOrder(queues: readonly OwnedQueue[], known: ReadonlyMap<number, number>): readonly OwnedQueue[] {
  if (queues.length <= OFFSETS_PER_ENTRY) return queues;
  const highest = new Map<number, OwnedQueue>();
  for (const queue of queues) if (!known.has(queue.topicId)) highest.set(queue.topicId, queue);
  return [...highest.values()].concat(queues.filter((queue) => highest.get(queue.topicId) !== queue));
}

/**
 * Decides where a new consumer group begins, such as at the first or after the last message. `../groups/service.ts`
 * calls it before it answers a join.
 *
 * It commits a start offset for each queue that a member owns; the queue is then *placed*. So each start is decided
 * only once, even if the queue moves to another member or the leader changes. A queue that still has no offset was
 * created later, and is read from its first message. A queue whose offset an operator has set before gets a commit,
 * too: it records that the group has begun.
 */
export class GroupStarts {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  /**
   * For each group, the latest call of place() until it ends. A group's joins are handled one after the other: in
   * parallel, they could find different ends of a queue.
   */
  readonly #placing = new Map<string, Promise<boolean>>();
  /**
   * Epoch at which the group had begun in every owned queue. After a failover, each member's join would otherwise check
   * all queues.
   */
  readonly #placedAt = new WeakMap<GroupState, number>();

  constructor(context: BrokerContext, commands: PendingCommands) {
    this.#context = context;
    this.#commands = commands;
  }

  /** Whether the group has begun in every owned queue, and no start offsets are being committed. */
  areKnown(groupName: string): boolean {
    return !this.#placing.has(groupName) && atOnce(this.#unplaced(groupName, NO_LIMIT, 1)).length === 0;
  }

  /** Does the long work of areKnown(). */
  *prepare(group: GroupState): Task {
    yield* this.#search(group.name, 1);
  }

  /**
   * @param session the joining member's, which gets a warning if the group's first messages are deleted
   * @returns whether every owned queue has an offset; false at the maximum number of offsets, or if owners keep
   * changing
   * @throws LedgerError if nothing can be committed
   */
  place(groupName: string, begin: GroupBegin, session: Session): Promise<boolean> {
    const before = this.#placing.get(groupName)?.catch(() => false) ?? Promise.resolve(false);
    const placing = before.then(() => this.#place(groupName, begin, session));
    this.#placing.set(groupName, placing);
    return placing.finally(() => {
      if (this.#placing.get(groupName) === placing) this.#placing.delete(groupName);
    });
  }

  async #place(groupName: string, begin: GroupBegin, session: Session): Promise<boolean> {
    const { scheduler } = this.#context;
    const known = this.#lastKnown(groupName);
    const fromFirst = new Set<QueueState>();
    for (let tries = 0; tries < MAX_TRIES; tries++) {
      const isLong = this.#isLongSearch(groupName);
      const unplaced = isLong
        ? await scheduler.run(this.#search(groupName), { priority: 'request' })
        : atOnce(this.#unplaced(groupName, NO_LIMIT));
      // What follows, a commit or the answer to the join, is long, too, and gets a turn of its own.
      if (isLong) await scheduler.ownTurn('request');
      // Owners may have changed in that turn. If not, the group is known to be placed, and this costs nothing.
      if (unplaced.length === 0 && atOnce(this.#unplaced(groupName, NO_LIMIT, 1)).length === 0) {
        warnOfDeletedHistory(this.#context, session, groupName, fromFirst);
        return true;
      }

      const ordered = inCommitOrder(unplaced, known);
      for (let from = 0; from < ordered.length; from += OFFSETS_PER_ENTRY) {
        const queues = ordered.slice(from, from + OFFSETS_PER_ENTRY);
        const offsets = await this.#offsets(groupName, queues, begin, known, fromFirst);
        if ((await this.#commit(groupName, offsets)).includes('TOO_MANY')) return false;
      }
    }
    return false;
  }

  /**
   * Start offsets of the queues, by owner.
   * @param fromFirst collects the queues in which the group begins by its choice of `first`
   */
  async #offsets(
    groupName: string,
    queues: readonly OwnedQueue[],
    begin: GroupBegin,
    known: ReadonlyMap<number, number>,
    fromFirst: Set<QueueState>,
  ): Promise<Map<string, QueueOffset[]>> {
    const { state } = this.#context;
    const byOwner = new Map<string, QueueOffset[]>();
    for (const { topicId, queueId, owner, ownerEpoch } of queues) {
      const queue = state.topics.queue(topicId, queueId);
      if (queue === undefined) continue;
      // New queues get the highest numbers. The group consumed the topic before they were added, so it gets all their
      // messages.
      const isAdded = queueId > (known.get(topicId) ?? Number.POSITIVE_INFINITY);
      const isPreset = state.groups.named(groupName)?.preset.has(queueKey(topicId, queueId)) === true;
      const placed = fixedStart(queue, isPreset, isAdded);
      const offset = placed ?? (await beginOffset(queue, begin, state));
      if (placed === null && begin.from === 'young') this.#context.observations.skipped.note(groupName, queue, offset);
      if (placed === null && begin.from === 'first') fromFirst.add(queue);
      const offsets = byOwner.getOrInsert(owner, []);
      offsets.push([topicId, queueId, offset, ownerEpoch]);
    }
    return byOwner;
  }

  /** @returns the errors of rejected offsets, such as those of queues that have another owner or were deleted */
  #commit(groupName: string, byOwner: ReadonlyMap<string, readonly QueueOffset[]>): Promise<readonly ErrorCode[]> {
    if (byOwner.size === 0) return Promise.resolve([]);
    const commits = [...byOwner].map(([owner, offsets]): GatheredCommit => [groupName, owner, offsets]);
    return new Promise((resolve, reject) => {
      this.#commands.propose({ type: 'offsetCommit', commits }, (error, results) => {
        if (error === null) resolve(results.filter((result) => result !== 0).map(errorCodeOf));
        else reject(refusalError(this.#context, error, { group: groupName }));
      });
      proposeBeginnings(this.#context, this.#commands, groupName, [...byOwner.values()].flat());
    });
  }

  /**
   * Highest queue number that the group has begun to consume, by topic. Empty if members name their queues themselves:
   * a queue may then have no offset because no member has taken it yet.
   */
  #lastKnown(groupName: string): Map<number, number> {
    const known = new Map<number, number>();
    const group = this.#context.state.groups.named(groupName);
    if (group === undefined || group.plan.strategy === 'byConfig' || group.plan.strategy === 'byMachineRoom')
      return known;
    for (const key of group.offsets.keys())
      if (!group.preset.has(key)) known.set(topicIdOf(key), Math.max(queueIdOf(key), known.get(topicIdOf(key)) ?? 0));
    return known;
  }

  #isLongSearch(groupName: string): boolean {
    const group = this.#context.state.groups.named(groupName);
    return (
      group !== undefined && group.owned.size > MAX_OFFSETS_PER_COMMIT && this.#placedAt.get(group) !== group.epoch
    );
  }

  /**
   * Finds the owned queues that are not placed, in steps. If owners change between the steps, it searches again in one
   * step. So a group that changes all the time still gets a result.
   */
  *#search(groupName: string, max?: number): Task<OwnedQueue[]> {
    const { groups } = this.#context.state;
    const group = groups.named(groupName);
    const epoch = group?.epoch;
    const search = this.#unplaced(groupName, this.#context.scheduler, max);
    for (;;) {
      const step = search.next();
      if (step.done === true) return step.value;
      yield;
      if (groups.named(groupName) !== group || group?.epoch !== epoch)
        return atOnce(this.#unplaced(groupName, NO_LIMIT, max));
    }
  }

  /** The group's epoch must stay the same between the steps. @param max the search ends when it has found this many */
  *#unplaced(groupName: string, budget: Budget, max = Number.POSITIVE_INFINITY): Task<OwnedQueue[]> {
    const { groups } = this.#context.state;
    const group = groups.named(groupName);
    if (group === undefined || this.#placedAt.get(group) === group.epoch) return [];
    const unplaced: OwnedQueue[] = [];
    for (const queue of group.owned.values()) {
      if (queue.owner !== '' && !groups.hasBegun(groupName, queueKey(queue.topicId, queue.queueId)))
        unplaced.push(queue);
      if (unplaced.length >= max) break;
      if (budget.shouldYield(1)) yield;
    }
    if (unplaced.length === 0) this.#placedAt.set(group, group.epoch);
    return unplaced;
  }
}

/** The start offset of a queue in which the group's choice of a beginning does not apply; null if it applies. */
function fixedStart(queue: QueueState, isPreset: boolean, isAdded: boolean): number | null {
  if (isPreset) return KEEP_PRESET;
  return isAdded ? queue.minOffset : null;
}
