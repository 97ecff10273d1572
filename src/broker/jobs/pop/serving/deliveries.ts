import type { PopResponse } from '../../../../protocol/operations/pops.ts';
import type { QueueState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import type { CommandDone, PendingCommands } from '../../../requests/proposals/pending-commands.ts';
import type { PlainCommand } from '../../../state/commands.ts';
import type { StoredResult } from '../../../state/stored-result.ts';
import { countFiltered } from '../../../streams/pull/batch-filter.ts';
import type { ReadResult } from '../../../streams/pull/pull-result.ts';
import type { Permit, PopGate } from '../../controls/pop-gate.ts';
import { hasKeyRate } from '../../controls/state/own-limits.ts';
import { takenIdsOf } from '../../events/former-places.ts';
import type { TakenIds } from '../../events/state/taken-ids.ts';
import { inOrder } from '../by-key/pop-order.ts';
import type { WorkerOrders } from '../consumers/worker-orders.ts';
import type { PopReceipts } from '../settling/pop-receipts.ts';
import type { Checkpoint } from '../state/checkpoints.ts';
import { placeOf } from '../state/pop-queue.ts';
import type { OpenPop } from '../waiting/open-pop.ts';
import { type Done, type Part, RETRY, type Refusal, refusal } from './outcome.ts';
import { commandOf, type Take } from './plans.ts';
import { bytesOf, maxBytesOf, type PopReads, rangeIn } from './pop-reads.ts';
import { type Runnable, runnableIn } from './runnable.ts';

interface Parts {
  readonly context: BrokerContext;
  readonly commands: PendingCommands;
  readonly reads: PopReads;
  readonly gate: PopGate;
  readonly orders: WorkerOrders;
  readonly receipts: PopReceipts;
}

/** The messages of one queue that an entry delivers. */
export interface Chosen {
  readonly queue: QueueState;
  /** null: none of them is for the consumer. */
  readonly read: ReadResult | null;
  /** null: there is no rate, or all wanted messages of the read count towards it. */
  readonly runnable: Runnable | null;
  /** Number of messages that the filter rejects, for the metrics. 0 in a redelivery: the first one has counted them. */
  readonly filtered: number;
  /** The messages were delivered before, and have failed or were returned. */
  readonly isRedelivery?: true;
}

/** A queue from which an entry delivers, and its messages if they are read already. */
interface Place {
  readonly queue: QueueState;
  readonly read?: ReadResult | null;
}

/** A checkpoint that an entry has made for a pop. */
interface Given {
  readonly queue: QueueState;
  readonly checkpoint: Checkpoint;
}

/**
 * Proposes the entry that moves messages into checkpoints, and reports what it has given to the pop. A pop has one such
 * entry, however many queues it takes from. So its checkpoints share an id, and the entry's remembered answer leads a
 * repeated pop to all of them.
 */
export class PopDeliveries {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /**
   * Proposes the delivery of messages that were read. If the group or its keys have a rate, they are all of one queue.
   * @returns the index of the entry; null if it was refused
   */
  propose(
    pop: OpenPop,
    command: PlainCommand,
    chosen: readonly Chosen[],
    permit: Permit | null,
    done: Done,
  ): number | null {
    const { context, gate } = this.#parts;
    const { read, runnable } = chosen[0] as Chosen;
    const charged = runnable?.offsets.length ?? read?.messages ?? 0;
    const rate = runnable && { costMs: Math.ceil(charged * (permit?.intervalMs ?? 0)), expired: runnable.expired };
    if (permit !== null) gate.charge(permit, charged);
    return this.#propose(pop, command, chosen, done, (index) => {
      const parts: Part[] = [];
      for (const { queue, read, filtered, isRedelivery = false } of chosen) {
        // While the entry was pending, messages may have been acknowledged, or an operator may have moved the group.
        const checkpoint = this.#checkpointOf(pop, queue, index);
        if (read === null || checkpoint === undefined || checkpoint.left === 0) continue;
        countFiltered(context, pop.request, filtered);
        parts.push(partOf({ queue, checkpoint }, read, rate, isRedelivery));
      }
      done(parts.length === 0 ? RETRY : { kind: 'deliver', parts });
    });
  }

  /**
   * Proposes takes of messages whose sends are not committed yet, and reads the messages after apply. Apply fences a
   * take if the sends have stored fewer messages than expected.
   */
  proposeAhead(pop: OpenPop, takes: readonly Take[], done: Done): void {
    // The pop searches again in the usual way. If the error lasts, that attempt reports it.
    const failed = (): void => done(RETRY);
    this.#propose(pop, commandOf(pop.request, takes), takes, failed, (index) =>
      this.#read(pop, this.#given(pop, takes, index), done),
    );
  }

  /**
   * Serves a repeated pop whose first answer was lost. It gets the same messages, unless they are visible again or
   * acknowledged.
   */
  repeat(pop: OpenPop, { index, note: [topicId = 0, ...queueIds] }: StoredResult, done: Done): void {
    const { state, replica } = this.#parts.context;
    const places = queueIds
      .flatMap((queueId) => state.topics.queue(topicId, queueId) ?? [])
      .map((queue) => ({ queue }));
    const given = this.#given(pop, places, index).filter(
      ({ checkpoint }) => checkpoint.invisibleUntilMs > replica.logTimeMs(),
    );
    pop.earlier = null;
    pop.redo = true;
    this.#read(pop, given, done);
  }

  /** Calls `applied` with the entry's index, or ends the attempt with `failed`. */
  #propose(
    pop: OpenPop,
    command: PlainCommand,
    places: readonly Place[],
    failed: Done,
    applied: (index: number) => void,
  ): number | null {
    const done: CommandDone = (error, _results, index, earlier) => {
      pop.earlier = earlier;
      if (error !== null) failed(refusal(error));
      else if (earlier !== null) failed(RETRY);
      else {
        // If this entry turns out to have no messages for the pop, its next one must not count as a repetition.
        pop.redo = true;
        applied(index);
      }
    };

    const { segments } = this.#parts.context.state;
    const { group } = pop.request;
    // The field `note` is remembered with the request key, and tells repeat() in which queues the checkpoints are.
    const note = [(places[0] as Place).queue.topic.id];
    const ids: TakenIds[] = [];
    for (const { queue, read } of places) {
      note.push(queue.queueId);
      if (read) ids.push(...takenIdsOf(segments, group, queue.queueId, read));
    }

    const envelope = { actor: pop.consumer?.name ?? '', ids };
    return this.#parts.commands.propose(command, done, [], { key: pop.key, redo: pop.redo, note, envelope });
  }

  #checkpointOf({ request }: OpenPop, { topic, queueId }: QueueState, index: number): Checkpoint | undefined {
    const { state } = this.#parts.context;
    return state.pop.queue(request.group, topic.id, queueId)?.checkpoints.get(state.tokens.of(index));
  }

  /** The checkpoints of an entry that still have stored messages. */
  #given(pop: OpenPop, places: readonly Place[], index: number): Given[] {
    const given: Given[] = [];
    for (const { queue } of places) {
      const checkpoint = this.#checkpointOf(pop, queue, index);
      if (checkpoint !== undefined && checkpoint.leftFrom(queue.minOffset) > 0) given.push({ queue, checkpoint });
    }
    return given;
  }

  /**
   * Reads the messages of checkpoints, one after the other. Those that cannot be read, or do not fit into the answer,
   * are made visible again without an attempt.
   */
  #read(pop: OpenPop, given: readonly Given[], done: Done): void {
    const { context, reads, receipts } = this.#parts;
    const { group, topic } = pop.request;
    const parts: Part[] = [];
    let maxBytes = maxBytesOf(context, pop.request);
    let failure: Refusal | null = null;
    const readFrom = (at: number): void => {
      const next = given[at];
      if (next === undefined) {
        done(parts.length > 0 ? { kind: 'deliver', parts } : (failure ?? RETRY));
        return;
      }
      const { queue, checkpoint } = next;
      const { id, endOffset: to } = checkpoint;
      const from = Math.max(checkpoint.firstLeft(), queue.minOffset);
      const endAt = (end: number): void => {
        if (checkpoint.leftFrom(end) === 0) readFrom(at + 1);
        else
          receipts.giveBack([{ ...placeOf(group, queue), checkpoint: id, from: end, to }], topic, () =>
            readFrom(at + 1),
          );
      };
      const failed = (why: Refusal): void => {
        failure ??= why;
        endAt(from);
      };
      const add = (read: ReadResult): void => {
        parts.push(partOf(next, read, given.length === 1 ? this.#rateOf(pop, next, read) : null, false));
        maxBytes -= bytesOf(read);
        endAt(read.nextOffset);
      };
      if (maxBytes <= 0 && parts.length > 0) endAt(from);
      else reads.read(pop, queue, rangeIn(checkpoint, from, to, maxBytes), failed, add);
    };
    readFrom(0);
  }

  /**
   * The `rate` of a repeated answer, which has one queue if there is a rate. Without it, the consumer would run
   * messages that were too near their expiry to be charged when they were first delivered.
   */
  #rateOf({ asked }: OpenPop, { queue, checkpoint }: Given, read: ReadResult): PopResponse['rate'] | null {
    const { context, orders, reads } = this.#parts;
    const { group, topic, skipsExpired } = asked;
    const share = context.state.controls.of(group)?.limits.get(topic);
    if (share === undefined || skipsExpired !== true) return null;

    const { ordered } = inOrder(asked, orders.imposedOn(asked));
    const chargesKeys = !ordered && hasKeyRate(context.state.controls.keyLimit(group, queue.topic));
    if (!share.hasRate && !chargesKeys) return null;

    const filter = { ...reads.filterOf(asked), group, removed: context.state.pop.removed.of(placeOf(group, queue)) };
    const left = checkpoint.offsetsLeft().filter((offset) => offset < read.nextOffset);
    const { offsets, expired } = runnableIn(read, left, filter, Number.POSITIVE_INFINITY, checkpoint.delivery.sinceMs);
    return { costMs: share.hasRate ? Math.ceil(offsets.length * share.intervalMs) : 0, expired };
  }
}

function partOf(
  { queue, checkpoint }: Given,
  read: ReadResult,
  rate: PopResponse['rate'] | null,
  isRedelivery: boolean,
): Part {
  const { id, baseOffset, attempts } = checkpoint;
  const count = Math.min(read.nextOffset, checkpoint.endOffset) - baseOffset;
  const acked = checkpoint.left < checkpoint.count ? checkpoint.ackedWords : [];
  const messages = { checkpoint: id, baseOffset, count, acked, attempts };
  return { queue, messages: rate ? { ...messages, rate } : messages, read, isRedelivery };
}
