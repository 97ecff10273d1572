import { ACTIONS } from '../access/actions.ts';
import { bool, list, map, optional, textUpTo, u16, u32, u53, u53OrNone, type Value } from '../schema.ts';
import { empty } from './connection.ts';
import { name, operation } from './operation.ts';

/** Cancels a delayed message before it is delivered. */
export const delayCancel = operation(60, {
  needs: { topic: 'Pub' },
  answeredBy: 'currentLeader',
  isRemembered: true,
  request: map({
    /** 32 hex digits. */
    id: textUpTo(32),
    /** The topic that it was sent to. */
    topic: name,
  }),
  response: empty,
});

const delayListResponse = map({
  logTimeMs: u53,
  levels: list(
    map({
      level: u16,
      delayMs: u53,
      /** Waiting messages. */
      pending: u53,
      /** Due time of the earliest of them; −1 = none. */
      nextDueMs: u53OrNone,
    }),
  ),
  /**
   * Number of batches and single messages with a delivery time of their own. Retries that share a timer count once in
   * `buckets`.
   */
  timers: u53,
  /** −1: none, or not read yet. */
  nextDueMs: u53OrNone,
  /** Timers in the leader's memory. */
  nearTimers: u32,
  cancelledMessages: u32,
  /** Earliest first. */
  buckets: list(map({ fromMs: u53, toMs: u53, timers: u53 })),
  bucketCount: u32,
  /** Messages that are still to be delivered: without cancelled and moved ones. Above 0, it may be too low. */
  waiting: optional(u53),
  /** Messages of deleted topics whose timers remain. Missing: not all timers were read, so `waiting` may be too low. */
  ofDeletedTopics: optional(u53),
  /** Some topics that the waiting messages are for. `origin` differs for a retry topic: the messages were sent there. */
  waitingIn: optional(list(map({ topic: name, origin: name }))),
});
export type DelayListResponse = Value<typeof delayListResponse>;

export const delayList = operation(61, {
  needs: { cluster: 'Get' },
  answeredBy: 'currentLeader',
  request: map({
    /** Maximum number of time buckets in the response. */
    maxBuckets: u16,
    /** Asks for `waiting`, which reads all timers. */
    countsWaiting: optional(bool),
  }),
  response: delayListResponse,
});

/** Counts the delayed sends that wait for a topic, without retries and cancelled messages. */
export const delayCount = operation(171, {
  needs: { topic: ACTIONS },
  answeredBy: 'currentLeader',
  request: map({ topic: name }),
  response: map({
    messages: u53,
    /** false: not all timers were read, so there may be more. */
    isComplete: bool,
  }),
});
