/**
 * The steps by which a job queue moves to another broker group (docs/internals/decisions/0045). All need feature level
 * 12, and are safe to repeat.
 */
import { onTopic } from '../access/actions.ts';
import { bool, list, map, optional, textUpTo, u16, u32, u53, type Value } from '../schema.ts';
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
  }),
});

/** From now on, the broker group asks the topic's closed groups about keys and jobs, until they have none. */
export const moveExpect = operation(241, {
  needs: { topic: 'Update' },
  answeredBy: 'currentLeader',
  request: map({
    topic: name,
    /** It does not wait for a silent group, and does not ask about the keys of jobs with `keepResult`. */
    isLenient: bool,
    /** Adds only this group to those that it asks. */
    from: optional(name),
  }),
  response: empty,
});

/**
 * A place in a walk over all timers: a delay level or a bucket of the wheel, and a unit there. A walk begins with
 * zeros.
 */
const timerCursor = map({ list: u53, unit: u53 });
export type TimerCursor = Value<typeof timerCursor>;

/** The frame's data has a batch for each job. */
const parcelFields = { number: u53, jobs: list(map({ queueId: u16, sizeBytes: u32 }), MAX_PARCEL_JOBS) };

const jobsOutRequest = map({
  topic: name,
  stored: u53,
  /** `above` and `takesLongDelays`: the `lastParcel` of `to`, and that field of its status. */
  pack: optional(map({ to: name, above: u53, cursor: timerCursor, takesLongDelays: optional(bool) })),
});

/**
 * Forgets the parcel with the number `stored`. Answers with the unconfirmed parcel; if there is none, `pack` makes the
 * next.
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
    /** Delayed jobs before `next` that stay. */
    left: u53,
  }),
});

const jobsInRequest = map({ topic: name, from: name, ...parcelFields });

/** Stores each job of a parcel once. Without jobs, it asks whether the broker group takes another parcel. */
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

/** Takes those keys that are free. */
export const moveKeysIn = operation(245, {
  needs: ({ topic }: Value<typeof keysInRequest>) => [onTopic(topic, 'Update'), onTopic(topic, 'Pub')],
  answeredBy: 'currentLeader',
  request: keysInRequest,
  response: empty,
});
