import { type Need, needsOf } from '../access/actions.ts';
import { itemCauses } from '../item-errors.ts';
import { boundaryOffset, boundaryOffsetOrNone } from '../offset-fields.ts';
import { bool, list, map, optional, u16, u53, type Value } from '../schema.ts';
import { name, operation } from './operation.ts';

/** Maximum number of offsets in one request. */
export const MAX_OFFSETS_PER_COMMIT = 10_000;

/** An offset decides which messages of a topic its group gets, and which ones retention keeps. */
export const OFFSET_ACTIONS = ['Sub', 'Update'] as const;

/** What a consumer needs to store its group's offsets in these queues. */
export function needsOfOffsets(group: string, queues: readonly { readonly topic: string }[]): readonly Need[] {
  const topics = [...new Set(queues.map(({ topic }) => topic))];
  return needsOf({ group: 'Sub', topics: OFFSET_ACTIONS }, { group, topics });
}

const commitRequest = map({
  group: name,
  /** Empty for a plain commit without fencing, allowed only while the group has no members. */
  member: name,
  epoch: u53,
  offsets: list(map({ topic: name, queueId: u16, offset: boundaryOffset })),
  /** An offset below the stored one replaces it, as RocketMQ's classic clients expect. */
  rewinds: optional(bool),
});
/** It needs Sub on the group, and Sub or Update on each topic. */
export const offsetCommit = operation(12, {
  needs: ({ group, offsets }: Value<typeof commitRequest>) => needsOfOffsets(group, offsets),
  answeredBy: 'leader',
  movesMessages: true,
  isRemembered: true,
  request: commitRequest,
  /** One error number for each offset, in order. */
  response: map({ errors: list(u16), causes: itemCauses }),
});

export const offsetFetch = operation(13, {
  needs: { group: 'Sub' },
  answeredBy: 'currentLeader',
  isUrgent: true,
  request: map({ group: name, queues: list(map({ topic: name, queueId: u16 })) }),
  /** −1 = never committed. */
  response: map({ offsets: list(boundaryOffsetOrNone) }),
});

/** First retained and next offset of a queue, and the first offset at or after a log time. */
export const queueRange = operation(18, {
  needs: { topic: ['Sub', 'Get'] },
  answeredBy: 'currentLeader',
  isUrgent: true,
  request: map({
    topic: name,
    queueId: u16,
    timeMs: u53,
    /** Requests `youngOffset` as well. */
    young: optional(bool),
    /** Requests `deleted` as well. */
    deletedFrom: optional(boundaryOffset),
    /** Requests this offset with the current shift. */
    offset: optional(boundaryOffset),
  }),
  response: map({
    minOffset: boundaryOffset,
    maxOffset: boundaryOffset,
    timeOffset: boundaryOffset,
    /**
     * Offsets from `deletedFrom` on whose finished jobs retention has deleted, although it keeps earlier ones; missing:
     * none.
     */
    deleted: optional(u53),
    /** Offset at which a new group begins by default (GroupBegin `young`). */
    youngOffset: optional(boundaryOffset),
    /** With `young`: the offset at which the queue once began. Missing: 0. */
    shift: optional(u53),
    offset: optional(boundaryOffset),
  }),
});
