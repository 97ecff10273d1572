import { MAX_DELAY_MS } from '../../../../base/delay-table.ts';
import type { Budget, Task } from '../../../../base/task.ts';
import { ENTRY_HEADER_BYTES } from '../../../../log/layout.ts';
import { ERRORS, type ErrorCode } from '../../../../protocol/errors.ts';
import { DISCARDED_HALF_MESSAGES_TOPIC } from '../../../../protocol/names.ts';
import { tagBloom } from '../../../../protocol/record-batch.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { QueueState, TopicState, Topics } from '../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../limits.ts';
import type { CommandsIn } from '../../../state/command.ts';
import type { CommandOf } from '../../../state/commands.ts';
import { CapturedTable } from '../../../state/packed-writer.ts';
import { PreparedDrop } from '../../../state/prepared-drop.ts';
import type { StateContext } from '../../../state/state-context.ts';
import {
  type CommandHandler,
  type CommandResult,
  type DeferredBatches,
  type LargeStateTable,
  type PlacedReferences,
  refused,
} from '../../../state/state-table.ts';
import { bucketOf } from '../../delay/state/timer-wheel.ts';
import { dueOf, type Timers } from '../../delay/state/timers.ts';
import { type DeliveryReference, WHOLE_BATCH } from '../../references/state/delivery.ts';
import { Outcome, type TRANSACTION_COMMANDS } from './commands.ts';
import { Ended, EndedTransactions, proofOf } from './ended-transactions.ts';
import { halfKeyHash, halfMessageId, readHalf } from './half-batch.ts';
import { type HalfMessage, HalfMessages, type PackedHalfMessages } from './half-messages.ts';
import { type Waitlist, Waitlists } from './waitlists.ts';

const NO_OFFSET = -1;
/**
 * The entry that deletes a topic ends up to this many transactions one by one. More would block the event loop, so
 * prepareDrop() builds the tables without them in steps, and the entry only swaps the tables.
 */
const MAX_ENDED_BY_ENTRY = 2_000;

/** The tables as the deletion of a topic leaves them. */
interface AfterDrop {
  readonly gone: readonly HalfMessage[];
  readonly halfMessages: HalfMessages;
  readonly ended: EndedTransactions;
}

/** The parts of the broker state that the table uses. */
interface Tables extends StateContext {
  readonly topics: Topics;
  readonly timers: Pick<Timers, 'dueMsOf' | 'deferCommitted' | 'limits'>;
}

/** Notifies the services of this replica of half messages, on the leader and on followers, in log order. */
export interface TransactionsListener {
  onHalfMessage(half: HalfMessage): void;
  onHalfMessageEnded(half: HalfMessage, how: Ended, logTimeMs: number): void;
  /** The transaction was committed, but its message waits for an earlier one in its waitlist. */
  onHalfMessageHeld(half: HalfMessage): void;
  /** The waitlist may have another first message now. */
  onWaitlistChanged(waitlist: Waitlist): void;
  /** Replaces onHalfMessageEnded() if a deleted topic had many transactions. */
  onHalfMessagesGone(halfMessages: readonly HalfMessage[]): void;
}

/**
 * Time of the outcome `gone`. Log time is not known at a deletion. The time of the newest outcome keeps the outcomes in
 * order.
 */
const goneMs = (half: HalfMessage, ended: EndedTransactions): number => Math.max(ended.newestMs, half.storedMs);

function addOutcome(ended: EndedTransactions, half: HalfMessage, how: Ended, offset: number, endedMs: number): void {
  ended.add(half.transaction, { how, endedMs, offset, proof: proofOf(half.messageId, half.producerGroup) });
}

const done = (...results: readonly number[]): CommandResult => ({ error: 0, results });

/** The reference that places a half message in a queue. @param topicId topic of that queue */
export function referenceOfHalf(
  { position, sizeBytes, tagBloom: bloom }: HalfMessage,
  topicId: number,
  queueId: number,
): DeliveryReference {
  return {
    position,
    sizeBytes,
    messageIndex: WHOLE_BATCH,
    count: 1,
    topicId,
    queueId,
    attempts: 0,
    originTopicId: 0,
    originQueueId: 0,
    originOffset: 0,
    tagBloom: bloom,
  };
}

/** The reference of a commit. If the message has a long delay, it names the hour of its timer. */
export function referenceOfCommit(half: HalfMessage): DeliveryReference {
  const { topicId, queueId, storedMs, dueMs = storedMs } = half;
  const reference = referenceOfHalf(half, topicId, queueId);
  return dueMs - storedMs > MAX_DELAY_MS ? { ...reference, bucket: bucketOf(dueMs) } : reference;
}

/**
 * The replicated part of transactions. A half message is in the log and in this table, but in no queue. The first
 * outcome in the log ends its transaction. A commit has the reference that places the message in its queue, so
 * committed messages are in the order of their commits, unless they are in a waitlist (`waitlists.ts`). A message with
 * a delay gets a timer at its commit instead. The number and the times of checks are replicated, too: a new leader
 * continues where the old one stopped.
 */
export class Transactions implements LargeStateTable, CommandHandler<typeof TRANSACTION_COMMANDS>, DeferredBatches {
  readonly name = 'transactions';
  readonly halfMessages = new HalfMessages();
  readonly ended = new EndedTransactions();
  readonly waitlists = new Waitlists();
  readonly #tables: Tables;
  #listener: TransactionsListener | null = null;
  readonly #prepared = new PreparedDrop<AfterDrop>();

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  listen(listener: TransactionsListener): void {
    this.#listener = listener;
  }

  clear(): void {
    this.halfMessages.clear();
    this.ended.clear();
    this.waitlists.clear();
    this.#prepared.discard();
  }

  *capture(budget: Budget): Task<CapturedTable> {
    const [numbers, groups, ids, dues] = yield* this.halfMessages.pack(budget);
    const columns = [CapturedTable.ofBytes(numbers), CapturedTable.of(groups), CapturedTable.of(ids)];
    if (dues !== undefined) columns.push(CapturedTable.ofBytes(dues));

    const parts = [CapturedTable.ofList(columns), CapturedTable.ofBytes(this.ended.pack())];
    // Always empty below LevelOf.waitlists.
    const waitlists = yield* this.waitlists.pack(this.halfMessages, budget);
    if (waitlists.length > 0) parts.push(CapturedTable.ofBytes(waitlists));
    return CapturedTable.ofList(parts);
  }

  unpack(packed: unknown): void {
    const [halfMessages, ended, waitlists] = packed as [PackedHalfMessages, Uint8Array, Uint8Array?];
    this.halfMessages.unpack(halfMessages);
    this.ended.unpack(ended);
    if (waitlists !== undefined) this.waitlists.unpack(waitlists, this.halfMessages);
  }

  /** Does the long work of topicDropped(), without changing the state. */
  *prepareDrop(topic: TopicState, index: number, budget: Budget): Task {
    const gone: HalfMessage[] = [];
    for (const half of this.halfMessages.all()) {
      if (half.topicId === topic.id) gone.push(half);
      if (budget.shouldYield(1)) yield;
    }
    if (gone.length <= MAX_ENDED_BY_ENTRY) return;

    const halfMessages = new HalfMessages();
    const ended = this.ended.copy();
    yield;

    for (const half of this.halfMessages.all()) {
      if (half.topicId === topic.id) addOutcome(ended, half, Ended.gone, NO_OFFSET, goneMs(half, ended));
      else halfMessages.add(half);
      if (budget.shouldYield()) yield;
    }
    this.#prepared.set(index, { gone, halfMessages, ended });
  }

  discardDrop(): void {
    this.#prepared.discard();
  }

  /** Ends the transactions of a deleted topic. Later commits get TOPIC_NOT_FOUND. */
  topicDropped(topic: TopicState, index?: number): void {
    this.waitlists.dropTopic(topic.id);

    const prepared = this.#prepared.take(index);
    if (prepared !== null) {
      this.halfMessages.adopt(prepared.halfMessages);
      this.ended.adopt(prepared.ended);
      this.#listener?.onHalfMessagesGone(prepared.gone);
      return;
    }

    for (const half of [...this.halfMessages.all()]) {
      if (half.topicId === topic.id) this.#finish(half, Ended.gone, NO_OFFSET, goneMs(half, this.ended));
    }
  }

  /** The log before `position` is lost, and with it the messages of these transactions. */
  rollBackBefore(position: number, logTimeMs: number): void {
    for (const half of [...this.halfMessages.all()]) {
      if (half.position < position) this.#finish(half, Ended.rolledBack, NO_OFFSET, logTimeMs);
    }
  }

  /** Opens the transaction of a half batch, at apply. @returns 0, or the number of the error that refuses the batch */
  defer(_flag: number, { body, position, logTimeMs }: AppliedEntry, { topic, queueId }: QueueState): number {
    const header = readHalf(body);
    if (typeof header === 'string') return ERRORS[header].number;
    const { producerGroup, checkImmunityMs, delay } = header;
    if (delay !== null) {
      const dueMs = dueOf(delay.flag, delay.delay, logTimeMs);
      if (!this.#tables.timers.limits.allows(dueMs, logTimeMs, 'half')) return ERRORS.BAD_DELAY.number;
    }
    if (!this.halfMessages.hasCapacityFor(producerGroup)) return ERRORS.TOO_MANY.number;

    // Creates the topic early: the leader needs its id to propose discarded messages.
    this.#tables.topics.internal(DISCARDED_HALF_MESSAGES_TOPIC, 1);

    const immunityMs = checkImmunityMs ?? this.#tables.setting('transactionTimeoutMs');
    const waitMs = Math.min(immunityMs, StateLimits.maxCheckImmunityMs);
    const mayJoin = delay === null && this.#tables.featureLevel >= LevelOf.waitlists;
    const half: HalfMessage = {
      transaction: position,
      position,
      sizeBytes: ENTRY_HEADER_BYTES + body.length,
      topicId: topic.id,
      queueId,
      tagBloom: tagBloom(body, 0),
      producerGroup,
      messageId: halfMessageId(body),
      storedMs: logTimeMs,
      dueMs: delay === null ? undefined : this.#tables.timers.dueMsOf(delay, logTimeMs),
      checks: 0,
      nextCheckMs: logTimeMs + waitMs,
      keyHash: mayJoin ? halfKeyHash(body) : undefined,
    };

    this.halfMessages.add(half);
    this.#listener?.onHalfMessage(half);
    return 0;
  }

  handle(
    command: CommandsIn<typeof TRANSACTION_COMMANDS>,
    entry: AppliedEntry,
    placed: PlacedReferences,
  ): CommandResult {
    this.ended.expire(entry.logTimeMs);

    switch (command.type) {
      case 'transactionEnd': {
        const { transaction, messageId, producerGroup, commit } = command;
        const ended = this.#end(transaction, messageId, producerGroup, commit, entry, placed, 0);
        return typeof ended === 'number' ? done(ended) : refused(ended);
      }
      case 'transactionOutcomes':
        return this.#endAll(command, entry, placed);
      case 'transactionJoin': {
        const half = this.halfMessages.get(command.transaction);
        if (half !== undefined) this.waitlists.join(half);
        return done();
      }
      case 'transactionPass':
        return this.#pass(command);
      case 'transactionChecks':
        return this.#check(command, entry);
      case 'transactionsExpire':
        return this.#expire(command, entry, placed);
      case 'halvesCarry':
        return this.#relocate(command);
    }
  }

  #pass({ transaction, passing, passed }: CommandOf<'transactionPass'>): CommandResult {
    const half = this.halfMessages.get(transaction);
    const waitlist = half?.isWaitlisted === true ? this.waitlists.ofKey(half) : undefined;
    if (waitlist === undefined) return done();

    this.waitlists.pass(waitlist, passing, passed);
    this.#listener?.onWaitlistChanged(waitlist);
    return done();
  }

  /** @returns for each transaction its error number or 0, and the offset of its committed message or −1 */
  #endAll(command: CommandOf<'transactionOutcomes'>, entry: AppliedEntry, placed: PlacedReferences): CommandResult {
    const { producerGroup, transactions, messageIds, outcomes } = command;
    const results: number[] = [];
    let nextReference = 0;

    for (let i = 0; i < transactions.length; i++) {
      const transaction = transactions[i] as number;
      const messageId = messageIds[i] as string;
      const commit = outcomes[i] !== Outcome.rollback;
      const referenceAt = outcomes[i] === Outcome.commitWithReference ? nextReference : null;
      if (referenceAt !== null) nextReference++;

      const ended = this.#end(transaction, messageId, producerGroup, commit, entry, placed, referenceAt);
      if (typeof ended === 'number') results.push(0, ended);
      else results.push(ERRORS[ended].number, NO_OFFSET);
    }

    return { error: 0, results };
  }

  /**
   * Applies one commit or rollback.
   * @param referenceAt index of the commit's reference, if it has one
   * @returns the offset of the committed message, −1, or why it is refused
   */
  #end(
    transaction: number,
    messageId: string,
    producerGroup: string,
    commit: boolean,
    entry: AppliedEntry,
    placed: PlacedReferences,
    referenceAt: number | null,
  ): number | ErrorCode {
    const half = this.halfMessages.get(transaction);
    if (half === undefined) return this.#endedBefore(transaction, proofOf(messageId, producerGroup), commit);
    if (half.messageId !== messageId || half.producerGroup !== producerGroup) return 'TRANSACTION_NOT_FOUND';

    if (!commit) {
      if (half.isHeld === true) return 'TRANSACTION_CONFLICT';
      this.#finish(half, Ended.rolledBack, NO_OFFSET, entry.logTimeMs);
      return NO_OFFSET;
    }

    if (this.waitlists.firstFor(half) !== half) {
      this.waitlists.hold(half);
      this.#listener?.onHalfMessageHeld(half);
      return NO_OFFSET;
    }

    const reference = referenceAt === null ? undefined : placed.references[referenceAt];
    // The message was moved within the log after the proposal: the client has to try again.
    if (referenceAt === null || reference?.position !== half.position) return 'NOT_READY';

    const position = placed.referencePosition(referenceAt);
    let offset = NO_OFFSET;
    if (half.dueMs === undefined) offset = this.#tables.placeReference(reference, position, entry.logTimeMs);
    else this.#tables.timers.deferCommitted(reference, position, half.dueMs, entry);

    this.#finish(half, Ended.committed, offset, entry.logTimeMs);
    return offset;
  }

  /** Answers an outcome for a transaction that is not open: a repetition gets the first result. */
  #endedBefore(transaction: number, proof: number, commit: boolean): number | ErrorCode {
    const ended = this.ended.get(transaction);
    if (ended === undefined || ended.proof !== proof) return 'TRANSACTION_NOT_FOUND';
    if (ended.how === Ended.gone) return commit ? 'TOPIC_NOT_FOUND' : NO_OFFSET;
    return commit === (ended.how === Ended.committed) ? ended.offset : 'TRANSACTION_CONFLICT';
  }

  /**
   * Counts a check for each transaction that is still undecided and due. `before` keeps a repeated command from
   * counting twice.
   * @returns for each transaction 1 if its producer group is to be asked, else 0
   */
  #check({ checks }: CommandOf<'transactionChecks'>, { logTimeMs }: AppliedEntry): CommandResult {
    const intervalMs = this.#tables.setting('transactionCheckIntervalMs');
    const max = this.#tables.setting('transactionCheckMax');

    const results = checks.map(([transaction, before]) => {
      const half = this.halfMessages.get(transaction);
      if (half === undefined || half.isHeld === true || half.checks !== before) return 0;
      if (before >= max || half.nextCheckMs > logTimeMs) return 0;

      half.checks++;
      half.nextCheckMs = logTimeMs + intervalMs;
      return 1;
    });
    return done(...results);
  }

  /**
   * Rolls back transactions with an unknown outcome, and places their messages in a topic where an operator finds them.
   * @returns for each 1 if it was rolled back, else 0
   */
  #expire(
    { transactions }: CommandOf<'transactionsExpire'>,
    { logTimeMs }: AppliedEntry,
    placed: PlacedReferences,
  ): CommandResult {
    const max = this.#tables.setting('transactionCheckMax');

    const results = transactions.map((transaction, i) => {
      const half = this.halfMessages.get(transaction);
      if (half === undefined || half.isHeld === true || half.checks < max || half.nextCheckMs > logTimeMs) return 0;
      const reference = placed.references[i];
      if (reference?.position !== half.position) return 0;

      this.#tables.placeReference(reference, placed.referencePosition(i), logTimeMs);
      this.#finish(half, Ended.rolledBack, NO_OFFSET, logTimeMs);
      return 1;
    });
    return done(...results);
  }

  /**
   * Records where retention has copied half messages. Skips transactions that have ended, or whose messages another
   * entry has moved.
   */
  #relocate({ halves: halfMessages }: CommandOf<'halvesCarry'>): CommandResult {
    for (let at = 0; at + 2 < halfMessages.length; at += 3) {
      const [transaction, before, position] = halfMessages.slice(at, at + 3) as [number, number, number];
      const half = this.halfMessages.get(transaction);
      if (half?.position === before && position > before) half.position = position;
    }
    return done();
  }

  #finish(half: HalfMessage, how: Ended, offset: number, logTimeMs: number): void {
    this.halfMessages.delete(half);
    addOutcome(this.ended, half, how, offset, logTimeMs);
    this.#listener?.onHalfMessageEnded(half, how, logTimeMs);

    const waitlist = this.waitlists.leave(half);
    if (waitlist !== undefined) this.#listener?.onWaitlistChanged(waitlist);
  }
}
