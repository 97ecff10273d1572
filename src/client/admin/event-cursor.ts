import { LedgerError } from '../../protocol/errors.ts';
import { eventOrigin } from '../../protocol/operations/job-events.ts';
import { listPlace } from '../../protocol/operations/job-lists.ts';
import { name } from '../../protocol/operations/operation.ts';
import { list, map, optional, u53, type Value } from '../../protocol/schema.ts';

/** `origin` is missing until the broker group has answered. `after` is then only a log time. */
const cursorPart = map({ brokerName: name, after: listPlace, origin: optional(eventOrigin) });
const eventCursor = map({ topic: name, group: name, parts: list(cursorPart), version: optional(u53) });

/** How far a follower has read in one broker group. */
export type CursorPart = Value<typeof cursorPart>;

export interface Cursor {
  readonly parts: readonly CursorPart[];
  /** Of the topic's route from which the parts were chosen, if that was known. */
  readonly version?: number | undefined;
}

export function encodeCursor(group: string, topic: string, { parts, version }: Cursor): string {
  return Buffer.from(JSON.stringify({ topic, group, parts, version })).toString('base64url');
}

/** @throws LedgerError BAD_REQUEST */
export function decodeCursor(group: string, topic: string, text: string): Cursor {
  let cursor: Value<typeof eventCursor>;
  try {
    cursor = eventCursor(JSON.parse(Buffer.from(text, 'base64url').toString()), 'cursor');
  } catch {
    throw new LedgerError('BAD_REQUEST', 'cursor is not valid: pass `next` of an earlier page of events unchanged');
  }

  if (cursor.topic === topic && cursor.group === group) return cursor;
  const owner = `job queue ${JSON.stringify(cursor.topic)} with the group ${JSON.stringify(cursor.group)}`;
  throw new LedgerError('BAD_REQUEST', `cursor belongs to the ${owner}: store one cursor for each queue and group`);
}
