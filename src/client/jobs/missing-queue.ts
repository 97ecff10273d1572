import { LedgerError } from '../../protocol/errors.ts';
import { noTopicText } from '../../protocol/names.ts';
import type { QueueNames } from './register-workers.ts';

/** The part of the remedy that callers over HTTP cannot use. */
export const BY_CREATE = 'its method create() or ';

export function creationRemedy({ topic, group }: QueueNames): string {
  return `Check the name, or create the queue with ${BY_CREATE}\`ledgermq topic create ${topic} --workers ${group}\``;
}

/** For a call that creates no queue. If it finds none, its error says how to get one. */
export function needingQueue<T>(names: QueueNames, call: Promise<T>): Promise<T> {
  return call.catch((error: unknown) => {
    const isMissing = error instanceof LedgerError && error.code === 'TOPIC_NOT_FOUND';
    if (!isMissing || error.detail !== noTopicText(names.topic)) throw error;
    throw new LedgerError(error.code, `${error.detail}. ${creationRemedy(names)}`);
  });
}
