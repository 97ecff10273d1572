import type { LeaderNotePort } from '../../../routing/leader-notes.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { isLimitedByKey, type ServedRequest } from '../../jobs/pop/by-key/pop-order.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';

/** In place of a number of running jobs: the other side must deliver nothing. */
export const ALL_IN_USE = 2 ** 32;
/** How often both sides repeat their leader notes while a loan is wanted or lasts. */
export const LOAN_BEAT_MS = 200;

/** How long each side keeps the limit when they take turns. */
export const TURN_MS = 2_000;

/**
 * Whether lender and borrower use the limit in turns of TURN_MS. Otherwise the borrower keeps it while it has due jobs.
 *
 * With priorities or fairness, a newer job may be the more urgent one, so it must not wait for the borrower's whole
 * backlog. But with an order it must. And with limits for keys, neither side could start a job until the other's last
 * one had ended.
 */
export const takesTurns = ({ priorities }: TopicState, request: ServedRequest): boolean =>
  !request.ordered && !isLimitedByKey(request) && (priorities > 0 || request.perKey !== undefined);

/** What Lender and Borrower need of the broker. */
export interface LoanParts {
  readonly context: BrokerContext;
  readonly commands: PendingCommands;
  readonly notes: LeaderNotePort;
  /**
   * How much of the limit this broker group still uses if it delivers nothing more: a number of jobs, or ALL_IN_USE.
   */
  running(group: string, topic: TopicState): number;
  /** The log time from which such a pop would find a job if there were no limits; Infinity: none is expected. */
  dueAtMs(topic: TopicState, request: ServedRequest): number;
  /** Tries the parked pops of a group again. */
  wake(topicId: number, group: string): void;
}
