import { assert } from '../../../../base/assert.ts';
import { Roster, type RosterEntry } from '../../../../base/roster.ts';
import { type QueueState, queueKey, type TopicState } from '../../../admin/topics/state/topics.ts';
import type { Checkpoint } from '../state/checkpoints.ts';
import { NO_IDS, type Skipped } from '../state/pop-queue.ts';

/** Cursor of a queue that is reserved as a whole: no message lies behind it, so no take can begin. */
export const WHOLE_QUEUE = Number.POSITIVE_INFINITY;

/** What the open reservations of one group hold. */
interface Reserved {
  readonly open: Roster<Reservation>;
  /** Called when the last open reservation is released. */
  readonly emptied: () => void;
  /** By queueKey(): the last reservation of new messages. The next take begins at its cursor. */
  readonly queues: Map<number, Reservation>;
  /**
   * By queueKey(): the ids of reserved checkpoints, each with whether some of its messages stay visible. A pop's
   * checkpoints in several queues have the same id.
   */
  readonly checkpoints: Map<number, Map<number, boolean>>;
}

/** All that one attempt keeps from other pops until its entry is applied or has failed. */
export class Reservation {
  readonly group: string;
  readonly queue: QueueState;
  /**
   * For overdue pops (../waiting/overdue-pops.ts): the release cannot free a message before this offset. Infinity: the
   * reservation holds only messages that it is going to deliver.
   */
  firstOffset = Number.POSITIVE_INFINITY;
  /**
   * For overdue pops: the applied index from which the reservation may hold more of the group's limit than it uses.
   *  - 0: it has reserved the pop's `maxMessages`, and may deliver fewer.
   *  - The index of its entry: that delivers them all, but once it is applied, they count twice until the release.
   *  - Infinity: the group has no limit.
   */
  spareLimitFrom = Number.POSITIVE_INFINITY;
  readonly #reserved: Reserved;
  readonly #entry: RosterEntry<Reservation>;
  /** Both are null in most reservations, which hold only new messages. */
  #releases: (() => void)[] | null = null;
  #checkpoints: Set<number> | null = null;
  #cursor: number | undefined;
  #isReleased = false;

  constructor(group: string, queue: QueueState, reserved: Reserved) {
    this.group = group;
    this.queue = queue;
    this.#reserved = reserved;
    this.#entry = reserved.open.add(this);
  }

  /** undefined: it holds no new messages. */
  get cursor(): number | undefined {
    return this.#cursor;
  }

  /** Holds the new messages before `cursor`. Further takes can be proposed behind them at once. */
  reserveUpTo(cursor: number): void {
    assert(!this.#isReleased, 'a released reservation holds nothing');
    this.#cursor = cursor;
    this.#reserved.queues.set(keyOf(this.queue), this);
  }

  /** @param isSplit some of its messages may stay visible */
  reserveCheckpoint({ id }: Checkpoint, isSplit: boolean): void {
    assert(!this.#isReleased, 'a released reservation holds nothing');
    const { checkpoints } = this.#reserved;
    const key = keyOf(this.queue);
    const ofQueue = checkpoints.get(key) ?? new Map<number, boolean>();
    checkpoints.set(key, ofQueue.set(id, isSplit));
    this.#checkpoints ??= new Set();
    this.#checkpoints.add(id);
  }

  dropCheckpoint({ id }: Checkpoint): void {
    if (this.#checkpoints?.delete(id) === true) this.#reserved.checkpoints.get(keyOf(this.queue))?.delete(id);
  }

  /** For something that is held elsewhere, such as a share of a limit. */
  onRelease(release: () => void): void {
    assert(!this.#isReleased, 'a released reservation holds nothing');
    this.#releases ??= [];
    this.#releases.push(release);
  }

  /**
   * @param isDelivered if not, the takes that were proposed behind this one will be fenced, so their cursor is void,
   * too
   */
  release(isDelivered: boolean): void {
    assert(!this.#isReleased, 'a reservation is released once');
    this.#isReleased = true;
    const { open, queues, checkpoints, emptied } = this.#reserved;
    const key = keyOf(this.queue);
    if (this.#cursor !== undefined && (!isDelivered || queues.get(key) === this)) queues.delete(key);
    if (this.#checkpoints !== null) for (const id of this.#checkpoints) checkpoints.get(key)?.delete(id);

    open.remove(this.#entry);
    if (open.size === 0) emptied();
    if (this.#releases !== null) for (const release of this.#releases) release();
  }
}

/**
 * The messages for which an entry is being prepared or is pending. Searches leave them out. This is only the leader's
 * memory, and it only saves work: apply fences a second entry for the same messages.
 */
export class Reservations {
  /** A group's entry is removed with its last open reservation. */
  readonly #byGroup = new Map<string, Reserved>();

  /** @returns a reservation that holds nothing yet. The caller must release it */
  open(group: string, queue: QueueState): Reservation {
    return new Reservation(group, queue, this.#byGroup.get(group) ?? this.#addGroup(group));
  }

  #addGroup(group: string): Reserved {
    const emptied = (): void => {
      if (this.#byGroup.get(group) === reserved) this.#byGroup.delete(group);
    };
    const reserved: Reserved = { open: new Roster(), emptied, queues: new Map(), checkpoints: new Map() };
    this.#byGroup.set(group, reserved);
    return reserved;
  }

  hasAny(group: string): boolean {
    return this.#byGroup.has(group);
  }

  /**
   * Whether the end of an open reservation may free a message that lies before these ends of the topic's queues.
   * @param queueId −1: in any queue
   */
  concernOlder(group: string, topic: TopicState, queueId: number, queueEnds: readonly number[]): boolean {
    for (const { queue, firstOffset } of this.#byGroup.get(group)?.open.items() ?? []) {
      const isRequested = queue.topic === topic && (queueId < 0 || queueId === queue.queueId);
      if (isRequested && firstOffset < (queueEnds[queue.queueId] ?? 0)) return true;
    }
    return false;
  }

  /** Whether the end of an open reservation may show that the group's limit is not reached. */
  mayHaveSpareLimit(group: string, topic: TopicState, appliedIndex: number): boolean {
    for (const { queue, spareLimitFrom } of this.#byGroup.get(group)?.open.items() ?? []) {
      if (spareLimitFrom <= appliedIndex && queue.topic === topic) return true;
    }
    return false;
  }

  /** Where the next take begins; undefined: no new messages of the queue are reserved. */
  cursor(group: string, queue: QueueState): number | undefined {
    return this.#byGroup.get(group)?.queues.get(keyOf(queue))?.cursor;
  }

  checkpoints(group: string, queue: QueueState): Skipped {
    return this.#byGroup.get(group)?.checkpoints.get(keyOf(queue)) ?? NO_IDS;
  }

  /** Ids of the reserved checkpoints of which some messages stay visible. */
  splitting(group: string, queue: QueueState): number[] {
    return [...(this.#byGroup.get(group)?.checkpoints.get(keyOf(queue)) ?? [])].flatMap(([id, isSplit]) =>
      isSplit ? [id] : [],
    );
  }

  /** An operator has moved the group, so its pending takes will be fenced. */
  voidCursors(group: string): void {
    this.#byGroup.get(group)?.queues.clear();
  }

  /** Reservations that are still open have no effect from here on. */
  clear(): void {
    this.#byGroup.clear();
  }
}

const keyOf = ({ topic, queueId }: QueueState): number => queueKey(topic.id, queueId);
