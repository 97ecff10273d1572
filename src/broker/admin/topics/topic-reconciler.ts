import type { Budget, Task } from '../../../base/task.ts';
import type { ClusterGossip } from '../../../routing/gossip-port.ts';
import type { AppliedTopic, TopicRecord } from '../../../routing/records.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { overlookedQueues } from './overlooked-queues.ts';
import { putFault, putOfRecord, sameRecord, topicShareOf } from './state/topic-records.ts';

/** The part of gossip that tells the reconciler what other groups have applied. */
export type ClusterTopics = Pick<ClusterGossip, 'onTopic' | 'appliedTopics' | 'allAppliedTopics' | 'forgetsDeleted'>;

/** Interval at which all topics are checked again. This repairs proposals that were rejected or lost. */
const PASS_MS = 5_000;
/** Maximum number of proposals in flight; the rest waits for the next pass. */
const MAX_PROPOSED = 256;
/** Number of conflicts remembered as reported. Above it they are all forgotten, and reported again. */
const MAX_REPORTED = 1_024;

/** What this group must do with a record that another group has applied: propose it, report a conflict, or nothing. */
export type Heard = 'put' | 'conflict' | null;

/**
 * Compares a record that gossip has brought (`heard`) with this group's own.
 * @param own the topic as this group has it; null when it never had it, or when its tombstone is forgotten
 * @param announced the record that this group last announced for the topic, if any: it outlives the tombstone
 */
export function heardOf(
  own: TopicRecord | null,
  announced: TopicRecord | undefined,
  heard: TopicRecord,
  brokerName: string,
): Heard {
  const isPlacedHere = topicShareOf(heard.placement, brokerName) !== undefined;
  if (own === null) {
    if (!isPlacedHere) return null;
    // A deleted record wins over every version, in gossip too: the current leader may have received the other groups'
    // deletion after that of its own group.
    return announced?.incarnation === heard.incarnation && announced.deleted ? null : 'put';
  }

  if (own.incarnation !== heard.incarnation) return own.deleted || heard.deleted ? null : 'conflict';
  if (own.deleted) return null;
  if (heard.deleted) return 'put';

  if (heard.version > own.version) {
    const wasPlacedHere = topicShareOf(own.placement, brokerName) !== undefined;
    return isPlacedHere || wasPlacedHere ? 'put' : null;
  }
  return heard.version === own.version && !sameRecord(heard, own) ? 'conflict' : null;
}

/**
 * Whether the other group has applied the record that ended a topic here. A group that has another incarnation of the
 * name must have forgotten this one first.
 */
function hasFollowed(gone: TopicRecord, applied: TopicRecord | undefined): boolean {
  if (applied === undefined) return false;
  if (applied.incarnation !== gone.incarnation || applied.deleted) return true;
  return !gone.deleted && applied.version >= gone.version;
}

/**
 * Updates a group that was disconnected from the others. Its leader proposes newer records of topics that name the
 * group, and drops a tombstone once every group of the topic's placement has announced that it applied it. It reports
 * two incarnations of one name, but never chooses between them: an operator merges or deletes them.
 */
export class TopicReconciler implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #cluster: ClusterTopics;
  readonly #brokerName: string;
  /** Ends the subscription to gossip. */
  readonly #forget: () => void;
  /** The topics that have a proposal in flight. */
  readonly #proposed = new Set<string>();
  /** The conflicts that have been logged. Each pass finds them again. */
  readonly #reported = new Set<string>();
  #isChecking = false;
  dueMs = 0;
  slot = -1;

  constructor(context: BrokerContext, commands: PendingCommands, cluster: ClusterTopics, brokerName: string) {
    this.#context = context;
    this.#commands = commands;
    this.#cluster = cluster;
    this.#brokerName = brokerName;
    this.#forget = cluster.onTopic((applied) => this.#heard(applied));
  }

  becameReady(): void {
    this.due();
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
    this.#proposed.clear();
    this.#isChecking = false;
  }

  close(): void {
    this.#forget();
  }

  due(): void {
    const { deadlines, leadership, scheduler } = this.#context;
    if (!leadership.ready) return;

    deadlines.set(this, PASS_MS);
    if (this.#isChecking) return;

    this.#isChecking = true;
    scheduler.spawn(this.#checkAll(scheduler), { priority: 'background', signal: leadership.signal });
  }

  *#checkAll(budget: Budget): Task {
    for (const applied of this.#cluster.allAppliedTopics()) {
      this.#heard(applied);
      if (budget.shouldYield(1)) yield;
    }

    const { topics } = this.#context.state;
    for (const gone of topics.allGone()) {
      // The tombstone may have been dropped or replaced between the steps.
      if (topics.gone(gone.name) === gone) this.#endTombstone(gone);
      if (budget.shouldYield(1)) yield;
    }

    this.#isChecking = false;
  }

  #heard({ brokerName, record }: AppliedTopic): void {
    if (!this.#context.leadership.ready || brokerName === this.#brokerName) return;
    const { givenUp, topics, pastTopics } = this.#context.state;
    if (pastTopics.has(record) || givenUp.has(brokerName) || givenUp.has(this.#brokerName)) return;

    const own = topics.record(record.name);
    const announced = own === null ? this.#applied(record.name, this.#brokerName) : undefined;
    // Gossip may have forgotten that this group applied the deletion. A second tombstone would wait forever for
    // confirmations that the other groups no longer send.
    const isUnknown = own === null && announced === undefined;
    if (isUnknown && record.deleted && this.#cluster.forgetsDeleted()) return;

    const verdict = heardOf(own, announced, record, this.#brokerName);
    const reason = verdict === 'put' ? overlookedQueues(this.#context.state, record) : null;
    if (verdict === 'conflict' || reason !== null) this.#report(brokerName, record, reason);
    else if (verdict === 'put') this.#put(brokerName, record);

    const gone = topics.gone(record.name);
    if (gone !== null) this.#endTombstone(gone);
  }

  /** The record that a broker group has last announced for a topic. */
  #applied(topic: string, brokerName: string): TopicRecord | undefined {
    return this.#cluster.appliedTopics(topic).find((applied) => applied.brokerName === brokerName)?.record;
  }

  #put(from: string, record: TopicRecord): void {
    if (putFault(record) !== null) return;

    const { topics, archive } = this.#context.state;
    this.#once(record.name, (done) => {
      const endsRestored = record.deleted && topics.named(record.name) !== undefined && archive.isSuspended;
      this.#commands.propose(putOfRecord(record), (error) => {
        done();

        const { name: topic, incarnation, version } = record;
        this.#context.metrics.event('topic reconciled', { topic, incarnation, version, from, error: error ?? '' });
        if (endsRestored && error === null) {
          this.#context.metrics.event('restored topic deleted', {
            topic,
            reason: `broker group ${from} has deleted it after the restored time`,
            remedy: `to bring it back, run 'ledgermq archive replay ${topic} --from URL --create --groups --waiting'`,
          });
        }
      });
    });
  }

  /** Proposes to remove a tombstone, if all other broker groups of the topic have applied it or were given up. */
  #endTombstone(gone: TopicRecord): void {
    const { name, incarnation, version, placement } = gone;
    const { givenUp } = this.#context.state;
    const others = placement.filter(({ brokerName }) => brokerName !== this.#brokerName && !givenUp.has(brokerName));
    if (!others.every(({ brokerName }) => hasFollowed(gone, this.#applied(name, brokerName)))) return;

    this.#once(name, (done) => this.#commands.propose({ type: 'topicForget', name, incarnation, version }, done));
  }

  #once(topic: string, propose: (done: () => void) => void): void {
    if (this.#proposed.has(topic) || this.#proposed.size >= MAX_PROPOSED) return;
    this.#proposed.add(topic);
    propose(() => this.#proposed.delete(topic));
  }

  #report(from: string, { name, incarnation, version }: TopicRecord, reason: string | null): void {
    const key = `${name} ${from} ${incarnation} ${version}`;
    if (this.#reported.has(key)) return;

    if (this.#reported.size >= MAX_REPORTED) this.#reported.clear();
    this.#reported.add(key);

    this.#context.metrics.event('topic conflict', {
      topic: name,
      incarnation,
      version,
      from,
      ...(reason !== null && { reason }),
    });
  }
}
