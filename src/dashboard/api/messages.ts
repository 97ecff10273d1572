import type { JobState } from '../../client/results/job-state.ts';
import type { EventRow } from '../../protocol/operations/job-events.ts';
import type { MessagePlace } from './actions.ts';
import type { PageBase } from './common.ts';

/**
 * How far a group has read the queue of a message. waiting: `before` messages come first · committed: the group went
 * past it, or has ended its job; a retry may follow.
 */
export interface ConsumedBy {
  readonly group: string;
  readonly state: 'waiting' | 'committed' | 'unknown';
  /** Number of messages before it; 0 unless waiting. */
  readonly before: number;
}

/** The start of a body, for a list. It is users' text: show it as text. */
export interface BodyStart {
  /** The first 120 bytes as text. If they are not UTF-8, the first 16 in hex. */
  readonly text: string;
  readonly isBinary: boolean;
  /** Whether the body goes on. */
  readonly cut: boolean;
}

export interface MessageRow extends MessagePlace {
  /** null: the body is damaged, or the viewer may not read the topic. */
  readonly bodyStart: BodyStart | null;
  readonly msgId: string;
  /** For a dead letter: the place of its job, which pages show. Retention may have deleted the message there. */
  readonly origin?: MessagePlace;
  readonly storedMs: number;
  readonly tag: string | null;
  readonly keys: readonly string[];
  readonly orderingKey: string | null;
  /** Failed attempts, for a retry or a dead letter. */
  readonly attempts: number;
  /** Size of the body. */
  readonly size: number;
  /**
   * Time at which a delayed message is due; null if it is in its queue already. `queueId` and `offset` are not valid
   * before.
   */
  readonly dueMs: number | null;
  /** Groups that read the topic, at most 50. Empty for a delayed message. */
  readonly consumers: readonly ConsumedBy[];
  /**
   * What has become of it in each group, at most 50. Missing if its broker group cannot tell, as one of an earlier
   * release.
   */
  readonly jobs?: readonly JobState[];
  /** One of these two lists has reached its limit. */
  readonly mayHaveMoreGroups?: true;
}

/** Where the search looked, for the text of an empty result. */
export interface SearchedGroup {
  readonly brokerName: string;
  readonly complete: boolean;
}

/** Newest first. Without a query, `rows` is empty and `searched` too. */
export interface MessagesPage extends PageBase {
  readonly rows: readonly MessageRow[];
  readonly searched: readonly SearchedGroup[];
  /** There was no time to compare the key with the `dedupKey` of every dead letter. */
  readonly hasUnsearchedLetters?: boolean;
  /** Pass it as `cursor` to get the next page; null = there is none. */
  readonly next: string | null;
}

/** The content of a message. Everything here is users' text: show it as text. */
export interface MessageContent {
  /**
   * The first 64 KB of the body as text; null if it is not text in UTF-8. Never parse it: numbers may have more than 53
   * bits.
   */
  readonly text: string | null;
  /** The first 4 KB of the body in base64, if it is not text. */
  readonly base64: string | null;
  /** Whether `text` or `base64` is only the beginning. `ui/api/body` has the rest. */
  readonly cut: boolean;
  /** Why the content cannot be read, such as damaged compression; null = it can. */
  readonly fault: string | null;
  readonly properties: Readonly<Record<string, string>>;
}

/** The events of a job, oldest first. Workers, errors, stacks and lines are users' text: show them as text. */
export interface ShownHistory {
  readonly events: readonly EventRow[];
  /** false: earlier events are missing. */
  readonly isComplete: boolean;
}

export interface MessagePage extends PageBase {
  readonly message: MessageRow;
  /** false: further consumer groups may read its topic. */
  readonly knowsGroups: boolean;
  /**
   * What has become of it in each consumer group. Missing if its broker group cannot tell, as one of an earlier
   * release.
   */
  readonly jobs?: { readonly groups: readonly JobState[]; readonly hasMore: boolean };
  /** Set if it is a job: its queue, its history if the brokers can tell it, and the pause that holds it back. */
  readonly job?: { readonly group: string; readonly history?: ShownHistory; readonly pausedBy?: 'queue' | 'key' };
  /** A replay has stored the job again. Its state goes by its id, and so may be that of the newer copy. */
  readonly newerCopy?: MessagePlace;
  readonly bornMs: number;
  /** Missing: the message never expires. */
  readonly expiresMs?: number;
  /** Missing: the sender has set none. */
  readonly priority?: number;
  readonly dedupKey?: string;
  /** It is a job that was added with `after`. */
  readonly hasParts?: true;
  /** Name of the schedule that stored it. */
  readonly schedule?: string;
  readonly content: MessageContent;
}
