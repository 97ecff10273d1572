import { asLedgerError, LedgerError } from '../../protocol/errors.ts';
import type { Admin } from '../admin/admin.ts';
import type { ReceivedMessage } from '../messages/message.ts';
import type { JobState } from '../results/job-state.ts';
import { isTypedTopic, nameOf, type TypedTopic } from '../typed/typed-topic.ts';

/** The result of get(): the state of a job, and the job itself. */
export interface FoundJob<Data = unknown> extends JobState {
  readonly msgId: string;
  /** Has `data`, `text()`, `tag` and the other fields that a handler reads. */
  readonly message: ReceivedMessage<Data>;
}

const isNotFound = (error: unknown): boolean => error instanceof LedgerError && error.code === 'MESSAGE_NOT_FOUND';

/** A dead letter outlasts the job in its topic. And a job that moves to another broker group can escape one search. */
async function searchAgain(admin: Admin, { group, letter }: JobState, msgId: string): Promise<ReceivedMessage> {
  try {
    if (letter !== undefined)
      return (await admin.deadLetters(group).get({ brokerName: letter.brokerName, offset: letter.offset })).message;
  } catch (error) {
    // The permission for the topic is enough to ask.
    if (asLedgerError(error).code !== 'NO_PERMISSION') throw error;
  }
  return await admin.message(msgId);
}

/** @returns null if there is no such job, or it was removed */
export async function findJob(
  admin: Admin,
  group: string,
  topic: string | TypedTopic,
  msgId: string,
): Promise<FoundJob | null> {
  const state = await admin.jobState(group, nameOf(topic), msgId);
  // Brokers still return a removed job's message while another group has it.
  if (state === null || state.state === 'removed') return null;
  try {
    const message = await admin
      .message(msgId)
      .catch((error) => (isNotFound(error) ? searchAgain(admin, state, msgId) : Promise.reject(error)));
    if (isTypedTopic(topic)) Object.defineProperty(message, 'data', { get: () => topic.parse(message) });
    return { ...state, msgId: message.msgId, message };
  } catch (error) {
    if (isNotFound(error)) return null;
    throw error;
  }
}
