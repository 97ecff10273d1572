import type { MissedPolicy } from '../../protocol/operations/schedules.ts';
import type { PointInTime } from '../options/point-in-time.ts';
import type { BodyOf, TypedTopic } from '../typed/typed-topic.ts';
import type { Message } from '../types.ts';
import type { FailedGroup } from './every-group.ts';

/**
 * The message that a schedule stores at each occurrence. Body, tag, keys and properties together can have up to 16 KiB.
 */
export interface ScheduledMessage
  extends Pick<Message, 'topic' | 'tag' | 'keys' | 'properties' | 'orderingKey' | 'priority'> {
  /** A string is stored as UTF-8, an object or a list as JSON. */
  readonly body: Uint8Array | string | object;
  /** Consumers skip the message this long after its due time. */
  readonly ttlMs?: number;
  /** A group of workers, which then store each result as for a job with `keepResult`. */
  readonly keepResultIn?: string;
  /**
   * With `keepResultIn`: that group stores only how each job has ended, as with `keepResult: 'state'`.
   */
  readonly stateOnly?: boolean;
}

/** Times by a cron pattern. */
export interface CronTimes {
  /** Five fields, or six with the second first, or a name like `@daily`. */
  readonly cron: string;
  /** A name like `Europe/Berlin`. Default: UTC. */
  readonly timeZone?: string;
  readonly everyMs?: never;
}

/** Times at equal distances. They count from `startAt`, by default from 1970. */
export interface IntervalTimes {
  /** At least 1,000. */
  readonly everyMs: number;
  readonly cron?: never;
  readonly timeZone?: never;
}

/** What all kinds of schedule have. */
export interface ScheduleOptions {
  readonly message: ScheduledMessage;
  /** No occurrence is before this time: a Date, a Temporal.Instant or ms since 1970. */
  readonly startAt?: PointInTime;
  /** No occurrence is after this time. */
  readonly endAt?: PointInTime;
  /** What happens to occurrences that were due while the broker group could not store messages. Default: 'once'. */
  readonly missed?: MissedPolicy;
  /**
   * A consumer group. An occurrence is skipped while the last one, or one of the newest 16 extra runs since then,
   * waits, runs or waits for a retry there.
   */
  readonly skipIfUnfinishedIn?: string;
}

/** When to store which message. */
export type ScheduleDefinition = (CronTimes | IntervalTimes) & ScheduleOptions;

/** A schedule for a typed topic. Its body is checked when it is set. */
export type TypedScheduleDefinition<T extends TypedTopic = TypedTopic> = (CronTimes | IntervalTimes) &
  Omit<ScheduleOptions, 'message'> & {
    readonly message: Omit<ScheduledMessage, 'topic' | 'body'> & { readonly topic: T; readonly body: BodyOf<T> };
  };

/**
 * `ended`: no occurrence is left before `endAt`. `moving`: `ledgermq cluster drain` is moving it to another broker
 * group.
 */
export type ScheduleState = 'active' | 'paused' | 'ended' | 'moving';

/** A schedule as its broker group describes it. Times are ms since 1970. */
export interface Schedule {
  readonly topic: string;
  readonly name: string;
  readonly brokerName: string;
  readonly cron?: string;
  readonly timeZone?: string;
  readonly everyMs?: number;
  readonly startAt?: number;
  readonly endAt?: number;
  readonly missed: MissedPolicy;
  readonly skipIfUnfinishedIn?: string;
  /** null for a user who may not send to the topic. */
  readonly message: (ScheduledMessage & { readonly body: Uint8Array }) | null;
  readonly state: ScheduleState;
  /** Due time of the last stored occurrence; null if there is none. */
  readonly lastDueAtMs: number | null;
  /** The next due times: up to five, in a list only one. Empty while it is paused. */
  readonly nextDueAtMs: readonly number[];
  /** How long the next occurrence has been due without being stored; 0 if it is not due. */
  readonly overdueMs: number;
  /** Why it cannot store messages now, or that it exists twice; null if all is well. */
  readonly problem: string | null;
}

/** Schedules by topic and name, as far as the broker groups have answered. */
export interface ScheduleList {
  readonly schedules: readonly Schedule[];
  readonly failed: readonly FailedGroup[];
}
