import type { LeaderNote } from '../../../routing/leader-notes.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { ServedRequest } from '../../jobs/pop/by-key/pop-order.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import { ALL_IN_USE, LOAN_BEAT_MS, type LoanParts, TURN_MS, takesTurns } from './parts.ts';
import { borrows, compareTickets, lenderOf, loanKey, type Ticket } from './state.ts';

/** A loan that this leader wants or has. */
interface Claim extends Ticket {
  readonly topic: TopicState;
  /** Of the topic's record. With the next one, another broker group may lend. */
  readonly version: number;
  /** The consumer group's last pop. It tells which jobs count as due, and whether the two sides take turns. */
  request: ServedRequest;
  /** What the other broker groups use of the limit: their running jobs, or ALL_IN_USE until the loan is granted. */
  elsewhere: number;
  /** No job was due at the last beat, or since. The claim ends when it is idle at two beats in a row. */
  isIdle: boolean;
  /** A pop has come since the grant. Without workers, turns would only fill the lender's log. */
  isUsed: boolean;
  /**
   * What is left of the borrower's turn. Each `lend` leader note takes one beat from it, so the turn does not end while
   * the lender is down.
   */
  turnMs: number;
}

/**
 * Borrows the limit of a job queue for a closed broker group that has due jobs (`state.ts` has the overview). It runs
 * at the leader, where `jobs/controls/pop-gate.ts` calls claim() before such a job is delivered. Every LOAN_BEAT_MS, a
 * *beat* repeats the requests to the lenders, and ends the claims that have no due jobs.
 */
export class Borrower implements Deadline, Lifecycle {
  readonly #parts: LoanParts;
  /** By loanKey(). A claim ends when it is idle, when its topic changes, or with the leadership. */
  readonly #claims = new Map<string, Claim>();
  #serial = 0;
  dueMs = 0;
  slot = -1;

  constructor(parts: LoanParts) {
    this.#parts = parts;
    parts.notes.listen('lend', (note) => this.#heard(note));
  }

  borrows(group: string, topic: TopicState): boolean {
    const { brokerName, controls } = this.#parts.context.state;
    return borrows(brokerName, topic, controls.of(group)?.limits.get(topic.name)?.limit);
  }

  /**
   * A pop has found a due job. Asks for the loan if necessary.
   * @returns what others use of the limit; ALL_IN_USE or more without a loan
   */
  claim(topic: TopicState, request: ServedRequest): number {
    const known = this.#claimOf(topic, request.group);
    if (known !== undefined) {
      known.request = request;
      known.isIdle = false;
      known.isUsed = known.elsewhere < ALL_IN_USE;
      return known.elsewhere;
    }

    this.#ask(topic, request);
    if (this.slot < 0) this.#parts.context.deadlines.set(this, LOAN_BEAT_MS);
    return ALL_IN_USE;
  }

  /** Asks for a loan with a new ticket, which tells the lender that any earlier loan is over. */
  #ask(topic: TopicState, request: ServedRequest): void {
    const unanswered = { elsewhere: ALL_IN_USE, isIdle: false, isUsed: false, turnMs: TURN_MS };
    this.#claims.set(loanKey(topic.id, request.group), {
      ...this.#nextTicket(),
      topic,
      version: topic.version,
      request,
      ...unanswered,
    });
    this.#report(topic, request.group);
  }

  /** The topics in which the group has due jobs, but no loan yet. */
  waitingIn(group: string): TopicState[] {
    return [...this.#claims.values()].flatMap(({ topic, request, elsewhere }) =>
      request.group === group && elsewhere >= ALL_IN_USE ? topic : [],
    );
  }

  #claimOf({ id, version }: TopicState, group: string): Claim | undefined {
    const claim = this.#claims.get(loanKey(id, group));
    return claim?.version === version ? claim : undefined;
  }

  #nextTicket(): Ticket {
    return { term: this.#parts.context.replica.role().term, serial: ++this.#serial };
  }

  /**
   * Tells the lender how many jobs run here, and whether a loan is wanted. Without a claim, a new ticket ends the loan.
   */
  #report(topic: TopicState, group: string): void {
    const claim = this.#claimOf(topic, group);
    const { term, serial } = claim ?? this.#nextTicket();
    const running = this.borrows(group, topic) ? this.#parts.running(group, topic) : 0;
    const about = { peer: lenderOf(topic) ?? '', topic: topic.name, group, version: topic.version };
    this.#parts.notes.send('borrow', { ...about, term, serial, running, wantsLoan: Number(claim !== undefined) });
  }

  #heard(note: LeaderNote<'lend'>): void {
    const { leadership, state } = this.#parts.context;
    const topic = state.topics.named(note.topic);
    if (!leadership.ready || topic?.version !== note.version) return;

    const claim = this.#claimOf(topic, note.group);
    if (claim === undefined || compareTickets(claim, note) !== 0) this.#report(topic, note.group);
    else this.#granted(claim, note.running);
  }

  /** @param running what the others use of the limit */
  #granted(claim: Claim, running: number): void {
    const { topic, request } = claim;
    if (running < claim.elsewhere) {
      claim.elsewhere = running;
      this.#parts.wake(topic.id, request.group);
    }

    if (claim.isUsed && takesTurns(topic, request)) claim.turnMs -= LOAN_BEAT_MS;
    if (claim.turnMs <= 0) this.#ask(topic, request);
  }

  due(): void {
    const { deadlines, replica, state } = this.#parts.context;
    for (const [key, claim] of this.#claims) {
      const { topic, request, isIdle: wasIdle } = claim;
      const isValid = state.topics.withId(topic.id)?.version === claim.version && this.borrows(request.group, topic);
      claim.isIdle = !isValid || this.#parts.dueAtMs(topic, request) > replica.logTimeMs();
      const isOver = !isValid || (claim.isIdle && wasIdle);
      if (isOver) this.#claims.delete(key);
      this.#report(topic, request.group);
      if (isOver) this.#parts.wake(topic.id, request.group);
    }
    if (this.#claims.size > 0) deadlines.set(this, LOAN_BEAT_MS);
  }

  leadershipLost(): void {
    this.#claims.clear();
  }
}
