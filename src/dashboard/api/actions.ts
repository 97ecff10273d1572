/** The actions of the dashboard: what the page posts, and what it gets back. pages.ts describes the requests. */

import type { Fairness, GroupLimit, KeyControls, PauseOptions } from '../../client/admin/group-controls-types.ts';
import type { GroupSettings } from '../../protocol/operations/group-controls.ts';
import type { ListedPlace, RemovableState } from '../../protocol/operations/job-lists.ts';

/** A broker group that did not answer. The rest of the answer is valid, without the part of this group. */
export interface FailedGroup {
  readonly brokerName: string;
  readonly code: string;
  readonly message: string;
}

export interface MessagePlace {
  readonly topic: string;
  readonly brokerName: string;
  readonly queueId: number;
  readonly offset: number;
}

export interface DeadLetterAddress {
  readonly brokerName: string;
  /** Offset among the dead letters of this broker group. */
  readonly offset: number;
}

/** A job must match all of them. */
export interface JobNarrowing {
  /** One of its keys, or its deduplication key. */
  readonly key?: string;
  readonly tag?: string;
  readonly orderingKey?: string;
  /** Part of its last error, in any letter case. “…” stands for any text. */
  readonly error?: string;
  /** `value` of an entry among the most frequent errors. */
  readonly errorKind?: string;
  readonly worker?: string;
}

export interface DeadLetterFilter extends JobNarrowing {
  readonly notReplayed?: boolean;
  /** Their original topic. */
  readonly topic?: string;
}

export type JobPlace = Omit<MessagePlace, 'topic'>;

interface JobQueue {
  readonly group: string;
  readonly topic: string;
}

/**
 * One step of the search for the rows of a list. Pass `next` as `cursor` until it is null. The action then takes the
 * rows that were found, at most 1,000 in a request, and so never touches one that came later. The search fails if a
 * broker group does not answer.
 */
interface SearchStep<Request, Found> {
  readonly request: Request & { readonly cursor?: string };
  readonly answer: Found & { readonly next: string | null };
}

export interface RemovalResult {
  /** Without those that have left the list since they were found. */
  readonly removed: number;
  /** An answer of a broker was lost, so the number may be too low. */
  readonly isLowerBound?: boolean;
  readonly failed: readonly FailedGroup[];
}

export interface TopicGroupRow {
  readonly group: string;
  readonly lag: number;
  readonly oldestMs: number | null;
  readonly members: number;
}

/** A planned change of one queue. */
export interface QueueMove {
  readonly brokerName: string;
  readonly queueId: number;
  /** Committed offset when the change was planned; null = none. */
  readonly from: number | null;
  readonly to: number;
}

export interface QueueMovePreview extends QueueMove {
  /** Number of messages that the group gets again, or never gets; null if it did not read the topic. */
  readonly repeats: number | null;
  readonly skips: number | null;
  /** The queue's consumer may have finished messages that it has not committed, so both numbers may be too high. */
  readonly isUpperBound?: true;
}

/** With the counts of its preview, if it had one. With `repeats` 0, the queue never moves back. */
export type PlannedMove = QueueMove & Partial<Pick<QueueMovePreview, 'repeats' | 'skips'>>;

export interface ResetPreview {
  readonly queues: readonly QueueMovePreview[];
  readonly repeats: number;
  readonly skips: number;
  /** The group's filter; null = none is known. Unless it `isCounted`, the numbers include what does not match. */
  readonly filter: { readonly text: string; readonly isCounted: boolean } | null;
  /** The brokers learn a filter from the consumers that use it, and the group has none now. */
  readonly isFilterUnknown?: true;
  /** Failed messages of a stream that come again wherever its offsets are; null = they could not be counted. */
  readonly retrying: number | null;
  readonly members: number;
  /** Queues of these broker groups are not in the plan. */
  readonly failed: readonly FailedGroup[];
}

export interface SkipPreview {
  readonly hasOwner: boolean;
  /** Up to this many later messages come again, because the queue's consumer cannot skip one message. */
  readonly mayRepeat: number;
}

export interface ResetResult {
  /** Number of queues that the plan changes and that are at their new offset now, also from an earlier attempt. */
  readonly moved: number;
  /**
   * Undoes the reset: send it as `queues` of `previewRestore`. A queue without an earlier offset returns to its first
   * message. Those of a broker group in `failed` are in it if they may have moved.
   */
  readonly restore: readonly QueueMove[];
  /**
   * Queues that stay where they are, because their offset changed since the preview in a way that makes the plan wrong.
   */
  readonly kept: readonly { readonly brokerName: string; readonly queueId: number; readonly reason: string }[];
  /** Some queues of these broker groups may have moved. Safe to repeat. */
  readonly failed: readonly FailedGroup[];
}

export interface DeadLetterChoice extends DeadLetterAddress {
  /**
   * As shown to the user. A dead letter that was replayed since is refused with CHANGED, so that two people don't
   * replay it both.
   */
  readonly replays: number;
}

/** Fields that are not given stay as they were. */
export interface DeadLetterEdits {
  readonly body?: string;
  /** Replaces all properties. */
  readonly properties?: Readonly<Record<string, string>>;
  readonly tag?: string;
  readonly keys?: readonly string[];
  /** Sends to this topic instead of the original one. */
  readonly topic?: string;
}

export interface ReplayPreview {
  readonly count: number;
  /** How many of them were replayed before. */
  readonly again: number;
  /** The dead letters that were counted, for `replay`. With a filter, the oldest come first. */
  readonly letters: readonly DeadLetterChoice[];
  /** The topics that get the messages, and every consumer group that reads them. `groups` null = not known yet. */
  readonly topics: readonly {
    readonly topic: string;
    readonly count: number;
    readonly groups: readonly string[] | null;
    readonly mayHaveMoreGroups?: true;
  }[];
  /** Dead letters that cannot be replayed. */
  readonly refused: readonly RefusedDeadLetter[];
}

export interface RefusedDeadLetter extends DeadLetterAddress {
  readonly code: string;
  readonly message: string;
}

export interface ReplayResult {
  readonly replayed: readonly (DeadLetterAddress & { readonly to: MessagePlace })[];
  readonly refused: readonly RefusedDeadLetter[];
  /** For the next request of the same replay, whose letters must not overtake the ones that were refused so far. */
  readonly held?: readonly string[];
  /** A broker group did not answer, or a letter could not be read. Send no further letters. */
  readonly isInterrupted?: true;
}

export interface DeletePreview {
  /** Number of stored messages. */
  readonly messages: number;
  /** These two are not among `messages`. */
  readonly delayed: number;
  readonly inTransactions: number;
  readonly schedules: number;
  /** Consumer groups that read the topic: the 200 with the largest lag, and all that have consumers. */
  readonly groups: readonly TopicGroupRow[];
  readonly mayHaveMoreGroups?: true;
  /** Changes when the topic gets a message or a schedule. */
  readonly stamp: string;
}

/** Each action: its request without `act`, and its answer. Names with `preview` change nothing. */
export interface Actions {
  readonly previewReset: {
    readonly request: {
      readonly group: string;
      readonly topic: string;
      /** `last` skips everything stored now. An offset needs a queue. */
      readonly to: 'first' | 'last' | { readonly timeMs: number } | { readonly offset: number };
      /** One queue; default: all. */
      readonly queue?: { readonly brokerName: string; readonly queueId: number };
    };
    readonly answer: ResetPreview;
  };
  /** What the `restore` of a reset would repeat or skip by now. */
  readonly previewRestore: { readonly request: Actions['reset']['request']; readonly answer: ResetPreview };
  /** Moves each queue to the offset in the preview. Messages stored later are not skipped. */
  readonly reset: {
    readonly request: { readonly group: string; readonly topic: string; readonly queues: readonly PlannedMove[] };
    readonly answer: ResetResult;
  };
  /** Refused with CHANGED unless this is the group's next message in its queue. */
  readonly previewSkip: { readonly request: MessagePlace & { readonly group: string }; readonly answer: SkipPreview };
  /** Refused like its preview, and if other messages may come again without `acceptsRepeats`. */
  readonly skipMessage: {
    readonly request: Actions['previewSkip']['request'] & { readonly acceptsRepeats?: boolean };
    readonly answer: ResetResult;
  };
  readonly previewReplay: SearchStep<
    {
      readonly group: string;
      /** Either these, at most 1,000, or all that match `filter`. */
      readonly letters?: readonly DeadLetterChoice[];
      readonly filter?: DeadLetterFilter;
      /** As in `changes` of the replay: the topic to which the dead letters go instead of their own. */
      readonly topic?: string;
      /** As in the replay. A retry refuses a letter whose ordering key has moved, or whose key names a newer job. */
      readonly retry?: boolean;
    },
    ReplayPreview
  >;
  /**
   * At most 1,000 dead letters. They are sent oldest first in each broker group. `changes` need a single dead letter.
   */
  readonly replay: {
    readonly request: {
      readonly group: string;
      readonly letters: readonly DeadLetterChoice[];
      readonly changes?: DeadLetterEdits;
      /** From the answer to the previous request of the same replay. */
      readonly held?: readonly string[];
      /** The other groups of the topics skip the messages. Default: true, unless `changes` name another topic. */
      readonly ownGroupOnly?: boolean;
      /**
       * Retries the letters as `ledgermq dlq retry` does: once, for their own group, and with their keys. Not with
       * `changes`. Default: false.
       */
      readonly retry?: boolean;
    };
    readonly answer: ReplayResult;
  };
  /** Finds retries that match, for `runRetries`. */
  readonly previewRun: SearchStep<
    JobQueue & { readonly narrowing: JobNarrowing },
    { readonly places: readonly JobPlace[] }
  >;
  /**
   * Makes all retries due, or at most 1,000 chosen ones. Those of the broker groups in `failed` may still wait. Safe to
   * repeat.
   */
  readonly runRetries: {
    readonly request: JobQueue & { readonly only?: readonly JobPlace[] };
    readonly answer: { readonly started: number } & Omit<RemovalResult, 'removed'>;
  };
  /** Refused with CHANGED if the job does not wait for a time. */
  readonly runJob: { readonly request: JobQueue & { readonly msgId: string }; readonly answer: Done };
  /** Refused with CHANGED if the job has ended, or is a dead letter by now. */
  readonly removeJob: {
    readonly request: JobQueue & {
      readonly msgId: string;
      /** It is to be cancelled for all groups. Refused with CHANGED if it has entered its queue. */
      readonly isDelayed?: boolean;
    };
    readonly answer: Done;
  };
  /** Removes a job even if a worker runs it. Refused as `removeJob`. */
  readonly endJob: Actions['runJob'];
  /** Adds a copy of a finished job. */
  readonly rerunJob: Actions['runJob'];
  /** Finds the jobs of a list, for `removeJobs`. */
  readonly previewRemove: SearchStep<
    JobQueue & { readonly state: RemovableState; readonly narrowing: JobNarrowing },
    { readonly jobs: readonly ListedPlace[] }
  >;
  /** Safe to repeat. */
  readonly removeJobs: {
    readonly request: JobQueue & { readonly state: RemovableState; readonly jobs: readonly ListedPlace[] };
    readonly answer: RemovalResult;
  };
  /** Counts the jobs that `endJobs` would remove now. */
  readonly previewEnd: {
    readonly request: Actions['endJobs']['request'];
    readonly answer: { readonly jobs: number; readonly running: number };
  };
  /** Removes the matching jobs in all states, even if they run. It fails if any may be left. Safe to repeat. */
  readonly endJobs: {
    readonly request: JobQueue & { readonly narrowing: Pick<JobNarrowing, 'key' | 'tag' | 'orderingKey'> };
    readonly answer: Omit<RemovalResult, 'failed'>;
  };
  /** Finds the dead letters of a list, for `removeDead`. */
  readonly previewRemoveDead: SearchStep<
    { readonly group: string; readonly filter: DeadLetterFilter },
    { readonly letters: readonly DeadLetterChoice[] }
  >;
  /** Safe to repeat. A letter that is given without replays stays if it was replayed since. */
  readonly removeDead: {
    readonly request: { readonly group: string; readonly letters: readonly DeadLetterChoice[] };
    readonly answer: RemovalResult;
  };
  /** Replaces all settings of the group. */
  readonly setGroupSettings: {
    readonly request: { readonly group: string; readonly settings: GroupSettings };
    readonly answer: Done;
  };
  readonly pauseGroup: { readonly request: { readonly group: string } & PauseOptions; readonly answer: Done };
  readonly resumeGroup: { readonly request: { readonly group: string }; readonly answer: Done };
  /** Without `limit`, removes it. */
  readonly limitGroup: {
    readonly request: { readonly group: string; readonly topic: string; readonly limit?: GroupLimit };
    readonly answer: Done;
  };
  /** `fairness` as in fair() of a job queue. */
  readonly setKeyControls: {
    readonly request: { readonly group: string; readonly topic: string } & KeyControls;
    readonly answer: Done;
  };
  readonly setFairness: {
    readonly request: JobQueue & { readonly fairness: Fairness | boolean };
    readonly answer: Done;
  };
  /** `run` stores one extra message. */
  readonly changeSchedule: {
    readonly request: {
      readonly topic: string;
      readonly name: string;
      readonly change: 'pause' | 'resume' | 'run' | 'remove';
      /** As shown to the user. Refused with CHANGED if the schedule has other times now. */
      readonly times?: string;
    };
    readonly answer: Done;
  };
  readonly cancelDelayed: {
    readonly request: { readonly msgId: string; readonly topic: string };
    readonly answer: Done;
  };
  /** Refused with CHANGED if the replica is down or behind. */
  readonly transferLeadership: {
    readonly request: { readonly brokerName: string; readonly replicaId: number };
    readonly answer: Done;
  };
  readonly createTopic: {
    readonly request: {
      readonly topic: string;
      /** In each broker group, 1…65535. Default 8. */
      readonly queues?: number;
      readonly messageType?: 'normal' | 'fifo';
      /** 2…32. The topic then has one queue for each. */
      readonly priorities?: number;
    };
    readonly answer: Done;
  };
  /** `queues` is the new number in each broker group. Safe to repeat. */
  readonly addQueues: { readonly request: { readonly topic: string; readonly queues: number }; readonly answer: Done };
  readonly sendMessage: {
    readonly request: {
      readonly topic: string;
      readonly body: string;
      readonly tag?: string;
      readonly key?: string;
      readonly orderingKey?: string;
    };
    readonly answer: Done & { readonly msgId: string; readonly isReadable: boolean };
  };
  /** Refused with NOT_COUNTED while a broker group of the topic does not answer. */
  readonly previewDeleteTopic: { readonly request: { readonly topic: string }; readonly answer: DeletePreview };
  readonly deleteTopic: {
    readonly request: {
      readonly topic: string;
      /** The name as the user typed it. */
      readonly typed: string;
      /**
       * Groups with members that the user saw in the preview. Refused with CHANGED if another group reads the topic
       * now.
       */
      readonly readers: readonly string[];
      /** Of the preview. Refused with CHANGED if the topic has another one now. */
      readonly stamp: string;
    };
    readonly answer: Done;
  };
}
export type ActionName = keyof Actions;
/** A request that is repeated with the same `requestId` acts once, and gets the first answer. */
export type ActionRequest = {
  readonly [A in ActionName]: { readonly act: A; readonly requestId?: string } & Actions[A]['request'];
}[ActionName];

export interface Done {
  /** What was done, in a sentence. */
  readonly message: string;
}
