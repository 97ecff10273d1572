import {
  amount,
  either,
  endInstant,
  type Field,
  flag,
  list,
  MAX_TIMER_MS,
  milliseconds,
  startInstant,
  text,
  textOrNone,
  whole,
  word,
} from '../options/field.ts';
import { isDateOrInstant } from '../options/point-in-time.ts';
import { Shape } from '../options/shape.ts';
import { TOPIC_NAME } from '../typed/typed-topic.ts';
import type { ResetScope, ResetTarget } from './backlog.ts';
import type { DeleteGroupOptions } from './group-deletion.ts';
import type { MessageQuery } from './message-search.ts';
import type { TopicRetention } from './retentions.ts';

/**
 * Checks for arguments of the admin API. Arguments without a check here are checked with their request
 * (checkRequest()).
 */
export const NAMES = list(text, 'names');
export const TOPICS = list(TOPIC_NAME, 'names');

const place = new Shape<{ readonly timeMs?: number; readonly offset?: number }>('places', {
  timeMs: startInstant,
  offset: whole(0, Number.MAX_SAFE_INTEGER),
});
const target: Field<ResetTarget> = {
  allowed: `{ timeMs } with ${startInstant.allowed}, or { offset }`,
  read(value, name) {
    const { timeMs, offset } = place.read(isDateOrInstant(value) ? { timeMs: value } : value, name);
    if (timeMs === undefined && offset === undefined) return RESET_TARGET.read(undefined, name);
    return timeMs === undefined ? { offset: offset as number } : { timeMs };
  },
};
/**
 * Rejects unknown words: a typing error that counted as time 0 would make the group consume the whole backlog again.
 */
export const RESET_TARGET: Field<ResetTarget> = either<ResetTarget, ResetTarget>(
  word<'first' | 'last'>(['first', 'last']),
  target,
);
export const RESET_SCOPE = new Shape<ResetScope>('scopes of a reset', {
  brokerName: text,
  queueId: whole(0, 0xffff),
  dryRun: flag,
  force: flag,
});

export const MESSAGE_QUERY = new Shape<MessageQuery>(
  'message queries',
  {
    topic: TOPIC_NAME,
    key: text,
    fromTimeMs: startInstant,
    toTimeMs: endInstant,
    max: whole(1, Number.MAX_SAFE_INTEGER, 'messages'),
    cursor: textOrNone,
    timeoutMs: milliseconds(1),
  },
  { required: ['topic', 'key'], known: { keys: 'key', from: 'fromTimeMs', to: 'toTimeMs', limit: 'max' } },
);

export const QUEUE_OFFSET = whole(0, Number.MAX_SAFE_INTEGER);
/** Callers may pass the time until a deadline, which can be fractional. */
export const TIMEOUT = amount(0, MAX_TIMER_MS);

export const BACKLOG_POLICY = word(['keep', 'drop', 'default']);

/** Open, because an entry of retentions() may be passed. Both fields are required, so a typing error still shows. */
export const RETENTION = new Shape<TopicRetention>(
  'retentions',
  { retentionMs: whole(0, Number.MAX_SAFE_INTEGER, 'ms'), maxBytes: whole(0, Number.MAX_SAFE_INTEGER, 'bytes') },
  { required: ['retentionMs', 'maxBytes'], open: true },
);
export const DELETE_GROUP_OPTIONS = new Shape<DeleteGroupOptions>('options of deleteGroup()', {
  deadLetters: flag,
  force: flag,
});
export const FORGET_OPTIONS = new Shape<{ readonly force?: boolean }>('options of forgetTopic()', { force: flag });
export const PENDING_OPTIONS = new Shape<{ readonly producerGroup?: string; readonly max?: number }>(
  'options of pendingTransactions()',
  { producerGroup: text, max: whole(0, Number.MAX_SAFE_INTEGER, 'transactions') },
  { known: { group: 'producerGroup', limit: 'max' } },
);
