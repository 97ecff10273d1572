import { bool, list, map, optional, text, textUpTo, u32, u53, type Value } from '../schema.ts';
import { backlogStatus, expiring } from './backlogs.ts';
import { empty } from './connection.ts';
import { name, operation } from './operation.ts';
import { resultsStatus } from './retentions.ts';
import { MAX_REASON } from './retries.ts';

/** Maximum length of each list in a diagnosis. */
export const MAX_DIAGNOSED = 1_000;
/** A tag or an expression that is longer is truncated. */
export const MAX_SHOWN_FILTER_CHARACTERS = 255;
export const MAX_NAMED_TAGS = 256;
/** The dashboard's name in its hello. */
export const DASHBOARD_AGENT = 'ledgermq-dashboard';

/**
 * The tags of a consumer's filters, for operators: pulls and pops have only their hashes. Consumers send them with
 * groupHeartbeat and pop, and diagnose returns them.
 */
export const namedTags = list(textUpTo(MAX_SHOWN_FILTER_CHARACTERS), MAX_NAMED_TAGS);

const filterUse = map({
  group: name,
  topic: name,
  /** Number of wanted tags, and those that a consumer has named. */
  tagCount: u32,
  tags: namedTags,
  /** Empty: none. */
  sql: text,
  /** Messages that this leader has passed over before the first match. */
  skipped: u53,
  hasMatched: bool,
  /** Time since the first of them. */
  forMs: optional(u53),
});
export type FilterUse = Value<typeof filterUse>;

const openTransactions = map({
  topic: name,
  producerGroup: name,
  open: u32,
  /** Open ones whose first check was long ago, or found no producer. */
  unanswered: u32,
  /** Age of the oldest one that has had a check. */
  oldestMs: optional(u53),
  /** Committed messages that its undecided transactions have held up for long, or beyond their first check. */
  held: optional(u32),
  /** Rolled back recently, after their last check. */
  discarded: u53,
  /** Whether a member of the producer group can be asked. */
  hasProducer: bool,
});
export type OpenTransactions = Value<typeof openTransactions>;

/** Refusals with the same code, topic, consumer group and user. Names are empty if the request had none. */
const refused = map({
  code: text,
  topic: name,
  group: name,
  user: name,
  count: u53,
  /** Time since the first one. */
  forMs: optional(u53),
  /** Whether one client has been refused again and again, until now. */
  isOngoing: bool,
  /** Whether an application could not connect, send or consume. Otherwise the request was administrative. */
  isTraffic: bool,
  /** These describe the last one. */
  agoMs: u53,
  operation: text,
  client: text,
  detail: text,
});
export type Refused = Value<typeof refused>;

const handlerError = map({ group: name, topic: name, client: text, reason: textUpTo(MAX_REASON), agoMs: u53 });
export type HandlerError = Value<typeof handlerError>;

/**
 * A topic to which only some members of a self-assigned group subscribe. The names are those of one member of each
 * kind.
 */
const partlyRead = map({ group: name, topic: name, members: u32, subscribers: u32, subscriber: name, other: name });
export type PartlyRead = Value<typeof partlyRead>;

/** A topic that two members of a self-assigned group read with different filters. */
const unlikeFilters = map({ group: name, topic: name, member: name, other: name });
export type UnlikeFilters = Value<typeof unlikeFilters>;

/**
 * A fair group whose later messages are not served fairly in some queues, because the leader has no room to read their
 * keys.
 */
const outOfRoom = map({ group: name, topic: name, queues: u32 });
export type OutOfRoom = Value<typeof outOfRoom>;

/** A fair group whose consumers ask for order by queue. Their pops ignore fairness and the limits of keys. */
const unfair = map({ group: name, topic: name, forMs: optional(u53) });
export type Unfair = Value<typeof unfair>;

const strandedMove = map({
  topic: name,
  to: name,
  jobs: u32,
  forMs: u53,
  /** The command that continues the move. */
  resume: optional(text),
  /** `jobs` counts all delayed ones of the topic, but only those whose keys have moved are held back. */
  isHeld: optional(bool),
});

const diagnosis = map({
  /** Of the last minutes. */
  refusals: optional(list(refused, MAX_DIAGNOSED)),
  handlerErrors: optional(list(handlerError, MAX_DIAGNOSED)),
  /** Filters with which consumer groups read now. */
  filters: list(filterUse, MAX_DIAGNOSED),
  /** By topic and producer group, those with unanswered transactions first. */
  transactions: list(openTransactions, MAX_DIAGNOSED),
  /** Topics whose sends keep waiting for a quota. `cause` is the text of the last refusal. */
  throttled: list(map({ topic: name, refused: u53, forMs: u53, cause: text }), MAX_DIAGNOSED),
  /** Pop consumers that have let more messages expire than they have acknowledged. `forMs`: since the first one. */
  unacknowledged: list(
    map({ group: name, consumer: name, isManual: bool, expired: u53, acknowledged: u53, forMs: optional(u53) }),
    MAX_DIAGNOSED,
  ),
  /** At most one of each for a group. */
  partlyRead: optional(list(partlyRead, MAX_DIAGNOSED)),
  unlikeFilters: optional(list(unlikeFilters, MAX_DIAGNOSED)),
  outOfRoom: optional(list(outOfRoom, MAX_DIAGNOSED)),
  unfair: optional(list(unfair, MAX_DIAGNOSED)),
  /** Delayed jobs that an interrupted move has left without timers. */
  stranded: optional(list(strandedMove, MAX_DIAGNOSED)),
  /** Broker groups that run although they were given up. */
  returned: optional(list(name, MAX_DIAGNOSED)),
  /** Dead letters that have outlasted their consumer groups, which no list has any more. */
  lettersOfDeleted: optional(list(map({ group: name, letters: u53 }), MAX_DIAGNOSED)),
  /** For how long groups have got dead letters, with less than ten minutes between them. */
  deaths: optional(list(map({ group: name, forMs: u53 }), MAX_DIAGNOSED)),
  /** Topics whose messages are kept for their first reader. */
  unreadTopics: optional(list(name, MAX_DIAGNOSED)),
  /** Missing: the log is near none of its limits. */
  expiring: optional(expiring),
  /** Why retention cannot free disks that are short of space. `cause` is a text with the remedy. */
  retentionWait: optional(map({ reason: text, cause: text })),
  /** The same for segments that age should have deleted long ago. */
  erasureWait: optional(map({ reason: text, cause: text })),
  backlog: optional(backlogStatus),
  results: optional(resultsStatus),
  /** Topics with an extended retention, and the age from which their messages are deleted soon. */
  extended: list(map({ topic: name, ageMs: u53 }), MAX_DIAGNOSED),
});
export type Diagnosis = Value<typeof diagnosis>;

/** Why messages may not arrive, as far as this leader has seen. It has only topics and groups that the user sees. */
export const diagnose = operation(49, {
  needs: 'login',
  answeredBy: 'currentLeader',
  isList: true,
  request: empty,
  response: diagnosis,
});

/**
 * A consumer reports the error of its handler. The leader keeps the last one of each group and topic, only for
 * diagnoses.
 */
export const groupHandlerError = operation(170, {
  needs: { topic: 'Sub', group: 'Sub' },
  answeredBy: 'leader',
  request: map({
    group: name,
    topic: name,
    reason: textUpTo(MAX_REASON),
    /** From a gateway, whose workers share its client id. */
    worker: optional(name),
  }),
  response: empty,
});

/**
 * After these codes, a producer begins a new sequence and sends again, such as when the broker has forgotten it after a
 * quiet day. The send fails only if an earlier attempt got no answer. The broker cannot know that, so only the producer
 * reports it, as OUTCOME_UNKNOWN.
 */
export const isNewSequence = (code: string): boolean => code === 'UNKNOWN_PRODUCER' || code === 'OUT_OF_SEQUENCE';
