/**
 * Schedules: a broker group stores a message at the times of a cron pattern or an interval. All changes need feature
 * level 8.
 */
import { bool, int, list, map, oneOf, optional, text, textUpTo, u53, type Value } from '../schema.ts';
import { empty } from './connection.ts';
import { name, operation } from './operation.ts';

export const MIN_SCHEDULE_INTERVAL_MS = 1_000;
export const MAX_SCHEDULE_INTERVAL_MS = 3_660 * 86_400_000;
/** The start of the year 3000. */
export const MAX_SCHEDULE_TIME_MS = 32_503_680_000_000;
export const MAX_CRON_CHARACTERS = 512;
/** Extra runs of one schedule that are accepted and not stored yet. */
export const MAX_WAITING_RUNS = 100;
/** The newest extra runs of a schedule for which `skipIfUnfinishedIn` waits. */
export const MAX_RECENT_RUNS = 16;
/** Body, tag, keys and properties of a schedule's message together. */
export const MAX_SCHEDULED_MESSAGE_BYTES = 16 * 1024;

export const MISSED_POLICIES = ['once', 'all', 'skip'] as const;
/**
 * What happens to occurrences that were due while the broker group could not store messages. 'once': one message, for
 * the latest. 'all': one for each of the latest 1,000, oldest first. 'skip': none for those that are more than a minute
 * late.
 */
export type MissedPolicy = (typeof MISSED_POLICIES)[number];

const time = int(0, MAX_SCHEDULE_TIME_MS);
const messageText = textUpTo(2 * MAX_SCHEDULED_MESSAGE_BYTES);

/** Has either `cron` and `timeZone`, or `everyMs`. */
const scheduleTiming = map({
  cron: optional(textUpTo(MAX_CRON_CHARACTERS)),
  timeZone: optional(textUpTo(64)),
  everyMs: optional(int(MIN_SCHEDULE_INTERVAL_MS, MAX_SCHEDULE_INTERVAL_MS)),
  startAtMs: optional(time),
  endAtMs: optional(time),
  /** For occurrences that were due while the broker group could not store messages; see `MissedPolicy`. */
  missed: oneOf(...MISSED_POLICIES),
  /** A group. */
  skipIfUnfinishedIn: optional(name),
});
export type ScheduleTiming = Value<typeof scheduleTiming>;

const messageTemplate = map({
  bodyBase64: messageText,
  tag: optional(messageText),
  keys: list(messageText),
  orderingKey: optional(messageText),
  /** Sorted by name, so that equal messages have equal templates. */
  properties: list(map({ name: messageText, value: messageText })),
  ttlMs: optional(int(1, MAX_SCHEDULE_TIME_MS)),
  priority: optional(int(0, 255)),
  /** A group. */
  keepResultIn: optional(name),
  stateOnly: optional(bool),
});
export type MessageTemplate = Value<typeof messageTemplate>;

/** An extra run that was stored. Its due time and its number make the id of its message. */
const storedRun = map({ dueMs: u53, number: u53 });
export type StoredRun = Value<typeof storedRun>;

/** What a schedule takes along to another broker group. A time of 0 stands for none. */
const progressFields = {
  isPaused: bool,
  lastDueMs: u53,
  /** 0: none. */
  nextDueMs: u53,
  /** Extra runs that are not stored yet. */
  waitingRuns: int(0, MAX_WAITING_RUNS),
  /** The extra runs since the last occurrence, if any. */
  recentRuns: optional(list(storedRun)),
};

const listedSchedule = map({
  topic: name,
  name,
  timing: scheduleTiming,
  /** Only for users with Pub on the topic, unless an entry that is more specific than its wildcard denies them Sub. */
  message: optional(messageTemplate),
  ...progressFields,
  /** Stopped by scheduleStop. */
  isMoving: bool,
  /** How long the next occurrence has been due. */
  overdueMs: u53,
  /** Why no message can be stored now. */
  problem: optional(text),
  /** The next due times: five in an answer about one schedule, else one. */
  upcomingMs: list(u53),
});
export type ListedSchedule = Value<typeof listedSchedule>;

const named = { topic: name, name };
const change = { needs: { topic: 'Pub' }, answeredBy: 'leader', isRemembered: true, response: empty } as const;

/**
 * Creates a schedule or replaces its definition. `moved`: it comes from another broker group, and replaces only a
 * stopped one. It needs Pub on the topic, or Sub if it changes nothing.
 */
export const scheduleSet = operation(190, {
  isCreation: true,
  ...change,
  needs: 'handler',
  request: map({
    ...named,
    timing: scheduleTiming,
    message: messageTemplate,
    moved: optional(map(progressFields)),
    /** Of the record that chose this broker group. A newer record refuses a new schedule with TOPIC_CONFLICT. */
    topicVersion: optional(u53),
  }),
});

export const schedulePause = operation(191, { ...change, request: map(named) });

export const scheduleResume = operation(192, { ...change, request: map(named) });

/** Asks for one extra message. */
export const scheduleRun = operation(193, { ...change, request: map(named) });

/**
 * The first step of a move to another broker group: the schedule stores nothing more here, and refuses changes.
 * scheduleSet with `moved` and scheduleRemove with `isMoved` follow.
 */
export const scheduleStop = operation(194, { ...change, request: map(named) });

/** `isMoved`: the last step of a move, which removes only a stopped schedule. */
export const scheduleRemove = operation(195, { ...change, request: map({ ...named, isMoved: bool }) });

/**
 * The schedules that the user may see, in parts. Empty texts match all. `after`: topic and name of the last one so far,
 * with a space.
 */
export const scheduleList = operation(196, {
  needs: 'login',
  answeredBy: 'currentLeader',
  request: map({
    ...named,
    after: name,
    /** Leaves out the messages. */
    isBrief: optional(bool),
    /** Only schedules that are overdue by at least this. */
    minOverdueMs: optional(u53),
    /** For one schedule: the answer is NOT_READY while the broker group has an older version of the topic. */
    topicVersion: optional(u53),
  }),
  response: map({ schedules: list(listedSchedule), hasMore: bool }),
});
