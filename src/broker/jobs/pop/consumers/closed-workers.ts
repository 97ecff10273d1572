import type { Task } from '../../../../base/task.ts';
import type { RequestKey } from '../../../../protocol/request-key.ts';
import type { BrokerContext } from '../../../context.ts';
import type { PendingCommands } from '../../../requests/proposals/pending-commands.ts';
import type { Session } from '../../../requests/session.ts';
import type { PopGate } from '../../controls/pop-gate.ts';
import type { Checkpoint } from '../state/checkpoints.ts';
import type { PopQueue } from '../state/pop-queue.ts';
import type { ParkedPops } from '../waiting/parked-pops.ts';
import type { ConsumerRegistry, KnownConsumer } from './consumer-registry.ts';

interface Parts {
  readonly context: BrokerContext;
  readonly commands: PendingCommands;
  readonly registry: ConsumerRegistry;
  readonly gate: PopGate;
  readonly parked: ParkedPops;
}

/** A connection that is open, or has closed within releaseOnCloseMs. */
interface Connection {
  /**
   * The random id of its client; null until it pops. It tells processes apart that are configured with one clientId.
   */
  instance: number | null;
  /** The workers that have got jobs through it, or through an earlier connection of its client, with their groups. */
  readonly workers: Map<KnownConsumer, string>;
}

/**
 * The setting releaseOnCloseMs: makes the jobs of a worker visible again early if its connection has closed, unless it
 * connects again in time. Other workers then need not wait for the whole invisible time after a crash.
 *
 * The delivery ends as if its time were over. So the next pop counts an attempt and a death, and a job that crashes its
 * workers becomes a dead letter (`../serving/redelivery.ts`). The leader tracks each job's worker in memory. An
 * untracked job stays invisible for its whole time.
 */
export class ClosedWorkers {
  readonly #parts: Parts;
  /** By clientId, which is all that a busy worker tells about itself until its next renewal. */
  readonly #connections = new Map<string, Map<Session, Connection>>();

  constructor(parts: Parts) {
    this.#parts = parts;
    parts.registry.onHeld = (consumer, group) => {
      // The caller of pop() may acknowledge through any connection, and a gateway's consumer has none of its own.
      if (consumer.kind === 'handler' && consumer.session !== null)
        this.#connectionOf(consumer.session)?.workers.set(consumer, group);
    };
  }

  opened(session: Session): void {
    const namesakes = this.#connections.getOrInsertComputed(session.clientId, () => new Map());
    namesakes.set(session, { instance: null, workers: new Map() });
  }

  popped(session: Session, key: RequestKey | null): void {
    const connection = this.#connectionOf(session);
    if (connection !== undefined && key !== null) connection.instance = key.client;
  }

  closed(session: Session): void {
    const { deadlines, limits, signal } = this.#parts.context;
    // A timer would keep a stopped broker's process alive.
    if (signal.aborted) return;
    deadlines.set({ dueMs: 0, slot: -1, due: () => this.#timeOver(session) }, limits.releaseOnCloseMs);
  }

  #connectionOf(session: Session): Connection | undefined {
    return this.#connections.get(session.clientId)?.get(session);
  }

  #timeOver(session: Session): void {
    const namesakes = this.#connections.get(session.clientId);
    const closed = namesakes?.get(session);
    if (namesakes === undefined || closed === undefined) return;

    namesakes.delete(session);
    if (namesakes.size === 0) this.#connections.delete(session.clientId);

    const { leadership, scheduler } = this.#parts.context;
    if (closed.workers.size === 0 || !leadership.ready) return;

    const later = [...namesakes].filter(([{ id }]) => id > session.id).map(([, connection]) => connection);
    const successor = later.find((connection) => mayBeOneClient(connection, closed));
    scheduler.spawn(this.#dispose(closed, successor), { priority: 'background', signal: leadership.signal });
  }

  /**
   * Passes the jobs on to the client's next connection, which may close before it has renewed them. Without one, it
   * releases them.
   */
  *#dispose({ workers }: Connection, successor: Connection | undefined): Task {
    const { context, registry } = this.#parts;
    for (const group of new Set(workers.values())) {
      for (const queue of context.state.pop.queuesOf(group)?.values() ?? []) {
        for (const checkpoint of queue.heldCount === 0 ? [] : queue.byTimeFrom(context.replica.logTimeMs())) {
          const holder = checkpoint.isHeld ? registry.holderOf(checkpoint) : undefined;
          if (holder !== undefined && workers.has(holder)) {
            if (successor === undefined) this.#release(queue, checkpoint);
            else successor.workers.set(holder, group);
          }
          if (context.scheduler.shouldYield(1)) yield;
        }
        if (context.scheduler.shouldYield(1)) yield;
      }
    }
  }

  #release({ group, topicId, queueId }: PopQueue, { id: checkpoint, invisibleUntilMs }: Checkpoint): void {
    const { context, commands, gate, parked } = this.#parts;
    commands.propose({ type: 'popExpire', group, topicId, queueId, checkpoint, invisibleUntilMs }, (error) => {
      const topic = context.state.topics.withId(topicId);
      if (error !== null || topic === undefined) return;
      parked.visibleIn(topic.name, group, 0);
      gate.settled(group, topic.name);
    });
  }
}

/**
 * Whether two connections may come from one process. In doubt they do: that delays a job, whereas the other mistake
 * runs it twice.
 */
function mayBeOneClient(a: Connection, b: Connection): boolean {
  return a.instance === null || b.instance === null || a.instance === b.instance;
}
