/**
 * Skips the next message of a stream's queue, and repeats no other.
 *
 * The brokers know one offset for each queue. If the handler of message 10 hangs while 11 to 40 are finished, that
 * offset is 10, and moving it to 11 would repeat 30 messages. So the leader asks the queue's owner, which counts 10 as
 * finished and commits 41. The request is repeated until the offset has passed the message, so it survives a change of
 * the leader or of the owner.
 *
 * Only if the queue has no owner, or one that does not know the request, is the offset moved instead.
 */
import { LedgerError } from '../../protocol/errors.ts';
import type { SkipState } from '../../protocol/operations/groups.ts';
import { Op } from '../../protocol/operations.ts';
import { isTransient } from '../client-core.ts';
import type { MessageQueue } from '../messages/message-queue.ts';
import { progressIn } from './backlog.ts';
import type { GroupPort } from './group-port.ts';

/** A commit takes about this long. Each further wait is twice as long. */
const FIRST_WAIT_MS = 200;
const LONGEST_WAIT_MS = 2_000;

export interface SkippedMessage extends MessageQueue {
  readonly group: string;
  readonly offset: number;
}

export interface SkipPlan extends SkippedMessage {
  /** With `ownerAble`, the queue's owner gives the message up. Otherwise the committed offset is moved past it. */
  readonly way: Exclude<SkipState, 'passed' | 'notNext'>;
  /** The group's offset when the plan was made; −1 = none. */
  readonly committedOffset: number;
  /** Later messages that come again if the owner has finished them. 0 unless the way is `ownerUnable`. */
  readonly mayRepeat: number;
}

/**
 * Changes nothing.
 * @throws LedgerError FENCED if the message is not the group's next one, BAD_REQUEST if the group has workers or
 * broadcasts
 */
export async function planSkip(port: GroupPort, message: SkippedMessage): Promise<SkipPlan> {
  const { group, topic, brokerName, queueId, offset } = message;
  // The progress leaves out a topic that the user may not see. This request names that reason.
  await port.ask(brokerName, Op.queueRange, { topic, queueId, timeMs: 0 });

  const progress = (await progressIn(port, brokerName, group, topic)).get(queueId);
  if (progress === undefined) throw notNext(message);

  const { state } = await port.ask(brokerName, Op.groupSkip, { group, topic, queueId, offset, isTrial: true });
  const { committedOffset, lag } = progress;
  if (state === 'passed' || state === 'notNext' || lag === 0) throw notNext(message);

  return { ...message, way: state, committedOffset, mayRepeat: state === 'ownerUnable' ? lag - 1 : 0 };
}

/** @throws LedgerError FENCED if the message is no longer the next one, OUTCOME_UNKNOWN if the skip is not confirmed */
export async function skipAsPlanned(port: GroupPort, plan: SkipPlan): Promise<void> {
  try {
    await (plan.way === 'ownerAble' ? askOwner(port, plan) : moveOffset(port, plan));
  } catch (error) {
    throw error instanceof LedgerError && isTransient(error) ? unconfirmed(error.detail) : error;
  }
}

async function askOwner(port: GroupPort, plan: SkipPlan): Promise<void> {
  const { group, topic, brokerName, queueId, offset } = plan;
  const { core, timeoutMs } = port;
  const endMs = core.io.clock.monotonicMs() + timeoutMs;

  for (let waitMs = FIRST_WAIT_MS; ; waitMs = Math.min(2 * waitMs, LONGEST_WAIT_MS)) {
    const { state } = await port.ask(brokerName, Op.groupSkip, { group, topic, queueId, offset });
    if (state === 'passed') return;
    if (state === 'notNext') throw notNext(plan);

    // The consumer may get the queue back. Moving the offset now would make it repeat the messages it has finished.
    if (state !== 'ownerAble') throw new LedgerError('DEADLINE_EXCEEDED', 'the consumer has lost the queue');
    if (core.io.clock.monotonicMs() >= endMs)
      throw new LedgerError('DEADLINE_EXCEEDED', 'the consumer does not react, so its process may be blocked');
    await core.sleep(waitMs);
  }
}

async function moveOffset(port: GroupPort, plan: SkipPlan): Promise<void> {
  const { group, topic, brokerName, queueId } = plan;
  const moveTo = async (offset: number): Promise<number> =>
    (await port.ask(brokerName, Op.groupResetOffset, { group, topic, queueId, offset })).previous;

  const previous = await moveTo(plan.offset + 1);
  const wasMovedBack = previous >= 0 && previous < plan.committedOffset;
  if (previous <= plan.offset && !wasMovedBack) return;

  // A commit or a reset came between the plan and the move. The move is undone, or it would repeat or skip others.
  if (previous !== plan.offset + 1) await moveTo(previous);
  throw notNext(plan);
}

const notNext = ({ group, offset }: SkippedMessage): LedgerError =>
  new LedgerError('FENCED', `Nothing was skipped: the message at offset ${offset} is not the next one of ${group}.`);

const unconfirmed = (cause: string): LedgerError =>
  new LedgerError(
    'OUTCOME_UNKNOWN',
    `The skip is not confirmed, and may still happen: ${cause}. It is safe to repeat.`,
  );
