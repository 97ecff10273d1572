import type { LeaderNote } from '../../routing/leader-notes.ts';
import type { Deadline } from '../deadlines.ts';
import type { Lifecycle } from '../lifecycle.ts';
import type { ServedRequest } from '../pop/by-key/pop-order.ts';
import { LevelOf } from '../settings/state/feature-level.ts';
import type { TopicState } from '../topics/state/topics.ts';
import { ALL_IN_USE, LOAN_BEAT_MS, type LoanParts } from './parts.ts';
import { borrows, compareTickets, lenderOf, loanKey, type Ticket } from './state.ts';

/** A loan that this leader wants or has. */
interface Claim extends Ticket {
  readonly topic: TopicState;
  /** Of the topic's record. With the next one, another broker group may lend. */
  readonly version: number;
  /** The group's last pop. */
  request: ServedRequest;
  /** What the other broker groups use of the limit. */
  elsewhere: number;
  /** No job was due at the last beat, or since. */
  isIdle: boolean;
}

/** The leader's side of the shares that its broker group borrows (state.ts). */
export class Borrower implements Deadline, Lifecycle {
  readonly #parts: LoanParts;
  /** By loanKey(). */
  readonly #claims = new Map<string, Claim>();
  #serial = 0;
  dueMs = 0;
  slot = -1;

  constructor(parts: LoanParts) {
    this.#parts = parts;
    parts.notes.listen('lend', (note) => this.#heard(note));
  }

  borrows(group: string, topic: TopicState): boolean {
    const { brokerName, controls, featureLevel } = this.#parts.context.state;
    return featureLevel >= LevelOf.loans && borrows(brokerName, topic, controls.of(group)?.limits.get(topic.name)?.limit);
  }

  /** A pop has found a due job. Asks for the loan if necessary. @returns what others use of the limit; ALL_IN_USE or more without a loan */
  claim(topic: TopicState, request: ServedRequest): number {
    const known = this.#claimOf(topic, request.group);
    if (known !== undefined) {
      known.request = request;
      known.isIdle = false;
      return known.elsewhere;
    }

    const claim = { ...this.#nextTicket(), topic, version: topic.version, request, elsewhere: ALL_IN_USE, isIdle: false };
    this.#claims.set(loanKey(topic.id, request.group), claim);
    this.#report(topic, request.group);
    if (this.slot < 0) this.#parts.context.deadlines.set(this, LOAN_BEAT_MS);
    return ALL_IN_USE;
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
    else if (note.running < claim.elsewhere) {
      claim.elsewhere = note.running;
      this.#parts.wake(topic.id, note.group);
    }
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
