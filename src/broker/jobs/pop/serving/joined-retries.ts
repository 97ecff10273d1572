/**
 * Lets retries share a delivery.
 *
 * Each failed or returned job has a checkpoint of its own, because it has its own time and error. Once such jobs are
 * due, only their attempts still differ. So one entry joins those with equal attempts into one checkpoint, and a worker
 * gets them as quickly as new jobs. All others come alone (redelivery.ts).
 */
import type { QueueState, TopicState } from '../../../admin/topics/state/topics.ts';
import { type Choice, MAX_SPAN, type MayJoin } from '../by-key/choice.ts';
import type { ServedRequest } from '../by-key/pop-order.ts';
import type { Checkpoint } from '../state/checkpoints.ts';
import type { PopQueue, PopQueueAddress } from '../state/pop-queue.ts';
import { nextStep } from './redelivery.ts';
import type { Reservation } from './reservations.ts';

/** With more due checkpoints than this, a search by offset finds more that fit together than one by time. */
const FEW_DUE = 256;

const NEVER: MayJoin = () => false;

/** Tells the single jobs that have attempts left, and with which no consumer has died. */
export function mayJoinIn(queue: QueueState, request: ServedRequest): MayJoin {
  if (request.ordered) return NEVER;

  return (checkpoint) => {
    const { count, left, isHeld, delivery, baseOffset } = checkpoint;
    const isPlain = count === 1 && left === 1 && !isHeld && delivery.deaths === 0;
    return isPlain && baseOffset >= queue.minOffset && !nextStep(checkpoint, request, false).isSpent;
  };
}

/** The checkpoints among which the companions of a due one are sought. Some of them may not be due. */
export function dueNear(popped: PopQueue, { baseOffset }: Checkpoint, logTimeMs: number): Iterable<Checkpoint> {
  const due = popped.visibleAt(logTimeMs).take(FEW_DUE).toArray();
  return due.length < FEW_DUE ? due : popped.around(baseOffset, MAX_SPAN);
}

/** A job that has waited for its parts, in a checkpoint of its own. */
export interface Sleeping {
  readonly queue: PopQueueAddress;
  readonly checkpoint: Checkpoint;
}

/**
 * Chooses among sleeping jobs whose wait is over.
 * @param sleeping of the pop's group and topic
 * @returns a choice for each queue; none is empty
 */
export function chooseWoken(topic: TopicState, request: ServedRequest, sleeping: Iterable<Sleeping>): RetryChoice[] {
  const choices: RetryChoice[] = [];
  let room = request.maxMessages;

  for (const [queueId, jobs] of Map.groupBy(sleeping, ({ queue }) => queue.queueId)) {
    const queue = topic.queues[queueId];
    if (queue === undefined || room === 0) continue;

    const mayJoin = mayJoinIn(queue, request);
    const [first, ...others] = jobs.map(({ checkpoint }) => checkpoint).filter(mayJoin);
    if (first === undefined) continue;

    const choice = new RetryChoice(queue, first, others, mayJoin, room);
    choices.push(choice);
    room -= choice.retries.length;
  }
  return choices;
}

/** Retries of one queue, for a pop without fairness. */
export class RetryChoice implements Choice {
  readonly queue: QueueState;
  readonly best: number;
  readonly after: readonly number[] = [];
  retries: readonly Checkpoint[];
  #reservation: Reservation | null = null;

  /**
   * @param first is in the choice
   * @param others join it in this order, as far as they fit and pass the test
   */
  constructor(queue: QueueState, first: Checkpoint, others: Iterable<Checkpoint>, test: MayJoin, maxMessages: number) {
    const retries = [first];
    let low = first.baseOffset;
    let high = first.baseOffset;

    for (const other of others) {
      if (retries.length >= maxMessages) break;
      const { baseOffset: offset, attempts } = other;
      const fits = attempts === first.attempts && Math.max(high, offset) - Math.min(low, offset) < MAX_SPAN;
      if (!fits || other === first || !test(other)) continue;

      retries.push(other);
      low = Math.min(low, offset);
      high = Math.max(high, offset);
    }

    this.queue = queue;
    this.best = first.baseOffset;
    this.retries = retries.sort((a, b) => a.baseOffset - b.baseOffset);
  }

  get offsets(): number[] {
    return this.retries.map(({ baseOffset }) => baseOffset);
  }

  /** Reserves the checkpoints. Until a read has shown which fit into the answer, they hold up lower priorities. */
  reserveIn(reservation: Reservation): void {
    this.#reservation = reservation;
    for (const checkpoint of this.retries) reservation.reserveCheckpoint(checkpoint, true);
  }

  /** Apply leaves out the jobs whose checkpoints have ended. */
  isValid(): boolean {
    return true;
  }

  keep(from: number, to: number): void {
    const isKept = ({ baseOffset }: Checkpoint): boolean => baseOffset >= from && baseOffset < to;
    const isRead = Number.isFinite(to);
    for (const checkpoint of this.retries) {
      if (isKept(checkpoint)) this.#reservation?.reserveCheckpoint(checkpoint, !isRead);
      else this.#reservation?.dropCheckpoint(checkpoint);
    }
    this.retries = this.retries.filter(isKept);
  }

  chargeOnly(): void {}

  release(): void {
    this.keep(0, 0);
  }
}
