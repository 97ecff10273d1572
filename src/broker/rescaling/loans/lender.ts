import type { LeaderNote } from '../../../routing/leader-notes.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { LimitShare } from '../../jobs/controls/state/limit-share.ts';
import { isLimitedByKey, type ServedRequest } from '../../jobs/pop/by-key/pop-order.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import { ALL_IN_USE, LOAN_BEAT_MS, type LoanParts, TURN_MS, takesTurns } from './parts.ts';
import { compareTickets, type Loan, loanKey } from './state.ts';

/** The lender's own use of the limit between two loans, if the two sides take turns (takesTurns()). */
interface Turn {
  /** The last pop that a loan has held back. */
  request: ServedRequest;
  /**
   * The monotonic time at which the turn ends. Infinity: the turn has not begun, because the borrower's running jobs
   * leave no room yet. null: it is not the lender's turn.
   */
  endMs: number | null;
}

/**
 * Lends this broker group's share of a job queue's limit to closed broker groups that have due jobs (`state.ts` has the
 * overview). It runs at the leader: it answers `borrow` leader notes, logs the loans, and repeats each grant every
 * LOAN_BEAT_MS. `jobs/controls/pop-gate.ts` asks it how much of the share is left for the pops here.
 */
export class Lender implements Deadline, Lifecycle {
  readonly #parts: LoanParts;
  /**
   * For a loan whose borrower has stopped delivering: the jobs that still run there. A loan without an entry uses the
   * whole share.
   */
  readonly #running = new WeakMap<Loan, number>();
  /**
   * The loanKey() of each `loanSet` that is proposed and not applied yet. There is one at a time, or two borrowers
   * could each wait for the other's loan to end.
   */
  readonly #changing = new Set<string>();
  readonly #turns = new WeakMap<LimitShare, Turn>();
  /**
   * The shares for which the last pop that had to wait for a loan had an order, or limits for keys. Only the
   * description of the consumer group needs this (waitsInOrder()).
   */
  readonly #inOrder = new WeakSet<LimitShare>();
  dueMs = 0;
  slot = -1;

  constructor(parts: LoanParts) {
    this.#parts = parts;
    parts.notes.listen('borrow', (note) => this.#heard(note));
  }

  /**
   * How much of the share the borrowers use; ALL_IN_USE or more while one may deliver.
   * @param except a borrower that does not count
   */
  lent(topicId: number, group: string, except = ''): number {
    let sum = 0;
    for (const loan of this.#parts.context.state.loans.of(topicId, group))
      if (loan.borrower !== except) sum += this.#running.get(loan) ?? ALL_IN_USE;
    return sum;
  }

  /** Like lent(), for a pop of this broker group, which then asks for a turn. */
  lentAgainst(topic: TopicState, request: ServedRequest, share: LimitShare): number {
    const lent = this.lent(topic.id, request.group);
    if (lent === 0) return 0;

    if (request.ordered || isLimitedByKey(request)) this.#inOrder.add(share);
    else this.#inOrder.delete(share);
    if (takesTurns(topic, request)) this.#turns.set(share, { request, endMs: this.#turns.get(share)?.endMs ?? null });
    return lent;
  }

  /** Whether an order, or limits for keys, make all jobs here wait for the borrower's backlog. */
  waitsInOrder(topic: string, group: string): boolean {
    const share = this.#parts.context.state.controls.of(group)?.limits.get(topic);
    return share !== undefined && this.#inOrder.has(share);
  }

  afterApply(): void {
    const { deadlines, leadership, state } = this.#parts.context;
    if (!state.loans.isEmpty && this.slot < 0 && leadership.ready) deadlines.set(this, 0);
  }

  due(): void {
    const { deadlines, leadership, state } = this.#parts.context;
    if (!leadership.ready || state.loans.isEmpty) return;
    for (const loan of state.loans.all()) this.#grant(loan);
    deadlines.set(this, LOAN_BEAT_MS);
  }

  /**
   * Tells the borrower that it has the loan, and how much of the limit the others still use. A borrower that has a
   * later ticket by now answers with that ticket.
   */
  #grant({ topicId, group, borrower: peer, term, serial }: Loan): void {
    const { context, notes } = this.#parts;
    const topic = context.state.topics.withId(topicId) as TopicState;
    const running = this.#parts.running(group, topic) + this.lent(topicId, group, peer);
    notes.send('lend', { peer, topic: topic.name, group, version: topic.version, term, serial, running });
  }

  #heard(note: LeaderNote<'borrow'>): void {
    const { leadership, state } = this.#parts.context;
    const { peer, group, running, wantsLoan } = note;
    const topic = state.topics.named(note.topic);
    if (!leadership.ready || topic?.version !== note.version) return;
    const loan = state.loans.of(topic.id, group).find(({ borrower }) => borrower === peer);
    if (loan !== undefined && compareTickets(note, loan) <= 0) return;

    const isFree = wantsLoan === 1 && this.lent(topic.id, group, peer) < ALL_IN_USE;
    // A loan of term 0 comes from the move itself.
    const isRenewal = loan !== undefined && loan.term > 0;
    if (isFree && !this.#hasTurn(topic, group, isRenewal)) this.#change(topic.id, note, false);
    else if (loan !== undefined) {
      this.#running.set(loan, running);
      this.#parts.wake(topic.id, group);
      if (running === 0) this.#change(topic.id, note, true);
    }
  }

  /**
   * Whether this broker group keeps the limit for its own jobs although a borrower asks for it.
   * @param isRenewal the borrower has just had its turn, so the lender's turn may begin
   */
  #hasTurn(topic: TopicState, group: string, isRenewal: boolean): boolean {
    const { clock, replica, state } = this.#parts.context;
    const share = state.controls.of(group)?.limits.get(topic.name);
    const turn = share && this.#turns.get(share);
    if (share === undefined || turn === undefined) return false;

    const nowMs = clock.monotonicMs();
    if (isRenewal) turn.endMs ??= Number.POSITIVE_INFINITY;
    const hasRoom = this.lent(topic.id, group) < Math.min(share.concurrency, ALL_IN_USE);
    if (turn.endMs !== null && hasRoom) turn.endMs = Math.min(turn.endMs, nowMs + TURN_MS);

    const hasJobs = this.#parts.dueAtMs(topic, turn.request) <= replica.logTimeMs();
    if (!hasJobs || nowMs >= (turn.endMs ?? 0)) turn.endMs = null;
    return turn.endMs !== null;
  }

  #change(
    topicId: number,
    { peer: borrower, group, version, term, serial }: Omit<LeaderNote<'borrow'>, 'topic' | 'running' | 'wantsLoan'>,
    isEnded: boolean,
  ): void {
    const key = loanKey(topicId, group);
    if (this.#changing.has(key)) return;
    this.#changing.add(key);
    this.#parts.commands.propose(
      { type: 'loanSet', topicId, version, group, borrower, term, serial, isEnded },
      (error) => {
        this.#changing.delete(key);
        if (isEnded) this.#parts.wake(topicId, group);
        // The borrower delivers nothing until it hears of the grant, so that does not wait for the next beat.
        else if (error === null)
          for (const loan of this.#parts.context.state.loans.of(topicId, group)) this.#grant(loan);
      },
    );
  }
}
