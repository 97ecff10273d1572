import type { BusyKeys, GroupControls } from '../../client/admin/group-controls-types.ts';
import type { MessagePlace } from './actions.ts';
import type { BrokerPlace, Evidence, PageBase, Plot, Rows, Trend } from './common.ts';
import type { QueueRow, QueueTrouble, Remedy } from './queues.ts';

export interface GroupRow {
  readonly group: string;
  readonly lag: number;
  /** Its members keep their own offsets, so a `lag` of 0 does not mean that they have read everything. */
  readonly isBroadcasting?: true;
  /** Failed messages of a stream that wait for their retry: no part of the lag. Missing: none; null: not known yet. */
  readonly retrying?: number | null;
  /** Age of the oldest message that is not committed; 0 without lag. */
  readonly oldestMs: number | null;
  readonly trend: Trend | null;
  readonly members: number;
  /** null: a healthy job queue. Missing: a healthy stream, or a group that its leaders have not judged. */
  readonly trouble?: QueueTrouble | null;
  readonly deadLetters: number | null;
}

export interface ListedGroup extends GroupRow {
  /** Missing: its leaders do not judge it. */
  readonly health?: QueueRow;
  /** Groups with a lower number need attention sooner. */
  readonly rank?: number | null;
}

/** Sorted by `oldestMs` by default. */
export interface GroupsPage extends PageBase, Rows<ListedGroup> {}

export interface GroupMember {
  readonly member: string;
  readonly address: string;
  readonly topics: readonly string[];
  /** Number of queues that it owns, and the sum of their lag. */
  readonly queues: number;
  readonly lag: number;
}

export interface GroupQueueRow {
  readonly topic: string;
  readonly brokerName: string;
  readonly queueId: number;
  /** Member that owns the queue; null = none. */
  readonly owner: string | null;
  readonly address: string | null;
  /** null = the group has never committed here. */
  readonly committed: number | null;
  /** Offset of the next message that will be stored. */
  readonly end: number;
  readonly lag: number;
  /** Popped messages behind the oldest one that are done; missing: none. */
  readonly doneAhead?: number;
  readonly oldestMs: number | null;
}

/** The numbers of messages count from the consumer's first pop at the present leaders. */
export interface PopConsumerRow {
  readonly consumer: string;
  readonly address: string;
  readonly kind: 'handler' | 'manual' | 'push' | 'simple';
  readonly isHttp?: boolean;
  readonly topics: readonly string[];
  /** Time since its last pop. */
  readonly idleMs: number;
  readonly inProgress: number;
  readonly delivered: number;
  readonly acknowledged: number;
  /** Messages whose invisible time ended while the consumer had them. */
  readonly expired: number;
}

export interface InProgressRow {
  readonly topic: string;
  readonly brokerName: string;
  readonly queueId: number;
  readonly offset: number;
  /** Empty: not known. */
  readonly consumer: string;
  /** Missing: not known. */
  readonly ageMs?: number;
  /** From 1. */
  readonly attempt: number;
  readonly visibleInMs: number;
}

/** The first unfinished message of an ordering key. */
export interface BlockedKeyRow extends MessagePlace {
  /** null: the viewer may not see it, or it could not be read in time. */
  readonly key: string | null;
  readonly attempts: number;
  /** Messages that wait for this one. */
  readonly behind: number;
  /** It waits for other jobs. */
  readonly isDependent?: boolean | undefined;
}

/** With order by key: the keys whose messages wait behind one that has failed or takes long. */
export interface GroupBlockedKeys {
  readonly keys: number;
  readonly messages: number;
  /** Queues in which the blocked keys hold up all others. */
  readonly fullQueues: number;
  /** At most 20, longest first. */
  readonly longest: readonly BlockedKeyRow[];
}

/** The busiest keys of a topic on which the group is fair. A viewer who only reads gets null for each `key`. */
export interface TopicKeys extends BusyKeys {
  readonly topic: string;
}

/** A group that reads with pop. Its lag is the sum of the three counts. */
export interface GroupPops {
  readonly waiting: number;
  /** The part of `waiting` that is not due yet; missing: none. */
  readonly postponed?: number;
  readonly inProgress: number;
  readonly retrying: number;
  /** At most 200. */
  readonly consumers: readonly PopConsumerRow[];
  readonly consumerCount: number;
  /** Those that have been in progress for longest; at most 100. The page shows JobsPage instead. */
  readonly messages: readonly InProgressRow[];
}

/** How fast a consumer group has worked lately. */
export interface GroupPace {
  /** The time that the figures cover: usually a minute, and more for long jobs. */
  readonly overMs: number;
  /** Messages that have entered the lag. */
  readonly arrivedPerS: number;
  /** Messages that have left it: acknowledged, committed, skipped or given up. */
  readonly finishedPerS: number;
  /** Mean time from a pop to the acknowledgement or failure; null without any, and for a stream. */
  readonly handlingMs: number | null;
  /** Mean time from the arrival to the first pop; null without any. For a stream: the lag divided by `finishedPerS`. */
  readonly waitMs: number | null;
  /** Messages that wait for a free handler; 0 while the group keeps up. */
  readonly backlog: number;
  /** Time until the backlog is gone at these rates; null: never. */
  readonly goneInMs: number | null;
}

export interface GroupPage extends PageBase, Evidence {
  readonly group: string;
  /** Those of its topics. */
  readonly brokerGroups: readonly BrokerPlace[];
  readonly lag: number;
  readonly oldestMs: number | null;
  readonly trend: Trend | null;
  readonly deadLetters: number | null;
  /** Messages that failed and are due again: a part of the lag. */
  readonly retries: number | null;
  /** Failed messages of a stream that wait for their retry: no part of the lag. Missing: none; null: not known yet. */
  readonly retrying?: number | null;
  /** Failed messages that were delivered again in the last 10 minutes. A message counts each time. */
  readonly recentRetries: number;
  /** Expired messages that its consumers have reported to the present leaders; missing: none. */
  readonly expired?: number;
  /** Messages that its filters have skipped at the present leaders; missing: none. */
  readonly filtered?: number;
  readonly strategy: string | null;
  /** The likely cause of the lag, in a sentence; null if there is nothing to explain. */
  readonly cause: string | null;
  readonly remedy?: Remedy;
  /** Missing: it is no job queue, or its brokers are of a release that judges none. */
  readonly queue?: QueueRow;
  /** The same judgement of a stream. */
  readonly stream?: QueueRow;
  /** A broker group did not answer, so lag and consumers are lower bounds. */
  readonly isPartial?: true;
  /** Settings, pause and limits; null if the group has none. */
  readonly controls: GroupControls | null;
  /** The filters with which the group reads now, such as “tags paid || sent”. They are users' text. */
  readonly filters: readonly { readonly topic: string; readonly text: string }[];
  /** The message that holds up a queue, if that is the cause. */
  readonly blockedAt: MessagePlace | null;
  /** At most 200, those with the largest lag first. */
  readonly members: readonly GroupMember[];
  readonly memberCount: number;
  /** null: the group does not read with pop. */
  readonly pop: GroupPops | null;
  /** Missing: no key is blocked. */
  readonly blockedKeys?: GroupBlockedKeys;
  /** The topic with the largest lag first. Missing: no topic on which the group is fair has a lag. */
  readonly busiestKeys?: readonly TopicKeys[];
  /** Topics of the group's queues, without system topics: the choices for a reset. */
  readonly topics: readonly string[];
  /**
   * The query's list fields apply to this list. Sorted by `lag` by default. The filter matches topic, owner and
   * address.
   */
  readonly queues: Rows<GroupQueueRow>;
  /** Lag in the last hour. */
  readonly history: Plot | null;
  /** null: the brokers have not measured it yet, or one of them does not report it. */
  readonly pace: GroupPace | null;
  /** The rates and the times of `pace` in the last hour. */
  readonly rates: Plot | null;
  readonly times: Plot | null;
}
