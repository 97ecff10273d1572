import { LedgerError } from '../../protocol/errors.ts';
import type { RequestBody } from '../../protocol/operations.ts';
import type { PlainCommand } from '../commands.ts';
import type { BrokerContext } from '../context.ts';
import { FEATURE_LEVELS } from '../feature-level.ts';
import type { Asked, PendingCommands } from '../pending-commands.ts';
import type { Reader } from '../reader.ts';
import type { QueueState } from '../topics.ts';
import type { Checkpoint } from './checkpoints.ts';
import { deadRows } from './dead-rows.ts';

/** What a consumer says about a message that it gives up. */
type Report = Pick<RequestBody<'popDeadLetter'>, 'attempts' | 'reason' | 'member'>;

/** Moves popped messages to the dead letters of their group. */
export class PopBurials {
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
  async bury(group: string, queue: QueueState, checkpoint: Checkpoint, asked?: Asked, report: Report = {}): Promise<void> {
    const { attempts, reason, member = '' } = report;
    const rows = await deadRows(queue, checkpoint, this.#reader, attempts);
    if (this.#commands.mayBeCut(rows))
      throw new LedgerError('NOT_READY', 'retention is removing the part of the log that has these messages; try again');
    const { topic, queueId } = queue;
    const place = { group, topicId: topic.id, queueId, checkpoint: checkpoint.id };
    const isKept = reason !== undefined && this.#context.state.featureLevel >= FEATURE_LEVELS.answering;
    const command: PlainCommand = isKept ? { type: 'popBuryFor', ...place, member, reason } : { type: 'popBury', ...place };
    await this.#commands.commit(command, rows, asked);
    if (checkpoint.left > 0) this.#context.metrics.event('pop: messages given up', { group, topic: topic.name, messages: rows.length });
  }
}
