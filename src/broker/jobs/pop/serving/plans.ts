import { MAX_POP_MESSAGES, type PopRequest } from '../../../../protocol/operations/pops.ts';
import type { QueueState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import type { PlainCommand } from '../../../state/commands.ts';
import type { PopPick, PopRevival, PopTake } from '../state/commands.ts';
import { maxBytesOf } from './pop-reads.ts';

/** Messages of one queue that a pop is about to get: from the cursor on, those that wait for their key, or retries. */
export type Plan = Take | KeyedTake | Revival;

export interface Take {
  readonly queue: QueueState;
  readonly from: number;
  readonly count: number;
}

export interface KeyedTake extends Take {
  /** As in PopPick. */
  readonly distances: readonly number[];
  readonly after: readonly number[];
}

export interface Revival extends Take {
  /** As in PopRevival. */
  readonly attempts: number;
  readonly checkpoints: readonly number[];
}

/** What one answer still has room for. */
export class Room {
  /** Messages that the filter accepts, and those together with the ones that it rejects. */
  messages: number;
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
