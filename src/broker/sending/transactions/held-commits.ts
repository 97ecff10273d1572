import type { ErrorCode } from '../../../protocol/errors.ts';
import { MAX_OUTCOMES } from '../../../protocol/operations/transactions.ts';
import type { BrokerContext } from '../../context.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import type { PendingCommands, Proposed } from '../../requests/proposals/pending-commands.ts';
import type { HalfMessage } from './state/half-messages.ts';
import { referenceOfCommit } from './state/transactions.ts';
import type { Waitlist } from './state/waitlists.ts';

/** Delay before a failed proposal is repeated. */
const RETRY_MS = 100;

/**
 * Places held messages (`state/waitlists.ts`) when it is their turn, at the leader. A *held message* is committed, but
 * waits for an earlier transaction of its ordering key.
 *
 * The units of a queue are in log order, so the reference of the first commit cannot be used later. The commit is
 * proposed again, with a new reference.
 */
export class HeldCommits {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  /** Waitlists that may begin with a held message. */
  readonly #due = new Set<Waitlist>();
  #isProposing = false;
  readonly #retry: Deadline = { dueMs: 0, slot: -1, due: () => this.propose() };
  /** By transaction: the request that waits for its message to be placed. */
  readonly #waiting = new Map<number, Deadline>();

  constructor(context: BrokerContext, commands: PendingCommands) {
    this.#context = context;
    this.#commands = commands;
  }

  /** The waitlist may have another first message now. */
  changed(waitlist: Waitlist): void {
    if (waitlist.halves[0]?.isHeld === true) this.#due.add(waitlist);
  }

  /**
   * Lets a producer wait until its held message is in its queue. Calls `answer` once: when the transaction has ended,
   * or after `waitMs`. A further wait for the same transaction ends this one, which bounds their number.
   */
  wait({ transaction }: HalfMessage, waitMs: number, answer: () => void): void {
    const waiting: Deadline = {
      dueMs: 0,
      slot: -1,
      due: () => {
        this.#waiting.delete(transaction);
        answer();
      },
    };
    this.#answerNow(this.#waiting.get(transaction));
    this.#waiting.set(transaction, waiting);
    this.#context.deadlines.set(waiting, waitMs);
  }

  /** A held message has left its waitlist. This runs within apply, so it only makes the waiting request due. */
  ended({ transaction }: HalfMessage): void {
    const waiting = this.#waiting.get(transaction);
    if (waiting !== undefined) this.#context.deadlines.set(waiting, 0);
  }

  /** Proposes the commits of the held messages whose turn has come. One entry is in flight at a time. */
  propose(): void {
    if (this.#due.size === 0 || this.#isProposing || this.#retry.slot >= 0) return;
    const { halves, waitlists } = this.#takeTurns();

    let left = halves.length;
    let hasFailed = false;
    const done = (error: ErrorCode | null): void => {
      hasFailed ||= error !== null;
      if (--left > 0) return;
      this.#isProposing = false;
      if (!this.#context.leadership.ready) return;

      for (const waitlist of waitlists) this.changed(waitlist);
      if (hasFailed) this.#context.deadlines.set(this.#retry, RETRY_MS);
      else this.propose();
    };

    const requests = halves.map((half): Proposed => {
      const { transaction, messageId, producerGroup } = half;
      const command = { type: 'transactionEnd', transaction, messageId, producerGroup, commit: true } as const;
      return { command, done, references: [referenceOfCommit(half)], asked: { key: null } };
    });
    this.#isProposing = requests.length > 0;
    this.#commands.proposeTogether(requests);
  }

  leadershipLost(): void {
    this.#due.clear();
    this.#context.deadlines.remove(this.#retry);
    for (const waiting of this.#waiting.values()) this.#answerNow(waiting);
  }

  /** The held messages at the heads of due waitlists, as many as fit into an entry. */
  #takeTurns(): { readonly halves: HalfMessage[]; readonly waitlists: Waitlist[] } {
    const { halfMessages } = this.#context.state.transactions;
    const halves: HalfMessage[] = [];
    const waitlists: Waitlist[] = [];

    for (const waitlist of this.#due) {
      if (halves.length === MAX_OUTCOMES) break;
      this.#due.delete(waitlist);
      waitlists.push(waitlist);
      for (const half of waitlist.halves) {
        // The waitlist of a deleted topic still lists its messages, although the table has dropped them.
        const hasTurn = half.isHeld === true && halfMessages.get(half.transaction) === half;
        if (!hasTurn || halves.push(half) === MAX_OUTCOMES) break;
      }
    }
    return { halves, waitlists };
  }

  #answerNow(waiting: Deadline | undefined): void {
    if (waiting === undefined) return;
    this.#context.deadlines.remove(waiting);
    waiting.due();
  }
}
