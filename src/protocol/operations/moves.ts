/**
 * The steps by which a job queue moves to another broker group, and delayed messages follow their keys
 * (docs/internals/decisions/0045). All are safe to repeat.
 */
import { onTopic } from '../access/actions.ts';
import { bool, list, map, oneOf, optional, text, textUpTo, u16, u32, u53, type Value } from '../schema.ts';
import { empty } from './connection.ts';
import { name, operation } from './operation.ts';

export const MAX_PARCEL_JOBS = 1_024;
export const MAX_MOVED_KEYS = 512;

export const moveStatus = operation(240, {
  needs: { topic: 'Update' },
  answeredBy: 'currentLeader',
  request: map({ topic: name }),
  response: map({
    workers: list(map({ group: name, isMarked: bool })),
    /** Jobs that wait, run or wait for a retry. */
    unfinished: u53,
    /** The highest number of a parcel that has arrived. */
    lastParcel: u53,
    /** A parcel from this broker group is not confirmed. */
    hasParcel: bool,
    /** It would take a parcel whose jobs are due in more than 40 days. */
    takesLongDelays: optional(bool),
    /** It is equal in broker groups that give each key the same queue. */
    keyLayout: optional(text),
    /** Only while the topic has a hold here or is closed. */
    delayed: optional(
      map({
        /** false only if it is certain that none waits here. */
        mayExist: bool,
        /** The broker groups that take the topic's sends, as this one knows them. */
        openGroups: list(name),
        /** Schedules of this open group must follow their ordering keys to another. */
        hasSchedules: optional(bool),
        /** Names the hold for `moveSettle`. */
        hold: optional(u53),
      }),
    ),
  }),
});

/**
 * If the record after `version` moves the topic's keys, the broker group holds back the delayed messages that are then
 * in the wrong queue, until `moveSettle`. It also needs Pub and Sub if the topic has delayed messages, or
 * schedules with an ordering key.
 */
export const moveArm = operation(246, {
  needs: { topic: 'Update' },
  answeredBy: 'currentLeader',
  /** Without `version`, it only checks the feature level and the permissions. */
  request: map({ topic: name, version: optional(u53) }),
  response: empty,
});

/**
 * Ends a hold after a walk over all timers. It has no effect if the hold was renewed since `moveStatus` named it, if
 * schedules must still move, or if messages wait for a release.
 */
export const moveSettle = operation(247, {
  needs: { topic: 'Update' },
  answeredBy: 'currentLeader',
  request: map({ topic: name, hold: u53 }),
  response: empty,
});

/**
 * Where the later messages of an ordering key go, for the replay of a dead letter. `queueId` is the queue that the
 * letter came from, and `keyHash` the hash of its ordering key.
 */
export const moveKeyQueue = operation(248, {
  needs: { topic: 'Pub' },
  answeredBy: 'currentLeader',
  request: map({ topic: name, queueId: u16, keyHash: u32 }),
  response: map({ brokerName: name, queueId: u16, routeVersion: u53 }),
});

/** From now on, the broker group asks the topic's closed groups about keys and jobs, until they have none. */
export const moveExpect = operation(241, {
  needs: { topic: 'Update' },
  answeredBy: 'currentLeader',
  request: map({
    topic: name,
    /** Always false, and ignored. Brokers of 0.8.0 refuse a request without it. */
    isLenient: bool,
    /** Adds only this group to those that it asks. */
    from: optional(name),
  }),
  response: empty,
});

/** A walk over all timers begins with zeros, and continues with the `next` of each answer. */
const timerCursor = map({ list: u53, unit: u53 });
export type TimerCursor = Value<typeof timerCursor>;

const parcelFields = {
  number: u53,
  /** The raw region has a batch for each job. */
  jobs: list(map({ queueId: u16, sizeBytes: u32 }), MAX_PARCEL_JOBS),
};

const packRequest = map({
  to: name,
  /** The `lastParcel` of `to`. */
  above: u53,
  cursor: timerCursor,
  /** From the status of `to`. */
  takesLongDelays: optional(bool),
  /** `to` has feature level 14, and so takes a job that is marked with its delay level. */
  takesLevelMarks: optional(bool),
  /**
   * `keys`: the messages whose keys have moved to `to`. `removal`: all but those whose keys are in a third broker
   * group. Missing: all, because the job queue has moved.
   */
  purpose: optional(oneOf('keys', 'removal')),
  /**
   * With `keys`, and to the broker group itself: all groups have walked under this hold. So the parcels also take the
   * messages that wait for earlier ones of their delay level.
   */
  releases: optional(u53),
});
export type PackRequest = Value<typeof packRequest>;

const jobsOutRequest = map({ topic: name, stored: u53, pack: optional(packRequest) });

/**
 * Forgets the parcel with the number `stored`. Answers with the unconfirmed parcel; if there is none, `pack` makes the
 * next. It needs Update and Sub on the topic.
 */
export const moveJobsOut = operation(242, {
  needs: ({ topic }: Value<typeof jobsOutRequest>) => [onTopic(topic, 'Update'), onTopic(topic, 'Sub')],
  answeredBy: 'currentLeader',
  movesMessages: true,
  request: jobsOutRequest,
  response: map({
    parcel: optional(map({ ...parcelFields, to: name })),
    /** Missing at the end of the walk. */
    next: optional(timerCursor),
    /** Delayed jobs that stay. The answers of a walk add up. */
    left: u53,
  }),
});

const jobsInRequest = map({ topic: name, from: name, ...parcelFields });

/**
 * Stores each job of a parcel once. Without jobs, it asks whether the broker group takes another parcel. It needs
 * Update and Pub on the topic.
 */
export const moveJobsIn = operation(243, {
  needs: ({ topic }: Value<typeof jobsInRequest>) => [onTopic(topic, 'Update'), onTopic(topic, 'Pub')],
  answeredBy: 'leader',
  movesMessages: true,
  request: jobsInRequest,
  response: empty,
});

const movedKey = map({ digest: list(u32, 4), msgId: textUpTo(32), untilMs: u53 });
/** A deduplication key with a window. */
export type MovedKey = Value<typeof movedKey>;
const movedKeys = list(movedKey, MAX_MOVED_KEYS);

/** Frees the keys in `stored`, and answers with further ones. */
export const moveKeysOut = operation(244, {
  needs: { topic: 'Update' },
  answeredBy: 'currentLeader',
  request: map({ topic: name, stored: movedKeys }),
  response: map({ keys: movedKeys }),
});

const keysInRequest = map({ topic: name, keys: movedKeys });

/** Takes those keys from moveKeysOut that are free here. It needs Update and Pub on the topic. */
export const moveKeysIn = operation(245, {
  needs: ({ topic }: Value<typeof keysInRequest>) => [onTopic(topic, 'Update'), onTopic(topic, 'Pub')],
  answeredBy: 'currentLeader',
  request: keysInRequest,
  response: empty,
});
