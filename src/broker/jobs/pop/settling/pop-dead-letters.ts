import { LedgerError } from '../../../../protocol/errors.ts';
import type { RequestBody } from '../../../../protocol/operations.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { QueueState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import type { Asked, PendingCommands } from '../../../requests/proposals/pending-commands.ts';
import { refusalError } from '../../../requests/refusals/causes.ts';
import { MessageReferences } from '../../../sending/references/message-references.ts';
import type { DeliveryReference } from '../../../sending/references/state/delivery.ts';
import type { PlainCommand } from '../../../state/commands.ts';
import type { Reader } from '../../../streams/pull/reader.ts';
import { noteDead } from '../../health/events.ts';
import type { Checkpoint } from '../state/checkpoints.ts';
import type { PopReceipt } from '../state/commands.ts';

/** A checkpoint with more messages waits for a turn of its own. Thousands can run out of attempts at the same time. */
const MESSAGES_WITHOUT_TURN = 5;
const MAX_ATTEMPTS = 0xffff;

/** What a consumer says about a message that it gives up. */
type Report = Pick<RequestBody<'popDeadLetter'>, 'attempts' | 'reason' | 'member' | 'stack'>;

/** Moves popped messages to the dead letters of their group. */
export class PopDeadLetters {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #reader: Reader;

  constructor(context: BrokerContext, commands: PendingCommands, reader: Reader) {
    this.#context = context;
    this.#commands = commands;
    this.#reader = reader;
  }

  /**
   * Ends a checkpoint whose messages are visible again. Those that are not acknowledged become dead letters.
   * @throws LedgerError FENCED if it has ended meanwhile, REPAIRING, NOT_READY
   */
  async move(group: string, queue: QueueState, checkpoint: Checkpoint, report: Report = {}): Promise<void> {
    if (checkpoint.left > MESSAGES_WITHOUT_TURN) await this.#turnFor(group, queue, checkpoint);
    const references = await deadLetterReferences(queue, checkpoint, checkpoint.offsetsLeft(), this.#reader, report);
    const place = { group, topicId: queue.topic.id, queueId: queue.queueId, checkpoint: checkpoint.id };
    await this.#commit({ type: 'popBury', ...place }, references, report);
    if (checkpoint.left > 0) this.#note(group, queue, references);
  }

  /**
   * Makes a dead letter of one message that its consumer has, in one entry.
   * @throws LedgerError RECEIPT_EXPIRED, REPAIRING, NOT_READY
   */
  async giveUp(
    receipt: PopReceipt,
    queue: QueueState,
    checkpoint: Checkpoint,
    asked: Asked,
    report: Report,
  ): Promise<void> {
    const [group, , , , offset] = receipt;
    const references = await deadLetterReferences(queue, checkpoint, [offset], this.#reader, report);
    await this.#commit({ type: 'popGiveUp', receipt }, references, report, asked);
    this.#note(group, queue, references);
  }

  async #commit(
    command: PlainCommand,
    references: readonly DeliveryReference[],
    { reason, member = '', stack: given }: Report,
    asked?: Asked,
  ): Promise<void> {
    if (this.#commands.mayBeTrimmed(references))
      throw new LedgerError(
        'NOT_READY',
        'retention is removing the part of the log that has these messages; try again',
      );
    const stack = this.#context.state.featureLevel >= LevelOf.jobHistory ? given : undefined;
    const isStored = reason !== undefined;
    await this.#commands.commit(
      command,
      isStored ? references.map((each) => ({ ...each, why: { member, reason, stack } })) : references,
      asked,
    );
  }

  #note(group: string, { topic }: QueueState, { length: messages }: readonly DeliveryReference[]): void {
    noteDead(this.#context, group, topic.id, messages);
    this.#context.metrics.event('pop: messages given up', { group, topic: topic.name, messages });
  }

  /** @throws LedgerError FENCED, NOT_LEADER, NOT_READY */
  async #turnFor(group: string, { topic, queueId }: QueueState, checkpoint: Checkpoint): Promise<void> {
    const { leadership, scheduler } = this.#context;
    await scheduler.ownTurn('request');
    const refusal = leadership.refusal();
    if (refusal !== null) throw refusalError(this.#context, refusal, { group });
    // The queue must not be read if its topic was deleted meanwhile.
    if (this.#context.state.pop.queue(group, topic.id, queueId)?.checkpoints.has(checkpoint.id) !== true)
      throw new LedgerError(
        'FENCED',
        'the message was acknowledged or delivered again before it could become a dead letter',
      );
  }
}

/**
 * A reference for each of these messages of a checkpoint that is retained and not acknowledged. The command that
 * applies the references sets their target queue, and identifies each message by its origin.
 * @throws LedgerError REPAIRING, OFFSET_OUT_OF_RANGE
 */
async function deadLetterReferences(
  queue: QueueState,
  checkpoint: Checkpoint,
  offsets: readonly number[],
  reader: Reader,
  { attempts: leastAttempts = 0 }: Report,
): Promise<DeliveryReference[]> {
  const references: DeliveryReference[] = [];
  const sources = new MessageReferences(queue, reader);
  const attempts = Math.min(Math.max(checkpoint.attempts + 1, leastAttempts), MAX_ATTEMPTS);
  for (const offset of offsets) {
    const reference = checkpoint.isAcked(offset) ? null : await sources.of(offset);
    if (reference !== null)
      references.push({
        ...reference,
        attempts,
        originTopicId: queue.topic.id,
        originQueueId: queue.queueId,
        originOffset: offset,
      });
  }
  return references;
}
