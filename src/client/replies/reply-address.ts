import { LedgerError } from '../../protocol/errors.ts';
import { MAX_TOPIC_CHARACTERS, REPLIES_SUFFIX } from '../../protocol/names.ts';

const ADDRESS = /^([0-9a-z]{1,32}) (\d{1,16}) (\d{1,5}) (.{1,255})$/;

/**
 * Where a request wants its reply. It names no topic: a requester must not make workers write, with their permissions,
 * to a topic of its choice.
 */
export interface ReplyAddress {
  /** Tag of the reply, by which the broker selects the replies of one client. */
  readonly tag: string;
  /** Tells the requests with this tag apart. */
  readonly number: string;
  readonly queueId: number;
  readonly brokerName: string;
}

/** @throws LedgerError BAD_NAME */
export function replyTopicOf(topic: string): string {
  const maxCharacters = MAX_TOPIC_CHARACTERS - REPLIES_SUFFIX.length;
  if (topic.length <= maxCharacters) return topic + REPLIES_SUFFIX;
  throw new LedgerError(
    'BAD_NAME',
    `the topic name has ${topic.length} characters; with requests, at most ${maxCharacters} are allowed`,
  );
}

export function formatReplyAddress({ tag, number, queueId, brokerName }: ReplyAddress): string {
  return `${tag} ${number} ${queueId} ${brokerName}`;
}

/** @returns null if the text is missing or is no address */
export function parseReplyAddress(text: string | undefined): ReplyAddress | null {
  const match = text === undefined ? null : ADDRESS.exec(text);
  if (match === null) return null;
  const [, tag = '', number = '', queueId, brokerName = ''] = match;
  return { tag, number, queueId: Number(queueId), brokerName };
}
