import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import { command, flag, number, text } from '../../state/command.ts';

export const LOAN_COMMANDS = {
  /**
   * Replaces or ends the borrower's loan, if the ticket (term, serial) is later than that of the loan, and the topic
   * still has `version`.
   */
  loanSet: command(225, LevelOf.loans, {
    topicId: number,
    version: number,
    group: text,
    borrower: text,
    term: number,
    serial: number,
    isEnded: flag,
  }),
};
