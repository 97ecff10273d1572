import { LedgerError } from '../../protocol/errors.ts';
import { eventOrigin } from '../../protocol/operations/job-events.ts';
import { listPlace } from '../../protocol/operations/job-lists.ts';
import { name } from '../../protocol/operations/operation.ts';
import { list, map, optional, type Value } from '../../protocol/schema.ts';

/** `origin` is missing until the broker group has answered. `after` is then only a log time. */
const cursorPart = map({ brokerName: name, after: listPlace, origin: optional(eventOrigin) });
const eventCursor = map({ topic: name, group: name, parts: list(cursorPart) });

/** How far a follower has read in one broker group. */
export type CursorPart = Value<typeof cursorPart>;

export function encodeCursor(group: string, topic: string, parts: readonly CursorPart[]): string {
  return Buffer.from(JSON.stringify({ topic, group, parts })).toString('base64url');
}

/** @throws LedgerError BAD_REQUEST */
export function decodeCursor(group: string, topic: string, text: string): readonly CursorPart[] {
  let cursor: Value<typeof eventCursor>;
  try {
    cursor = eventCursor(JSON.parse(Buffer.from(text, 'base64url').toString()), 'cursor');
  } catch {
    throw new LedgerError('BAD_REQUEST', 'cursor is not valid: pass `next` of an earlier page of events unchanged');
  }

  if (cursor.topic === topic && cursor.group === group) return cursor.parts;
  const owner = `job queue ${JSON.stringify(cursor.topic)} with the group ${JSON.stringify(cursor.group)}`;
  throw new LedgerError('BAD_REQUEST', `cursor belongs to the ${owner}: store one cursor for each queue and group`);
}
