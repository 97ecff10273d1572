import { assert } from '../../../base/assert.ts';
import type { Task } from '../../../base/task.ts';
import { DISCARDED_HALF_MESSAGES_TOPIC } from '../../../protocol/names.ts';
import { TRANSACTION_WAIT_MS } from '../../../protocol/operations/transactions.ts';
import { PushKind } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import type { Session } from '../../requests/session.ts';
import type { ProducerSessions } from './producer-sessions.ts';
import type { HalfMessage } from './state/half-messages.ts';
import { referenceOfHalf } from './state/transactions.ts';

/** Maximum number of transactions in one entry. */
const MAX_GATHERED = 1_000;
/** Delay before a failed proposal is repeated. */
const RETRY_MS = 1_000;
/**
 * Checks that found no member are pushed to the next one that is heard of: at most so many at each of its heartbeats.
 */
const MAX_PUSHED_AT_ONCE = 256;
/** Maximum number of transactions that share a deadline. It bounds the turn in which the open ones get their own. */
const MAX_RECENT = 4_096;

class HalfDeadline implements Deadline {
  readonly transaction: number;
  readonly #due: (transaction: number) => void;
  dueMs = 0;
  slot = -1;

  constructor(transaction: number, due: (transaction: number) => void) {
    this.transaction = transaction;
    this.#due = due;
  }

  due(): void {
    this.#due(this.transaction);
  }
}

/**
 * Asks producer groups for missing outcomes, at the leader. Such a question is a *check*. The number and the times of
 * checks are replicated, so a new leader makes its schedule from the state. If there is no member to ask, or the member
 * disconnects without an answer, the next one that is available is asked.
 *
 * A check counts when its entry is applied, and the last one leads to a rollback. That must not hit committed work
 * whose producers are down, or cannot reach their database. So the leader repeats the latest check without an entry,
 * until a member has answered it with `unknown`.
 */
export class TransactionChecks {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #sessions: ProducerSessions;
  /** By transaction: one for each half message that is not in #recent, while this replica leads. */
  readonly #deadlines = new Map<number, HalfDeadline>();
  /**
   * The newest transactions, ended ones included. Most end long before their first check, and so never need a deadline
   * of their own.
   */
  #recent: number[] = [];
  /** Set for the earliest check among the transactions in #recent. */
  readonly #recentDeadline = new HalfDeadline(-1, () => this.#scheduleRecent());
  /** The transactions whose deadlines have fired in this turn. */
  #due: number[] = [];
  /** By transaction: the connection that was asked last and has not answered. */
  readonly #asked = new Map<number, Session>();
  /** The reverse of #asked, to ask another member when a connection closes. */
  readonly #askedOf = new Map<Session, Set<number>>();
  /** By producer group: transactions whose checks found no member. */
  readonly #unheard = new Map<string, Set<number>>();
  /**
   * Transactions whose latest check was answered with `unknown`, so that their next check counts. A new leader does not
   * know these answers, and repeats the latest check.
   */
  readonly #unknown = new Set<number>();

  constructor(context: BrokerContext, commands: PendingCommands, sessions: ProducerSessions) {
    this.#context = context;
    this.#commands = commands;
    this.#sessions = sessions;
  }

  becameReady(): void {
    const { leadership, scheduler } = this.#context;
    scheduler.spawn(this.#scheduleAll(), { priority: 'background', signal: leadership.signal });
  }

  *#scheduleAll(): Task {
    const { halfMessages } = this.#context.state.transactions;
    for (const half of [...halfMessages.all()]) {
      // It may have ended between two steps.
      if (this.#undecided(half.transaction) !== undefined) this.#schedule(half);
      if (this.#context.scheduler.shouldYield()) yield;
    }
  }

  leadershipLost(): void {
    for (const deadline of this.#deadlines.values()) this.#context.deadlines.remove(deadline);
    this.#deadlines.clear();
    this.#takeRecent();
    this.#due = [];
    this.#asked.clear();
    this.#askedOf.clear();
    this.#unheard.clear();
    this.#unknown.clear();
  }

  /** A member does not know the outcome, so the next check counts. */
  answeredUnknown({ transaction, checks }: HalfMessage): void {
    if (checks > 0 && this.#deadlines.has(transaction)) this.#unknown.add(transaction);
  }

  #undecided(transaction: number): HalfMessage | undefined {
    const half = this.#context.state.transactions.halfMessages.get(transaction);
    return half?.isHeld === true ? undefined : half;
  }

  /** Schedules the first check of a half message. */
  stored({ transaction, nextCheckMs }: HalfMessage): void {
    if (this.#recent.push(transaction) === MAX_RECENT) {
      this.#scheduleRecent();
      return;
    }
    const { clock, deadlines, replica } = this.#context;
    // Compared in monotonic time, because log time may have jumped since the deadline was set.
    const delayMs = Math.max(0, nextCheckMs - replica.logTimeMs());
    if (this.#recentDeadline.slot < 0 || clock.monotonicMs() + delayMs < this.#recentDeadline.dueMs)
      deadlines.set(this.#recentDeadline, delayMs);
  }

  #scheduleRecent(): void {
    for (const transaction of this.#takeRecent()) {
      const half = this.#undecided(transaction);
      if (half !== undefined) this.#schedule(half);
    }
  }

  #takeRecent(): readonly number[] {
    const recent = this.#recent;
    this.#recent = [];
    this.#context.deadlines.remove(this.#recentDeadline);
    return recent;
  }

  /**
   * Deadlines are in monotonic time, the schedule is in log time. A deadline that fires too early by log time is set
   * again.
   */
  #schedule({ transaction, nextCheckMs }: HalfMessage, atLeastMs = 0): void {
    const deadline = this.#deadlines.get(transaction) ?? new HalfDeadline(transaction, (due) => this.#isDue(due));
    this.#deadlines.set(transaction, deadline);
    this.#context.deadlines.set(deadline, Math.max(atLeastMs, nextCheckMs - this.#context.replica.logTimeMs()));
  }

  /**
   * Log time of the next check. The state has only that of the next one that counts, which is in the past while checks
   * are repeated.
   */
  nextCheckMs({ transaction, nextCheckMs }: HalfMessage): number {
    const { clock, replica } = this.#context;
    const deadline = this.#deadlines.get(transaction);
    if (deadline === undefined || nextCheckMs > replica.logTimeMs()) return nextCheckMs;
    return replica.logTimeMs() + Math.max(0, Math.ceil(deadline.dueMs - clock.monotonicMs()));
  }

  /** The transaction has its outcome. */
  ended({ transaction, producerGroup }: HalfMessage): void {
    const deadline = this.#deadlines.get(transaction);
    // Without a deadline of its own, it was never checked.
    if (deadline === undefined) return;
    this.#context.deadlines.remove(deadline);
    this.#deadlines.delete(transaction);
    this.#unknown.delete(transaction);
    this.#forgetAsked(transaction);
    this.#forgetUnheard(producerGroup, transaction);
  }

  /**
   * Like ended() for each, over several turns. A check that is due before its step finds no transaction, and does
   * nothing.
   */
  allEnded(halfMessages: readonly HalfMessage[]): void {
    this.#context.scheduler.spawn(this.#endAll(halfMessages), { priority: 'background' });
  }

  *#endAll(halfMessages: readonly HalfMessage[]): Task {
    for (const half of halfMessages) {
      this.ended(half);
      if (this.#context.scheduler.shouldYield()) yield;
    }
  }

  /** A member of the group is available: sends it the checks that found no member before. */
  heard(group: string): void {
    const waiting = this.#unheard.get(group);
    if (waiting === undefined) return;
    for (const transaction of [...waiting].slice(0, MAX_PUSHED_AT_ONCE)) {
      this.#ask(transaction);
    }
  }

  /** The member has left the group: asks another one for the outcomes that it has not reported. */
  left(group: string, session: Session): void {
    for (const transaction of [...(this.#askedOf.get(session) ?? [])]) {
      if (this.#context.state.transactions.halfMessages.get(transaction)?.producerGroup === group)
        this.#ask(transaction);
    }
  }

  closed(session: Session): void {
    const left = this.#askedOf.get(session);
    this.#askedOf.delete(session);
    for (const transaction of left ?? []) {
      this.#asked.delete(transaction);
      this.#ask(transaction);
    }
  }

  /** Transactions that are due in the same turn of the event loop share entries. */
  #isDue(transaction: number): void {
    if (this.#due.push(transaction) === 1) this.#context.scheduler.endOfTurn(() => this.#propose());
  }

  #propose(): void {
    const { state, replica } = this.#context;
    const due = this.#due;
    this.#due = [];
    const max = state.setting('transactionCheckMax');
    const checks: HalfMessage[] = [];
    const expired: HalfMessage[] = [];
    const waiting = new Map<string, boolean>();
    for (const transaction of due) {
      const half = state.transactions.halfMessages.get(transaction);
      if (half === undefined || !this.#deadlines.has(transaction)) continue;
      if (half.nextCheckMs > replica.logTimeMs()) this.#schedule(half, 1);
      else if (this.#isAwaited(half, waiting)) this.#repeat(half);
      else if (half.checks < max) checks.push(half);
      else expired.push(half);
    }
    for (let i = 0; i < checks.length; i += MAX_GATHERED) this.#check(checks.slice(i, i + MAX_GATHERED));
    for (let i = 0; i < expired.length; i += MAX_GATHERED) this.#expire(expired.slice(i, i + MAX_GATHERED));
  }

  /**
   * Whether to repeat the latest check without counting it. That is so if no member has answered it with `unknown`, and
   * for TRANSACTION_WAIT_MS also if a member has `waitForOutcome`. The first check always counts: the replicated count
   * is how any leader knows that it must report the transaction to operators.
   * @param waiting results of waitsForOutcomes() in this turn, by topic and producer group; it passes over all members
   */
  #isAwaited(half: HalfMessage, waiting: Map<string, boolean>): boolean {
    const { transaction, checks, storedMs, topicId, producerGroup } = half;
    if (checks === 0) return false;
    if (!this.#unknown.delete(transaction)) return true;
    if (this.#context.replica.logTimeMs() - storedMs >= TRANSACTION_WAIT_MS) return false;

    const key = `${topicId} ${producerGroup}`;
    return waiting.getOrInsertComputed(key, () =>
      this.#sessions.waitsForOutcomes(producerGroup, this.#mayAnswer(topicId)),
    );
  }

  #repeat(half: HalfMessage): void {
    this.#schedule(half, this.#context.state.setting('transactionCheckIntervalMs'));
    this.#ask(half.transaction);
  }

  /**
   * Any user can join a producer group. The member that gets a check reads the message, so it needs the permission to
   * read the topic's unsent messages.
   */
  #mayAnswer(topicId: number): (member: Session) => boolean {
    const { state, access } = this.#context;
    const topic = state.topics.withId(topicId)?.name ?? '';
    return (member) => access.mayReadUnsent(member, topic);
  }

  #check(halfMessages: readonly HalfMessage[]): void {
    const checks = halfMessages.map(({ transaction, checks: before }) => [transaction, before] as const);
    this.#commands.propose({ type: 'transactionChecks', checks }, (error, results) => {
      halfMessages.forEach(({ transaction }, i) => {
        this.#again(transaction, error === null);
        if (error === null && results[i] === 1) this.#ask(transaction);
      });
    });
  }

  /** Rolls back transactions that have had all their checks, and keeps their messages in a topic for operators. */
  #expire(halfMessages: readonly HalfMessage[]): void {
    const topic = this.#context.state.topics.named(DISCARDED_HALF_MESSAGES_TOPIC);
    assert(topic !== undefined, 'made with the first half message');
    const topicId = topic.id;
    const transactions = halfMessages.map(({ transaction }) => transaction);
    // A reference for a single message, not for a whole batch: only those tell readers the queue for which the message
    // was meant.
    const references = halfMessages.map((half) => ({
      ...referenceOfHalf(half, topicId, 0),
      messageIndex: 0,
      originTopicId: half.topicId,
      originQueueId: half.queueId,
    }));
    this.#commands.propose(
      { type: 'transactionsExpire', transactions },
      (error, results) => {
        const discarded = results.reduce((sum, result) => sum + result, 0);
        if (discarded > 0) {
          this.#context.metrics.transactionsDiscarded(discarded);
          this.#context.metrics.event('transactions discarded', { discarded, topic: DISCARDED_HALF_MESSAGES_TOPIC });
        }
        halfMessages.forEach((half, i) => {
          if (results[i] === 1) this.#context.observations.discarded.add(`${half.topicId} ${half.producerGroup}`, half);
        });
        for (const transaction of transactions) this.#again(transaction, error === null);
      },
      references,
    );
  }

  /** Schedules the next check from the state, unless the transaction has ended. */
  #again(transaction: number, applied: boolean): void {
    const half = this.#context.state.transactions.halfMessages.get(transaction);
    if (half !== undefined && this.#deadlines.has(transaction)) this.#schedule(half, applied ? 0 : RETRY_MS);
  }

  /** Pushes a check to the next member of the producer group. If there is none, the check waits for a heartbeat. */
  #ask(transaction: number): void {
    const half = this.#undecided(transaction);
    if (half === undefined) return;
    const { messageId, producerGroup, checks } = half;
    this.#forgetAsked(transaction);
    this.#forgetUnheard(producerGroup, transaction);
    const session = this.#sessions.pick(producerGroup, this.#mayAnswer(half.topicId));
    if (session === null) {
      this.#unheard.getOrInsertComputed(producerGroup, () => new Set()).add(transaction);
      return;
    }
    this.#asked.set(transaction, session);
    this.#askedOf.getOrInsertComputed(session, () => new Set()).add(transaction);
    session.push(PushKind.transactionCheck, { transaction, messageId, producerGroup, check: checks });
  }

  #forgetAsked(transaction: number): void {
    const session = this.#asked.get(transaction);
    if (session === undefined) return;
    this.#asked.delete(transaction);
    const asked = this.#askedOf.get(session);
    asked?.delete(transaction);
    if (asked?.size === 0) this.#askedOf.delete(session);
  }

  #forgetUnheard(group: string, transaction: number): void {
    const waiting = this.#unheard.get(group);
    waiting?.delete(transaction);
    if (waiting?.size === 0) this.#unheard.delete(group);
  }
}
