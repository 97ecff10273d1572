import { MAX_POP_RECEIPTS } from '../../../../protocol/operations/pops.ts';
import { Op, type RequestBody } from '../../../../protocol/operations.ts';
import type { RequestKey } from '../../../../protocol/request-key.ts';
import { noteAttemptEnd } from '../../../admin/diagnosis/job-times.ts';
import type { BrokerContext } from '../../../context.ts';
import { refuse } from '../../../requests/answers.ts';
import type { GatheredCommands } from '../../../requests/proposals/gathered-commands.ts';
import type { CommandDone, PendingCommands } from '../../../requests/proposals/pending-commands.ts';
import type { Session } from '../../../requests/session.ts';
import type { PlainCommand } from '../../../state/commands.ts';
import type { PopGate } from '../../controls/pop-gate.ts';
import { noteFinished } from '../../health/events.ts';
import { KeyIndex } from '../by-key/key-index.ts';
import type { ConsumerRegistry } from '../consumers/consumer-registry.ts';
import type { Checkpoint } from '../state/checkpoints.ts';
import type { PopRange } from '../state/commands.ts';
import type { PopQueue } from '../state/pop-queue.ts';
import type { ParkedPops } from '../waiting/parked-pops.ts';
import { popRefusal } from './pop-receipts.ts';

interface Parts {
  readonly context: BrokerContext;
  readonly commands: PendingCommands;
  readonly gathered: GatheredCommands;
  readonly registry: ConsumerRegistry;
  readonly gate: PopGate;
  readonly parked: ParkedPops;
}

/** Any request that acknowledges: `popAck`, `popAckRanges`, or one that stores results (../../notes/service.ts). */
export interface Acks {
  readonly group: string;
  readonly topic: string;
  readonly ranges: readonly PopRange[];
  /** No program awaits the answer, so the entry may wait for a write group that another entry causes. */
  readonly mayWait: boolean;
  /** The command needs an entry of its own. */
  readonly isAlone?: boolean;
  command(topicId: number): PlainCommand;
  /** With `isAlone`: its entry is in the open write group. */
  proposed?(): void;
  /** @param isRepeated an earlier attempt of the request was applied instead */
  respond(results: readonly number[], isRepeated: boolean): void;
}

/** The messages [from, to) of a checkpoint. */
interface AckedRange {
  readonly queue: PopQueue;
  readonly checkpoint: Checkpoint;
  readonly from: number;
  readonly to: number;
}

/**
 * Serves the acknowledgements of popped messages. Most cost no write group of their own: if no program awaits them,
 * their entry waits in the open write group for another entry.
 *
 * Those that free an ordering key, or room under a limit on concurrency, are proposed at once, and pops may use what
 * they free from then on. The next take then shares their write group.
 */
export class PopAcks {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  single(
    session: Session,
    requestId: number,
    { group, topic, receipts }: RequestBody<'popAck'>,
    key: RequestKey | null,
  ): void {
    this.acknowledge(session, requestId, key, {
      group,
      topic,
      ranges: receipts.map(({ queueId, checkpoint, offset }) => [queueId, checkpoint, offset, 1]),
      mayWait: false,
      command: (topicId) => ({
        type: 'popAck',
        receipts: receipts.map(({ queueId, checkpoint, offset }) => [group, topicId, queueId, checkpoint, offset]),
      }),
      respond: (errors) => session.respond(Op.popAck, requestId, { errors }),
    });
  }

  ranges(session: Session, requestId: number, request: RequestBody<'popAckRanges'>, key: RequestKey | null): void {
    const { group, topic, mayWait } = request;
    const messages = request.ranges.reduce((sum, { count }) => sum + count, 0);
    if (messages > MAX_POP_RECEIPTS) {
      session.refuse(
        requestId,
        'BAD_REQUEST',
        `one request can acknowledge ${MAX_POP_RECEIPTS} messages at most, not ${messages}`,
      );
      return;
    }
    const ranges = request.ranges.map(
      ({ queueId, checkpoint, offset, count, isSkipped }): PopRange =>
        isSkipped === true ? [queueId, checkpoint, offset, count, true] : [queueId, checkpoint, offset, count],
    );
    this.acknowledge(session, requestId, key, {
      group,
      topic,
      ranges,
      mayWait,
      command: (topicId) => ({ type: 'popAckRanges', group, topicId, ranges }),
      respond: (expired) => session.respond(Op.popAckRanges, requestId, { expired }),
    });
  }

  acknowledge(session: Session, requestId: number, key: RequestKey | null, acks: Acks): void {
    const { context, commands, gathered, gate, parked } = this.#parts;
    const { group, topic } = acks;
    let isPending = true;
    let endFreeing: (() => void) | undefined;
    const wake = (): void => {
      parked.wakeOrdered(topic, group);
      gate.settled(group, topic);
    };
    const done: CommandDone = (error, results, _index, before) => {
      isPending = false;
      endFreeing?.();
      if (error === null) acks.respond(results, before !== null);
      else refuse(context, session, requestId, error, { group, topic });
      wake();
    };
    if (commands.repeated(key, done)) return;
    const topicId = context.state.topics.named(topic)?.id;
    const refusal = popRefusal(context, group);
    if (refusal !== null || topicId === undefined) {
      refuse(context, session, requestId, refusal ?? 'TOPIC_NOT_FOUND', { group, topic });
      return;
    }
    const held = this.#held(acks, topicId);
    if (
      acks.isAlone !== true &&
      !gate.limitsConcurrency(group, topic) &&
      !held.some(({ queue }) => KeyIndex.of(queue) !== null)
    ) {
      const isOrdered = context.state.controls.of(group)?.settings.order !== undefined;
      gathered.propose(acks.command(topicId), done, [], { key, mayWait: acks.mayWait && !isOrdered });
      return;
    }
    commands.propose(acks.command(topicId), done, [], { key });
    if (!isPending) return;
    endFreeing = this.#free(held);
    acks.proposed?.();
    wake();
  }

  /** Finds the checkpoints of the ranges, and counts the messages for their consumers and their group. */
  #held({ group, ranges }: Acks, topicId: number): AckedRange[] {
    const { context, registry } = this.#parts;
    const held: AckedRange[] = [];
    for (const [queueId, id, offset, count, isSkipped] of ranges) {
      const queue = context.state.pop.queue(group, topicId, queueId);
      const checkpoint = queue?.checkpoints.get(id);
      if (queue === undefined || checkpoint === undefined) continue;
      const holder = registry.holderOf(checkpoint);
      if (holder !== undefined) holder.acknowledged += count;
      if (isSkipped !== true) {
        noteFinished(context, group, topicId, count, holder);
        noteAttemptEnd(context, group, checkpoint, count);
      }
      held.push({
        queue,
        checkpoint,
        from: Math.max(offset, checkpoint.baseOffset),
        to: Math.min(offset + count, checkpoint.endOffset),
      });
    }
    return held;
  }

  /**
   * Lets pops use the keys, and the share of the concurrency, of messages whose acknowledgement is proposed.
   * @returns the function to call when that entry is applied or has failed
   */
  #free(held: readonly AckedRange[]): () => void {
    const { gate } = this.#parts;
    const ends: (() => void)[] = [];
    for (const { queue, checkpoint, from, to } of held) {
      const index = KeyIndex.of(queue);
      ends.push(gate.finishing(checkpoint, from, to));
      if (index !== null) ends.push(index.ending(checkpoint, from, to, 'finishing'));
    }
    return () => {
      for (const end of ends) end();
    };
  }
}
