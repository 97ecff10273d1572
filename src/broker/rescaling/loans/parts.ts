/**
 * Constants and types for both sides of a loan: the open broker group that lends its share of a job queue's limit
 * (`lender.ts`), and the closed one that borrows it (`borrower.ts`). `state.ts` has the overview.
 */
import type { LeaderNotePort } from '../../../routing/leader-notes.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { isLimitedByKey, type ServedRequest } from '../../jobs/pop/by-key/pop-order.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';

/**
 * Lender and borrower tell each other how many jobs they still run, and each subtracts the other's number from the
 * concurrency that they share. This value takes the place of that number when the whole limit is in use, so that the
 * broker group that gets it delivers nothing.
 */
export const ALL_IN_USE = 2 ** 32;
/** How often both sides repeat their leader notes while a loan is wanted or lasts. */
export const LOAN_BEAT_MS = 200;

/** How long each side keeps the limit when they take turns. */
export const TURN_MS = 2_000;

/**
 * Whether lender and borrower use the limit alternately, for TURN_MS each. Otherwise the borrower keeps the limit while
 * it has due jobs.
 *
 * The borrower has the older jobs. With priorities or fairness, a newer job at the lender may be more urgent, and
 * should not wait for the borrower's whole backlog. Two cases rule out turns all the same:
 * - The jobs run in order, so the older ones must come first.
 * - Ordering keys have limits. Neither side knows the keys of the other's running jobs, so each turn could begin only
 *   when all those jobs had ended.
 */
export const takesTurns = ({ priorities }: TopicState, request: ServedRequest): boolean =>
  !request.ordered && !isLimitedByKey(request) && (priorities > 0 || request.perKey !== undefined);

/** What Lender and Borrower need of the broker. */
export interface LoanParts {
  readonly context: BrokerContext;
  readonly commands: PendingCommands;
  readonly notes: LeaderNotePort;
  /**
   * How much of the limit this broker group still uses if it delivers nothing more: the number of its running jobs.
   * ALL_IN_USE while its earlier deliveries still count against a rate or the limit of a key, which the other side
   * cannot see.
   */
  running(group: string, topic: TopicState): number;
  /**
   * The log time from which a pop with this request would find a job here if there were no limits; Infinity: no job is
   * expected.
   */
  dueAtMs(topic: TopicState, request: ServedRequest): number;
  /** Tries the parked pops of a group again. */
  wake(topicId: number, group: string): void;
}
