import { MAX_POP_MESSAGES, type PopRequest } from '../../../../protocol/operations/pops.ts';
import type { QueueState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import type { PlainCommand } from '../../../state/commands.ts';
import type { PopPick, PopRevival, PopTake } from '../state/commands.ts';
import { maxBytesOf } from './pop-reads.ts';

/** Messages of one queue that a pop is about to get: from the cursor on, those that wait for their key, or retries. */
export type Plan = Take | KeyedTake | Revival;

/** New messages of one queue: the offsets [from, from + count), where `from` is the group's cursor. */
export interface Take {
  readonly queue: QueueState;
  readonly from: number;
  readonly count: number;
}

/** `count` messages that wait before the cursor, of which `from` is the first. Others may lie between them. */
export interface KeyedTake extends Take {
  /** Their distances from `from`, ascending. With `from` 10, [0, 3] are the offsets 10 and 13. */
  readonly distances: readonly number[];
  /** Earlier messages of their keys, whose acknowledgements are pending. Apply delivers only if these are finished. */
  readonly after: readonly number[];
}

/** `count` retries that share a delivery (joined-retries.ts). */
export interface Revival extends Take {
  /** The attempts that each of them has had before this delivery. */
  readonly attempts: number;
  /** The ids of their checkpoints, one for each job, in the order of the offsets. */
  readonly checkpoints: readonly number[];
}

/** What one answer still has room for. */
export class Room {
  /** Messages that the pop's filter accepts. */
  messages: number;
  /** All messages, including those that the filter rejects. */
  offsets = MAX_POP_MESSAGES;
  bytes: number;
  queues: number;

  constructor(context: BrokerContext, request: PopRequest) {
    const { maxMessages, maxQueues = 1, ordered, queueId } = request;
    this.messages = maxMessages;
    this.bytes = maxBytesOf(context, request);
    this.queues = ordered || queueId >= 0 ? 1 : maxQueues;
  }

  get isFull(): boolean {
    return Math.min(this.messages, this.offsets, this.bytes, this.queues) <= 0;
  }

  use({ count }: Plan, messages: number, bytes: number): void {
    this.messages -= messages;
    this.offsets -= count;
    this.bytes -= bytes;
    this.queues--;
  }
}

/** The entry that carries out the plans. A single plan gets a simpler command, if that can express it. */
export function commandOf({ group, invisibleMs }: PopRequest, plans: readonly Plan[]): PlainCommand {
  const takes: PopTake[] = [];
  const picks: PopPick[] = [];
  const revivals: PopRevival[] = [];
  for (const plan of plans) {
    if ('checkpoints' in plan) revivals.push([plan.queue.queueId, plan.attempts, plan.checkpoints]);
    else if ('distances' in plan) picks.push([plan.queue.queueId, plan.from, plan.distances, plan.after]);
    else takes.push([plan.queue.queueId, plan.from, plan.count]);
  }

  const { queue, from, count } = plans[0] as Plan;
  const { queueId } = queue;
  const topicId = queue.topic.id;
  if (revivals.length > 0) return { type: 'popReviveMany', group, topicId, invisibleMs, takes, picks, revivals };

  const [pick] = picks;
  if (plans.length > 1 || (pick !== undefined && pick[3].length > 0))
    return { type: 'popTakeMany', group, topicId, invisibleMs, takes, picks };
  if (pick === undefined) return { type: 'popTake', group, topicId, queueId, from, count, invisibleMs };
  return { type: 'popPick', group, topicId, queueId, from, distances: pick[2], invisibleMs };
}
