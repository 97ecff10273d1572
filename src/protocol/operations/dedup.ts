import { MAX_DEDUP_KEY_BYTES } from '../dedup.ts';
import { map, optional, textUpTo, u53, type Value } from '../schema.ts';
import { name, operation } from './operation.ts';
import { send } from './send.ts';

/** Like `send`, but each message has a deduplication key. */
export const sendDeduplicated = operation(200, {
  needs: 'handler',
  answeredBy: 'any',
  movesMessages: true,
  request: send.request,
  response: send.response,
});

/**
 * Like sendDeduplicated, and each message names a consumer group. A key is also free if that group has finished the
 * message that has it.
 */
export const sendUnique = operation(165, {
  needs: 'handler',
  answeredBy: 'any',
  movesMessages: true,
  request: send.request,
  response: send.response,
});

/** Like sendUnique, and each message says how long its job keeps the key in that group. */
export const sendJobs = operation(202, {
  needs: 'handler',
  answeredBy: 'any',
  movesMessages: true,
  request: send.request,
  response: send.response,
});

/** Like sendJobs, but each job takes its key, and removes the job that had it. */
export const sendReplacing = operation(166, {
  needs: 'handler',
  answeredBy: 'any',
  movesMessages: true,
  request: send.request,
  response: send.response,
});

const storedKey = map({
  /** Id of the message that has taken the key. */
  msgId: textUpTo(32),
  /** Log time at which the key is free again. */
  untilMs: u53,
});

/** Finds the unfinished job that a key follows, in `group` or in any; else the message in whose window the key is. */
export const dedupKeyGet = operation(201, {
  needs: { topic: ['Pub', 'Sub'] },
  answeredBy: 'currentLeader',
  isUrgent: true,
  request: map({ topic: name, key: textUpTo(MAX_DEDUP_KEY_BYTES), group: optional(name) }),
  /** Without `stored`, the key is free. */
  response: map({ stored: optional(storedKey) }),
});

const newestJob = map({
  msgId: textUpTo(32),
  /** Log time at which it took the key; 0 if the log no longer tells. */
  storedMs: u53,
  /** The last log time at which it is known to have had the key. */
  hadKeyMs: u53,
});
export type NewestJob = Value<typeof newestJob>;

/**
 * Finds the last job that has taken a key, for `group` or with a window, even if the key is free again. An empty
 * `group` stands for all. From feature level 12 on.
 */
export const dedupKeyNewest = operation(207, {
  needs: { topic: ['Pub', 'Sub'] },
  answeredBy: 'currentLeader',
  request: map({ topic: name, group: name, key: textUpTo(MAX_DEDUP_KEY_BYTES) }),
  /** Jobs from before `deletedUntilMs` may be forgotten. */
  response: map({ job: optional(newestJob), deletedUntilMs: u53 }),
});

/** Deduplication in one topic and broker group. */
export const dedupUse = map({
  /** Keys whose window is open, or those that follow a job and are not swept yet: the kind with less room. */
  keys: u53,
  /** Most keys that the topic can have, given those of the other topics. */
  maxKeys: u53,
  /** Messages that were dropped as duplicates since the topic was created. */
  duplicates: u53,
});
export type DedupUse = Value<typeof dedupUse>;
