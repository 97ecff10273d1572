/**
 * # Loans: one limit for a queue that has moved
 *
 * A job queue's limit, such as its concurrency, is divided into *shares* among the broker groups that take the topic's
 * sends. A closed group has no share, but can have due jobs at any later time: its backlog, retries, timers. It then
 * borrows the share of the first open group, which delivers nothing meanwhile. Each side counts the jobs that still run
 * at the other, so a long job does not stop the queue.
 *
 * Only the lender replicates a loan. The borrower names it by a *ticket*, and takes a later one whenever it stops
 * delivering, as each new leader does. So a later ticket proves that a loan is over, and a late grant has no effect.
 *
 * An example: `mail` has a concurrency of 10, and has moved from A to B. Retries become due in A, whose leader asks
 * with ticket 1 (`borrower.ts`). B logs the loan and answers that 3 jobs still run there (`lender.ts`), so A may start
 * 7. When A has no due jobs left, it reports 4 running jobs with ticket 2, and B may run 6. B deletes the loan when A
 * reports 0.
 *
 * With priorities or fairness, the two can take turns (parts.ts). The borrower ends its turn by asking again with its
 * next ticket. A lender without due jobs grants that at once; any other first takes a turn of its own.
 */

import { openPlaces } from '../../../protocol/open-places.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import { topicShareOf } from '../../admin/topics/state/topic-records.ts';
import type { TopicState, Topics } from '../../admin/topics/state/topics.ts';
import { type GroupControls, isUnbounded } from '../../jobs/controls/state/group-controls.ts';
import type { GroupLimit } from '../../jobs/controls/state/limit-share.ts';
import type { CommandsIn } from '../../state/command.ts';
import type { StateContext } from '../../state/state-context.ts';
import { type CommandHandler, type CommandResult, resultOf, type StateTable } from '../../state/state-table.ts';
import type { LOAN_COMMANDS } from './commands.ts';

export interface Ticket {
  /** The borrower's Raft term. */
  readonly term: number;
  readonly serial: number;
}
export const compareTickets = (a: Ticket, b: Ticket): number => a.term - b.term || a.serial - b.serial;

export interface Loan extends Ticket {
  readonly topicId: number;
  readonly group: string;
  readonly borrower: string;
}
type PackedLoan = readonly [topicId: number, group: string, borrower: string, term: number, serial: number];

export const lenderOf = ({ placement }: TopicState): string | undefined => openPlaces(placement)[0]?.brokerName;

/**
 * Whether the broker group has no share of this limit, and so must borrow one. The shares belong to the first
 * `limit.parts` open broker groups of the placement.
 */
export function borrows(brokerName: string, { placement }: TopicState, limit: GroupLimit | undefined): boolean {
  if (limit === undefined || limit.parts >= placement.length) return false;
  if (isUnbounded(limit) && isUnbounded(limit.perKey)) return false;

  const owners = openPlaces(placement).slice(0, limit.parts);
  return owners.length > 0 && topicShareOf(owners, brokerName) === undefined;
}

export const loanKey = (topicId: number, group: string): string => `${topicId} ${group}`;

const NO_LOANS: readonly Loan[] = [];

/** The parts of the broker state that the table uses. */
interface Tables extends StateContext {
  readonly topics: Topics;
  readonly controls: GroupControls;
}

/**
 * The shares that this broker group has lent. They are replicated, so that a new leader does not deliver beside a
 * borrower. The limits of the borrowers bound their number.
 */
export class Loans implements StateTable, CommandHandler<typeof LOAN_COMMANDS> {
  readonly name = 'loans';
  readonly level = LevelOf.loans;
  readonly #tables: Tables;
  /**
   * By loanKey(), one loan for each borrower. A loan goes when its borrower has stopped and runs no jobs, or when a
   * change of the topic ends this broker group's lending to it.
   */
  readonly #loans = new Map<string, readonly Loan[]>();

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  get isEmpty(): boolean {
    return this.#loans.size === 0;
  }

  all(): Loan[] {
    return [...this.#loans.values()].flat();
  }

  of(topicId: number, group: string): readonly Loan[] {
    return this.isEmpty ? NO_LOANS : (this.#loans.get(loanKey(topicId, group)) ?? NO_LOANS);
  }

  handle({ type: _, isEnded, version, ...loan }: CommandsIn<typeof LOAN_COMMANDS>): CommandResult {
    const known = this.of(loan.topicId, loan.group).find(({ borrower }) => borrower === loan.borrower);
    const isCurrent = this.#tables.topics.withId(loan.topicId)?.version === version && this.#mayLend(loan);
    if (!isCurrent) return resultOf('FENCED');
    if (known !== undefined && compareTickets(loan, known) <= 0) return resultOf('FENCED');

    this.#set(loan, isEnded);
    return resultOf(null);
  }

  #mayLend({ topicId, borrower }: Loan): boolean {
    const topic = this.#tables.topics.withId(topicId);
    if (topic === undefined || lenderOf(topic) !== this.#tables.brokerName) return false;
    return topicShareOf(topic.placement, borrower) !== undefined;
  }

  #set(loan: Loan, isEnded: boolean): void {
    const { topicId, group } = loan;
    const key = loanKey(topicId, group);
    const others = this.of(topicId, group).filter(({ borrower }) => borrower !== loan.borrower);

    if (isEnded && others.length === 0) this.#loans.delete(key);
    else this.#loans.set(key, isEnded ? others : [...others, loan]);
  }

  /**
   * @param hasMoved the topic has moved under a seal. The other broker groups may be using the limits then, so each
   * begins with a loan
   */
  topicChanged(topic: TopicState, hasMoved: boolean): void {
    const { brokerName, controls } = this.#tables;
    for (const loan of this.all()) {
      if (loan.topicId !== topic.id || this.#mayLend(loan)) continue;
      this.#set(loan, true);
      this.#tables.listener?.onGroupChanged(loan.group);
    }

    if (!hasMoved || lenderOf(topic) !== brokerName) return;

    for (const group of controls.groups()) {
      const limit = controls.of(group)?.limits.get(topic.name)?.limit;
      for (const { brokerName: borrower } of topic.placement) {
        if (!borrows(borrower, topic, limit)) continue;
        this.#set({ topicId: topic.id, group, borrower, term: 0, serial: 0 }, false);
      }
    }
  }

  topicDropped({ id }: TopicState): void {
    for (const loan of this.all()) {
      if (loan.topicId === id) this.#set(loan, true);
    }
  }

  clear(): void {
    this.#loans.clear();
  }

  pack(): PackedLoan[] {
    return this.all().map(({ topicId, group, borrower, term, serial }) => [topicId, group, borrower, term, serial]);
  }

  unpack(packed: unknown): void {
    for (const [topicId, group, borrower, term, serial] of packed as PackedLoan[]) {
      this.#set({ topicId, group, borrower, term, serial }, false);
    }
  }
}
