/**
 * Errors that a released client takes for an answer. Most clients understand a timeout and ask again, so these errors
 * are not sent.
 *
 * | request                | client         | takes any error for  | and then                                |
 * | ---------------------- | -------------- | -------------------- | --------------------------------------- |
 * | queryConsumerOffset    | Java 4, C++    | "there is no offset" | begins at the end, and skips a backlog  |
 * | consumerSendMsgBack    | Go 2.1.2       | success              | commits past the failed message         |
 * | getConsumerListByGroup | Go 2.1.2       | "no members"         | drops its queues, with the work in them |
 *
 * Only clients that are known to read an error correctly get it.
 *
 * The client for C++ takes a timeout for an error of the broker, so silence does not help it. It gets its own value for
 * an unknown offset. Its releases 1.x also commit past a message whose send-back has failed, so the gateway goes on
 * trying after the client has given up.
 */
import { RequestCode, ResponseCode } from './codes.ts';
import type { Answer } from './connection.ts';
import type { Frame } from './frame.ts';
import { REQUEST_TIMEOUT_MS } from './request.ts';

/** The client for Java 5.0.0. */
const JAVA_5_VERSION = 413;
/** The client for C++ leaves the queue alone, and asks again at its next rebalance. */
const UNKNOWN_OFFSET_IN_CPP: Answer = { fields: { offset: '-2' } };
/** Outlasts the restart of a broker group. The login of a client that has left is kept for as long. */
const SEND_BACK_OF_CPP_MS = 120_000;

/** @returns what the client gets in place of the answer; null: nothing */
export function safeAnswer(request: Frame, answer: Answer): Answer | null {
  if (!wouldBeMisread(request, answer)) return answer;
  if (request.language !== 'CPP') return null;
  return request.code === RequestCode.queryConsumerOffset ? UNKNOWN_OFFSET_IN_CPP : answer;
}

export const sendBackTimeoutMs = (language: string): number =>
  language === 'CPP' ? SEND_BACK_OF_CPP_MS : REQUEST_TIMEOUT_MS;

function wouldBeMisread({ code, language, version }: Frame, { code: result = ResponseCode.SUCCESS }: Answer): boolean {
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
