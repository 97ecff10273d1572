import type { EventFields, EventName } from '../../../metrics/events.ts';
import type { ErrorCode } from '../../../protocol/errors.ts';
import type { PlainCommand } from '../../state/commands.ts';
import type { StoredResult } from '../../state/stored-result.ts';
import { answer, type Reply, readCurrent, reportChange } from '../answers.ts';
import { ANY_REQUEST, causeFor, type Subject } from '../refusals/causes.ts';
import { askedIn, type CommandDone } from './pending-commands.ts';

export type Logged = readonly [event: EventName, fields: EventFields];

/** A request that changes the replicated state with one command. */
export interface Change<T> {
  /**
   * The command, or a function that derives it from the state. The function is not called for a repetition of an
   * applied request, which could fail against the state that its first attempt has changed. It throws a LedgerError to
   * refuse the request, or returns a code, which is logged and answered as if apply had refused the command.
   */
  readonly command: PlainCommand | (() => PlainCommand | ErrorCode);
  /** A code that `command` returns is answered only after a read barrier, so that no deposed leader refuses wrongly. */
  readonly confirmsRefusal?: boolean;
  /** Numbers that the response needs. They are stored with the answer, and a repetition finds them in `before`. */
  readonly note?: readonly number[];
  /** The entry names the requester, for the histories of the jobs that it changes. */
  readonly namesUser?: boolean;
  /**
   * The event for the operator's log, which also gets the requester and the error. null: the request is too frequent.
   */
  readonly logged: Logged | null;
  /** The topic, group and so on that the standard text of an error names. */
  readonly subject?: Subject;
  /** The text of an error that only this request can explain; undefined selects the usual text. */
  cause?(code: ErrorCode, results: readonly number[]): string | undefined;
  /**
   * The response to an applied command; it may refuse, too.
   * @param before the outcome of an earlier attempt, if that was applied instead
   */
  response(results: readonly number[], before: StoredResult | null): T | Promise<T>;
}

/** Proposes the command, unless an earlier attempt of the request was applied. Then logs the outcome and answers. */
export function change<T>({
  command,
  confirmsRefusal,
  note = [],
  namesUser = false,
  logged,
  subject = ANY_REQUEST,
  cause,
  response,
}: Change<NoInfer<T>>): Reply<T> {
  return (request) => {
    const { context, commands, session, requestId, key } = request;
    const done: CommandDone = (error, results, _index, before) => {
      if (logged !== null) reportChange(context, request, ...logged, error);
      if (error === null) answer(request, () => response(results, before));
      else session.refuse(requestId, error, cause?.(error, results) ?? causeFor(context, session, error, subject));
    };
    if (commands.repeated(key, done)) return;
    const asked = namesUser ? askedIn(session, key) : { key };
    answer(request, (): Reply<T> => {
      const decided = typeof command === 'function' ? command() : command;
      if (typeof decided !== 'string') return () => commands.propose(decided, done, [], { ...asked, note });
      const refuse = (): void => done(decided, [], 0, null);
      return confirmsRefusal === true ? () => readCurrent(context, session, requestId, refuse) : refuse;
    });
  };
}
