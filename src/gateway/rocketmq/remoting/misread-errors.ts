/**
 * Errors that a released client takes for an answer. All clients understand a timeout and ask again, so these errors are not sent.
 *
 * | request                | client         | takes any error for  | and then                                |
 * | ---------------------- | -------------- | -------------------- | --------------------------------------- |
 * | queryConsumerOffset    | Java 4         | "there is no offset" | begins at the end, and skips a backlog  |
 * | consumerSendMsgBack    | Go 2.1.2       | success              | commits past the failed message         |
 * | getConsumerListByGroup | Go 2.1.2       | "no members"         | drops its queues, with the work in them |
 *
 * Only clients that are known to read an error correctly get it.
 */
import { RequestCode, ResponseCode } from './codes.ts';
import type { Answer } from './connection.ts';
import type { Frame } from './frame.ts';

/** The client for Java 5.0.0. */
const JAVA_5_VERSION = 413;

export function wouldBeMisread({ code, language, version }: Frame, { code: result = ResponseCode.SUCCESS }: Answer): boolean {
  if (result === ResponseCode.SUCCESS) return false;
  switch (code) {
    case RequestCode.queryConsumerOffset:
      return result !== ResponseCode.QUERY_NOT_FOUND && (language !== 'JAVA' || version < JAVA_5_VERSION);
    case RequestCode.consumerSendMsgBack:
    case RequestCode.getConsumerListByGroup:
      return language !== 'JAVA';
    default:
      return false;
  }
}
