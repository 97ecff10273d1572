import type { RosterEntry } from '../../base/roster.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { ClientIo } from '../connections/link.ts';
import type { KnownTopic, Router } from '../connections/router.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import type { ProducerSettings } from './producer-settings.ts';
import { QueueRotation } from './queue-rotation.ts';
import { BufferShare } from './send-buffer.ts';
import type { SendQueue } from './send-queue.ts';
import { UnroutedSends } from './unrouted-sends.ts';

export interface TopicOwner {
  /** Whether messages that may go anywhere should go to this broker group. */
  admits(brokerName: string): boolean;
  newQueue(queue: MessageQueue): SendQueue;
  /** The writable queues have changed, so keys select other ones. */
  keysMoved(): void;
  /** The route was not found, and no send waits for it any more. */
  notFound(): void;
  /** The topic has taken over a route that the router has just got. */
  routeChanged(): void;
}

/** One topic in one producer: its route, its queues, and the sends that wait for the route. */
export class ProducerTopic {
  readonly name: string;
  known: KnownTopic | null = null;
  /** 0: none. */
  priorities = 0;
  /** One for each priority, or one for all queues. */
  readonly rotations: QueueRotation[];
  readonly unrouted: UnroutedSends;
  /** The buffer share of the unrouted sends. */
  readonly share: BufferShare;
  /** Among the topics of the producer that need turnEnded(). */
  usedEntry: RosterEntry<ProducerTopic> | null = null;
  readonly #router: Router;
  readonly #owner: TopicOwner;
  readonly #newRotation: () => QueueRotation;
  readonly #forget: () => void;
  /** By brokerName, then queueId. */
  readonly #queues = new Map<string, SendQueue[]>();

  constructor(name: string, io: ClientIo, router: Router, settings: ProducerSettings, owner: TopicOwner) {
    const { deliveryTimeoutMs, sendsJobs } = settings;
    this.name = name;
    this.#router = router;
    this.#owner = owner;
    this.#newRotation = () =>
      new QueueRotation(io.random, (brokerName) => owner.admits(brokerName), sendsJobs ? io.clock : null);
    this.rotations = [this.#newRotation()];
    this.unrouted = new UnroutedSends(io.clock, router, name, deliveryTimeoutMs, (found) =>
      found ? this.refresh() : owner.notFound(),
    );
    this.share = new BufferShare(`topic ${name}, whose route is not known yet,`);

    // Refused batches need the new route even if no further send comes.
    this.#forget = router.onTopicChange(name, () => {
      this.refresh();
      owner.routeChanged();
    });
  }

  close(): void {
    this.#forget();
  }

  /** Takes over a newer route. @returns whether the route is known */
  refresh(): boolean {
    if (this.known?.isReplaced === false) return true;

    const known = this.#router.topic(this.name);
    if (known === undefined) return this.known !== null;
    if (known !== this.known) this.#update(known);
    return true;
  }

  #update(known: KnownTopic): void {
    const before = this.known;
    this.known = known;
    this.priorities = known.route.priorities ?? 0;
    this.rotations.length = Math.max(1, this.priorities);
    for (let priority = 0; priority < this.rotations.length; priority++) {
      const queues = this.priorities === 0 ? known.queues : known.queues.filter(({ queueId }) => queueId === priority);
      const rotation = this.rotations[priority] ?? this.#newRotation();
      this.rotations[priority] = rotation;
      rotation.update({ ...known, queues }, (queue) => this.#queue(queue));
    }
    if (before !== null && !sameQueues(before.queues, known.queues)) this.#owner.keysMoved();
  }

  /** As QueueRotation.turnEnded(). */
  turnEnded(lingerMs: number, now: number): boolean {
    let hasCurrent = false;
    for (const rotation of this.rotations) if (rotation.turnEnded(lingerMs, now)) hasCurrent = true;
    return hasCurrent;
  }

  /** Of all queues that any route has had. */
  lanes(): SendQueue[] {
    return [...this.#queues.values()].flat().flatMap((queue) => queue.lanes());
  }

  /** @param priority of a message, or the number of a queue. Without priorities, all have the same rotation */
  rotation(priority: number | undefined): QueueRotation {
    return this.rotations[Math.min(priority ?? 0, this.rotations.length - 1)] as QueueRotation;
  }

  /** @param wanted null: the next queue of the priority's rotation @throws LedgerError if there is no such queue */
  place(wanted: MessageQueue | null, priority: number | undefined): SendQueue {
    const queue =
      wanted === null ? this.rotation(priority).current() : this.#queues.get(wanted.brokerName)?.[wanted.queueId];
    if (queue) return queue;
    const { name } = this;
    if (wanted === null)
      throw new LedgerError(
        'NO_PERMISSION',
        `${name} has no writable queue (perm); \`ledgermq topic update ${name} --perm rw\` allows writing`,
      );
    throw new LedgerError(
      'QUEUE_NOT_FOUND',
      `${name} has no queue ${wanted.queueId} in broker group ${wanted.brokerName}`,
    );
  }

  #queue(queue: MessageQueue): SendQueue {
    const queues = this.#queues.getOrInsert(queue.brokerName, []);
    const found = queues[queue.queueId] ?? this.#owner.newQueue(queue);
    queues[queue.queueId] = found;
    return found;
  }
}

function sameQueues(a: readonly MessageQueue[], b: readonly MessageQueue[]): boolean {
  return (
    a.length === b.length &&
    a.every(({ brokerName, queueId }, i) => brokerName === b[i]?.brokerName && queueId === b[i].queueId)
  );
}
