import type { TopicGroupRow } from './actions.ts';
import type { BrokerPlace, Evidence, PageBase, Plot, Rows } from './common.ts';
import type { Problem } from './overview.ts';

export interface TopicRow {
  readonly topic: string;
  readonly messagesPerS: number | null;
  /** Number of consumer groups that read it. */
  readonly groups: number | null;
  /** As in TopicPage. */
  readonly mayHaveMoreGroups?: true;
  readonly largestLag: number | null;
  /** Number of queues in all broker groups. */
  readonly queues: number;
  readonly brokerGroups: readonly BrokerPlace[];
  /** Number of stored messages. */
  readonly messages: number;
  /** `rw`, `r`, `w` or `–`. */
  readonly permission: string;
  /** The cluster uses it itself, such as for retries and dead letters. */
  readonly system: boolean;
  /** The counts lack a broker group that did not answer. */
  readonly isPartial?: true;
}

/** Sorted by `messagesPerS` by default. The filter matches topic and broker groups. */
export interface TopicsPage extends PageBase, Rows<TopicRow> {}

export interface ScheduleRow {
  readonly name: string;
  readonly topic: string;
  readonly brokerName: string;
  /** Its pattern with the zone, or its interval. */
  readonly times: string;
  readonly state: 'active' | 'overdue' | 'paused' | 'ended' | 'moving';
  /** Due times; null: none. */
  readonly lastMs: number | null;
  readonly nextMs: number | null;
  readonly overdueMs: number;
  /** Why it does not run as it should. */
  readonly problem: string | null;
}

export interface SchedulesPage extends PageBase, Rows<ScheduleRow> {}

export interface TopicQueueRow {
  readonly brokerName: string;
  readonly queueId: number;
  readonly start: number;
  /** Offset of the next message that will be stored. */
  readonly end: number;
  /** Stored messages. */
  readonly messages: number;
  readonly messagesPerS: number | null;
}

/** What a consumer group has to do in one priority, over all broker groups. */
export interface PriorityRow {
  readonly group: string;
  readonly priority: number;
  readonly lag: number;
  readonly oldestMs: number | null;
}

export interface TopicPage extends PageBase, Evidence {
  readonly topic: string;
  readonly brokerGroups: readonly BrokerPlace[];
  readonly system: boolean;
  /** The counts lack a broker group that did not answer. */
  readonly isPartial?: true;
  /** Further consumer groups than those in `groups` read it. */
  readonly hasMoreGroups?: true;
  /** Not all consumer groups were asked what they read: not yet, or there are more than 2,000. */
  readonly mayHaveMoreGroups?: true;
  readonly permission: string;
  readonly messageType: 'normal' | 'fifo';
  /** Missing: it has none. `backlog`: of the 10 groups with the largest lag, each with its highest priority first. */
  readonly priorities?: { readonly count: number; readonly backlog: readonly PriorityRow[] };
  /**
   * RocketMQ's clients have used message groups in this normal topic within the last day. They consume it in any order.
   */
  readonly isUnordered: boolean;
  /** Minimum replication of its messages. */
  readonly replication: 'topicMinimum' | 'leader' | 'quorum' | 'all';
  readonly messages: number;
  readonly messagesPerS: number | null;
  /** Messages that wait for the outcome of their transaction. They are not among `messages`. */
  readonly openTransactions: number;
  /**
   * Delayed sends that wait for their time. They are not among `messages`. Unless the count is complete, there may be
   * more.
   */
  readonly delayed: { readonly messages: number; readonly isComplete: boolean };
  /**
   * Open deduplication keys, their limit, and the messages dropped since the topic was created; null = it has had no
   * key.
   */
  readonly dedup: { readonly keys: number; readonly maxKeys: number; readonly duplicates: number } | null;
  /** Why messages do not reach the topic. */
  readonly findings: readonly Pick<Problem, 'title' | 'remedy'>[];
  /** Consumer groups that read it, those with the largest lag first, at most 200; null = not known yet. */
  readonly groups: readonly TopicGroupRow[] | null;
  /**
   * The query's list fields apply to this list. Sorted by `messagesPerS` by default. The filter matches the broker
   * group.
   */
  readonly queues: Rows<TopicQueueRow>;
  readonly history: Plot | null;
}
