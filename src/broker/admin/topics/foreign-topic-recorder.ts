import type { ClusterGossip } from '../../../routing/gossip-port.ts';
import type { TopicMemory } from '../../../routing/topic-memory.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { StateLimits } from '../../limits.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import type { CommandOf } from '../../state/commands.ts';
import type { PackedRecord } from './state/commands.ts';
import { packRecord } from './state/topic-records.ts';

/** The part of gossip that knows about broker groups which are away. */
export type ClusterMemory = Pick<ClusterGossip, 'onTopic' | 'memory' | 'isSettled' | 'isGivenUp'>;

/** Changes within this time share an entry. */
const GATHER_MS = 20;
/** Interval at which a refused command is repeated, and unconfirmed topics are checked. */
const PASS_MS = 5_000;
const MAX_CHANGES_PER_COMMAND = 200;

/**
 * Keeps the topics of other broker groups known across a restart of the whole cluster. Gossip is only in memory, so a
 * topic whose broker group starts late would seem not to exist, and a client could create a second one of its name.
 *
 * On the leader, this class proposes what gossip says about such topics, for the table `ForeignTopics`. On every
 * replica, it passes the stored records to the routes (`routing/topic-memory.ts`).
 */
export class ForeignTopicRecorder implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #memory: TopicMemory;
  readonly #endListener: () => void;
  /** Changes are being gathered for a command, or the command is in flight. */
  #isBusy = false;
  #hasWarned = false;
  dueMs = 0;
  slot = -1;

  constructor(context: BrokerContext, commands: PendingCommands, cluster: ClusterMemory) {
    this.#context = context;
    this.#commands = commands;
    this.#memory = cluster.memory;

    context.state.foreignTopics.listen((name, record) => cluster.memory.set(name, record));
    this.#endListener = cluster.onTopic(() => {
      if (!this.#isBusy && cluster.memory.isOutdated) this.#schedule(GATHER_MS);
    });
  }

  becameReady(): void {
    this.#schedule(GATHER_MS);
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
  }

  close(): void {
    this.#endListener();
    this.#context.state.foreignTopics.listen(null);
  }

  due(): void {
    const command = this.#nextCommand();
    this.#isBusy = command !== null;

    if (command === null) this.#schedule(PASS_MS);
    else this.#commands.propose(command, (error) => this.#schedule(error === null ? GATHER_MS : PASS_MS));
  }

  #schedule(delayMs: number): void {
    const { deadlines, leadership, state } = this.#context;
    const isNeeded = leadership.ready && (this.#memory.isOutdated || state.foreignTopics.size > 0);

    this.#isBusy = isNeeded && delayMs === GATHER_MS;
    if (isNeeded) deadlines.set(this, delayMs);
  }

  #nextCommand(): CommandOf<'foreignTopics'> | null {
    const records: PackedRecord[] = [];
    const ended: string[] = [];
    for (const [name, record] of this.#memory.changes()) {
      if (record === null) ended.push(name);
      else if (this.#context.state.foreignTopics.hasRoomFor(name)) records.push(packRecord(record));
      else this.#warnOfLimit(name);

      if (records.length + ended.length === MAX_CHANGES_PER_COMMAND) break;
    }

    return records.length + ended.length === 0 ? null : { type: 'foreignTopics', records, ended };
  }

  #warnOfLimit(topic: string): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;

    this.#context.metrics.event('topic not remembered', {
      topic,
      reason: `more than ${StateLimits.maxForeignTopics} topics have queues only in other broker groups`,
      remedy: 'after a restart of the whole cluster, create no topics until all broker groups run',
    });
  }
}
