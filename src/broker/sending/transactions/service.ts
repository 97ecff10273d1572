import { ENTRY_HEADER_BYTES } from '../../../log/layout.ts';
import { onTopic } from '../../../protocol/access/actions.ts';
import { ERRORS, type ErrorCode, LedgerError } from '../../../protocol/errors.ts';
import { checkGroupName } from '../../../protocol/names.ts';
import { type HalfDescription, MAX_PASSED, type TransactionRef } from '../../../protocol/operations/transactions.ts';
import { Op, type OperationName, type RequestBody } from '../../../protocol/operations.ts';
import { formatTransactionId } from '../../../protocol/transaction-id.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { StateLimits } from '../../limits.ts';
import { type Answer, checkReady, type Reply, refuse, withBytes } from '../../requests/answers.ts';
import type { GatheredCommands } from '../../requests/proposals/gathered-commands.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { refusalError } from '../../requests/refusals/causes.ts';
import { requester, type Session } from '../../requests/session.ts';
import type { CommandOf } from '../../state/commands.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import type { DeliveryReference } from '../references/state/delivery.ts';
import { HeldCommits } from './held-commits.ts';
import { ProducerSessions } from './producer-sessions.ts';
import { Outcome } from './state/commands.ts';
import { Ended } from './state/ended-transactions.ts';
import type { HalfMessage } from './state/half-messages.ts';
import { referenceOfCommit, type TransactionsListener } from './state/transactions.ts';
import type { Waitlist } from './state/waitlists.ts';
import { TransactionChecks } from './transaction-checks.ts';

/**
 * # Transactions
 *
 * A producer sends a message that consumers must see only if the producer's own database transaction commits.
 *
 *  1. The producer sends a *half message*. It is stored, but enters no queue (`state/transactions.ts`). Its log
 *     position is the number of the transaction.
 *  2. The producer reports the outcome. For a commit, the leader logs a reference that places the message in its queue.
 *     The first outcome in the log counts.
 *  3. If no outcome arrives, the leader *checks*: it asks a member of the producer group (`transaction-checks.ts`). If
 *     the producers do not know the outcome at the last check, the transaction is rolled back.
 *
 * Transactions of one ordering key can keep the order of their database commits (`state/waitlists.ts`).
 *
 * This class handles the requests of producers and operators, and passes the events of apply on to the leader's checks
 * and held commits.
 */
export class TransactionService implements TransactionsListener, Lifecycle {
  readonly #context: BrokerContext;
  readonly #ends: GatheredCommands;
  readonly #reader: Reader;
  readonly #sessions: ProducerSessions;
  readonly #checks: TransactionChecks;
  readonly #held: HeldCommits;

  constructor(context: BrokerContext, commands: PendingCommands, gathered: GatheredCommands, reader: Reader) {
    const { clock, scheduler, limits, state } = context;
    this.#context = context;
    this.#ends = gathered;
    this.#reader = reader;
    this.#sessions = new ProducerSessions(clock, scheduler, limits.producerSessionMs, limits.maxProducerSessions);
    this.#checks = new TransactionChecks(context, commands, this.#sessions);
    this.#held = new HeldCommits(context, commands);
    state.transactions.listen(this);
  }

  /** Reports the outcome of one transaction: from its producer, in answer to a check, or from an operator. */
  end(session: Session, requestId: number, request: RequestBody<'transactionEnd'>): void {
    const { transaction, messageId, producerGroup, outcome, source, waitMs } = request;
    const refusal = this.#context.leadership.refusal();
    if (refusal !== null) {
      refuse(this.#context, session, requestId, refusal, request);
      return;
    }
    const half = this.#context.state.transactions.halfMessages.get(transaction);
    // A refusal names the topic, which a client must not learn by guessing numbers. With another message id the request
    // ends nothing.
    const denial = half?.messageId === messageId ? this.#refusal(session, 'transactionEnd', half) : null;
    if (denial !== null) {
      session.refuse(requestId, 'NO_PERMISSION', denial);
      return;
    }
    const isOwn = half?.messageId === messageId && half.producerGroup === producerGroup;
    if (outcome === 'unknown') {
      if (isOwn && source === 'check') this.#checks.answeredUnknown(half);
      session.respond(Op.transactionEnd, requestId, { offset: -1 });
      return;
    }
    const commit = outcome === 'commit';
    if (commit && isOwn && half.isHeld === true && waitMs !== undefined) {
      const { ended } = this.#context.state.transactions;
      this.#held.wait(half, waitMs, () =>
        session.respond(Op.transactionEnd, requestId, { offset: ended.get(transaction)?.offset ?? -1 }),
      );
      return;
    }
    const command: CommandOf<'transactionEnd'> = {
      type: 'transactionEnd',
      transaction,
      messageId,
      producerGroup,
      commit,
    };
    const references = commit && half !== undefined ? [referenceOfCommit(half)] : [];
    this.#ends.propose(
      command,
      (error, results) => {
        if (source === 'operator') this.#recordByHand(session, request, error);
        if (error === null) session.respond(Op.transactionEnd, requestId, { offset: results[0] ?? -1 });
        else refuse(this.#context, session, requestId, error, request);
      },
      references,
      { key: null },
    );
  }

  /** Proposes all outcomes in one command, except those for which the client has no permission. */
  endAll(session: Session, requestId: number, request: RequestBody<'transactionOutcomes'>): void {
    const { leadership, state } = this.#context;
    const refusal = leadership.refusal();
    if (refusal !== null) {
      refuse(this.#context, session, requestId, refusal, request);
      return;
    }
    const transactions: number[] = [];
    const messageIds: string[] = [];
    const outcomes: Outcome[] = [];
    const references: DeliveryReference[] = [];
    const denied: number[] = [];
    let reason = '';
    // The outcomes of a list are usually of one topic.
    let allowedTopicId = -1;
    request.outcomes.forEach(({ transaction, messageId, commit }, i) => {
      const found = state.transactions.halfMessages.get(transaction);
      const half = found?.messageId === messageId ? found : undefined;
      const denial =
        half === undefined || half.topicId === allowedTopicId
          ? null
          : this.#refusal(session, 'transactionOutcomes', half);
      if (denial !== null) {
        reason = denial;
        denied.push(i);
        return;
      }
      if (half !== undefined) allowedTopicId = half.topicId;
      transactions.push(transaction);
      messageIds.push(messageId);
      if (commit && half !== undefined) {
        outcomes.push(Outcome.commitWithReference);
        references.push(referenceOfCommit(half));
      } else outcomes.push(commit ? Outcome.commitWithoutReference : Outcome.rollback);
    });
    const done = (error: ErrorCode | null, applied: readonly number[]): void => {
      if (error !== null) {
        refuse(this.#context, session, requestId, error, request);
        return;
      }
      const results = [...applied];
      for (const i of denied) results.splice(2 * i, 0, ERRORS.NO_PERMISSION.number, -1);
      session.respond(Op.transactionOutcomes, requestId, { results });
    };
    const command = {
      type: 'transactionOutcomes',
      producerGroup: request.producerGroup,
      transactions,
      messageIds,
      outcomes,
    } as const;
    if (request.outcomes.length === 0) done(null, []);
    else if (transactions.length === 0) session.refuse(requestId, 'NO_PERMISSION', reason);
    else this.#ends.propose(command, done, references, { key: null });
  }

  /** Appends a transaction to the waitlist of its ordering key, and names the transactions that it may have to pass. */
  join(request: TransactionRef, session: Session): Answer<'transactionJoin'> {
    const { halfMessages, waitlists } = this.#context.state.transactions;
    const half = this.#ownOpen(session, 'transactionJoin', request);
    // Nothing to join: the transaction has ended, or has no key. Below the command's feature level, none has a key.
    if (half?.keyHash === undefined) return {};
    if (half.isWaitlisted !== true) this.#checkRoomInWaitlist(half);

    return this.#changeWaitlist({ type: 'transactionJoin', transaction: half.transaction }, request, () =>
      halfMessages.get(half.transaction) === undefined
        ? {}
        : { ahead: waitlists.passableBy(half, MAX_PASSED).map(({ messageId }) => messageId) },
    );
  }

  /** Corrects a waitlist: in the database, one transaction has committed before others that joined earlier. */
  pass(request: RequestBody<'transactionPass'>, session: Session): Answer<'transactionPass'> {
    const { transaction, passing, passed } = request;
    if (this.#ownOpen(session, 'transactionPass', request)?.isWaitlisted !== true) return {};
    return this.#changeWaitlist({ type: 'transactionPass', transaction, passing, passed }, request, () => ({}));
  }

  /** @returns undefined if the transaction has ended @throws LedgerError NOT_LEADER, NOT_READY, NO_PERMISSION */
  #ownOpen(session: Session, operation: OperationName, ref: TransactionRef): HalfMessage | undefined {
    checkReady(this.#context);
    const half = this.#context.state.transactions.halfMessages.get(ref.transaction);
    if (half?.messageId !== ref.messageId) return undefined;

    const denial = this.#refusal(session, operation, half);
    if (denial !== null) throw new LedgerError('NO_PERMISSION', denial);
    return half;
  }

  /**
   * Limits the messages that wait behind an undecided transaction. Held messages are half messages, so one stuck key
   * could otherwise use up the room of its whole producer group.
   * @throws LedgerError TOO_MANY
   */
  #checkRoomInWaitlist(half: HalfMessage): void {
    const { brokerName, transactions } = this.#context.state;
    const waitlist = transactions.waitlists.ofKey(half);
    const [first] = waitlist?.halves ?? [];
    if (waitlist === undefined || first === undefined || first.isHeld === true) return;

    const { maxHeldOfKey, maxHeldMessages } = StateLimits;
    const isGroupFull = first.checks > 0 && transactions.waitlists.heldCount >= maxHeldMessages;
    if (waitlist.heldCount < maxHeldOfKey && !isGroupFull) return;

    const id = formatTransactionId({ ...first, brokerName });
    const limit = isGroupFull ? `${maxHeldMessages} in broker group ${brokerName}` : `${maxHeldOfKey} of one key`;
    throw new LedgerError(
      'TOO_MANY',
      `the undecided transaction ${id} holds up ${waitlist.heldCount} messages with this ordering key, and at most ${limit} may wait: start a producer of group ${first.producerGroup}, or decide it with \`ledgermq transaction commit\` or \`rollback\``,
    );
  }

  #changeWaitlist<T>(
    command: CommandOf<'transactionJoin' | 'transactionPass'>,
    request: TransactionRef,
    response: () => T,
  ): Reply<T> {
    return ({ session, requestId, respond }) => {
      const done = (error: ErrorCode | null): void => {
        if (error === null) respond(response());
        else refuse(this.#context, session, requestId, error, request);
      };
      this.#ends.propose(command, done, [], { key: null });
    };
  }

  #recordByHand(
    session: Session,
    { transaction, messageId, producerGroup, outcome }: RequestBody<'transactionEnd'>,
    error: ErrorCode | null,
  ): void {
    const fields = { transaction, messageId, producerGroup, outcome, ...requester(session), error: error ?? '' };
    this.#context.metrics.event('transaction ended by hand', fields);
  }

  /** A producer offers its connection for the checks of its group, or withdraws it with `leave`. */
  heartbeat(
    { group, leave = false, waitForOutcome }: RequestBody<'producerHeartbeat'>,
    session: Session,
  ): Answer<'producerHeartbeat'> {
    checkReady(this.#context);
    checkGroupName(group);
    if (leave) {
      this.#sessions.left(group, session);
      this.#checks.left(group, session);
      return {};
    }
    if (!this.#sessions.heard(group, session, waitForOutcome))
      throw new LedgerError(
        'TOO_MANY',
        `the leader has ${this.#context.limits.maxProducerSessions} pairs of producer group and connection, the maximum: use fewer producer groups, or close unused transaction producers`,
      );
    // The answer goes out before the checks that have waited for a producer.
    return ({ respond }) => {
      respond({});
      this.#checks.heard(group);
    };
  }

  /** Whether a member of the producer group can be asked about transactions of the topic. */
  hasProducer(group: string, topic: string): boolean {
    return this.#sessions.has(group, (member) => this.#context.access.mayReadUnsent(member, topic));
  }

  get({ transaction, messageId }: TransactionRef, session: Session): Answer<'transactionGet'> {
    const half = this.#context.state.transactions.halfMessages.get(transaction);
    if (half === undefined || half.messageId !== messageId)
      throw refusalError(this.#context, 'TRANSACTION_NOT_FOUND', { messageId });
    const denial =
      this.#refusal(session, 'transactionGet', half) ??
      this.#context.access.unsentRefusal(session, 'transactionGet', this.#topicName(half.topicId));
    if (denial !== null) throw new LedgerError('NO_PERMISSION', denial);
    return this.#reader
      .entry(half.position, half.sizeBytes)
      .then((entry) => withBytes(this.#describe(half), entry.subarray(ENTRY_HEADER_BYTES)));
  }

  list({ producerGroup, after, limit }: RequestBody<'transactionList'>, session: Session): Answer<'transactionList'> {
    const { halfMessages } = this.#context.state.transactions;
    const listed: HalfDescription[] = [];
    for (const half of halfMessages.all()) {
      if (half.transaction <= after || (producerGroup !== '' && half.producerGroup !== producerGroup)) continue;
      if (!this.#context.access.seesTopic(session, this.#topicName(half.topicId))) continue;
      if (listed.push(this.#describe(half)) === limit) break;
    }
    const [oldest] = halfMessages.all();
    return {
      halves: listed,
      total: halfMessages.size,
      ...(oldest !== undefined && { oldestStoredMs: oldest.storedMs }),
      logTimeMs: this.#context.replica.logTimeMs(),
    };
  }

  /**
   * Requests about a transaction need Pub on the topic of its message.
   * @returns why the client may not; null if it may
   */
  #refusal(session: Session, operation: OperationName, half: HalfMessage): string | null {
    return this.#context.access.refusalOf(session, operation, [onTopic(this.#topicName(half.topicId), 'Pub')]);
  }

  #describe(half: HalfMessage): HalfDescription {
    const { topicId, transaction, messageId, producerGroup, queueId, storedMs, checks } = half;
    const nextCheckMs = this.#checks.nextCheckMs(half);
    const topic = this.#topicName(topicId);
    const described = { transaction, messageId, producerGroup, topic, queueId, storedMs, nextCheckMs, checks };

    const { waitlists } = this.#context.state.transactions;
    const first = waitlists.firstFor(half);
    const holdsUp = waitlists.heldUpBy(half);
    if (half.isHeld === true)
      return { ...described, heldBy: { transaction: first.transaction, messageId: first.messageId } };
    return holdsUp > 0 ? { ...described, holdsUp } : described;
  }

  #topicName(topicId: number): string {
    return this.#context.state.topics.withId(topicId)?.name ?? '';
  }

  // ---- events at apply ----------------------------------------------------------------------------------------------

  onHalfMessage(half: HalfMessage): void {
    if (this.#context.leadership.ready) this.#checks.stored(half);
  }

  onHalfMessageEnded(half: HalfMessage, how: Ended, logTimeMs: number): void {
    if (!this.#context.leadership.ready) return;
    this.#checks.ended(half);
    if (half.isHeld === true) this.#held.ended(half);
    this.#context.metrics.transactionEnded(
      this.#topicName(half.topicId),
      how === Ended.committed,
      logTimeMs - half.storedMs,
    );
  }

  onHalfMessageHeld(half: HalfMessage): void {
    if (this.#context.leadership.ready) this.#checks.ended(half);
  }

  onWaitlistChanged(waitlist: Waitlist): void {
    if (this.#context.leadership.ready) this.#held.changed(waitlist);
  }

  /** Their topic was deleted. They are not counted as ended, because the metrics of a topic are deleted with it. */
  onHalfMessagesGone(halfMessages: readonly HalfMessage[]): void {
    if (this.#context.leadership.ready) this.#checks.allEnded(halfMessages);
  }

  becameReady(): void {
    this.#checks.becameReady();
    const { waitlists } = this.#context.state.transactions;
    if (waitlists.heldCount > 0) for (const waitlist of waitlists.all()) this.#held.changed(waitlist);
  }

  afterApply(): void {
    this.#held.propose();
  }

  leadershipLost(): void {
    this.#checks.leadershipLost();
    this.#held.leadershipLost();
    this.#sessions.clear();
  }

  close(): void {
    this.leadershipLost();
  }

  closed(session: Session): void {
    this.#sessions.closed(session);
    this.#checks.closed(session);
  }
}
