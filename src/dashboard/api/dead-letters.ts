import type { DeadLetterAddress, DeadLetterFilter, MessagePlace } from './actions.ts';
import type { PageBase } from './common.ts';
import type { BodyStart, MessageContent, ShownHistory } from './messages.ts';

export interface DeadLetterRow extends DeadLetterAddress {
  /** null: the body is damaged, or the viewer may not read the topic. */
  readonly bodyStart: BodyStart | null;
  readonly msgId: string;
  readonly diedMs: number;
  /** Original topic; null if it was deleted. */
  readonly topic: string | null;
  readonly tag: string | null;
  readonly keys: readonly string[];
  readonly dedupKey: string | null;
  readonly orderingKey: string | null;
  readonly size: number;
  readonly attempts: number;
  readonly replays: number;
  readonly lastReplayMs: number | null;
  /** Name and message of the last error, at most 500 characters here; null = it was not reported. */
  readonly reason: string | null;
  /** Member whose handler failed. */
  readonly member: string | null;
}

/** Without `group`: the groups that have dead letters. */
export interface DeadLettersPage extends PageBase {
  readonly group: string | null;
  /** Groups with dead letters, most first, at most 500. */
  readonly groups: readonly { readonly group: string; readonly deadLetters: number }[];
  readonly hasMoreGroups?: boolean;
  /** The filter that chose `rows`. */
  readonly filter: DeadLetterFilter;
  /** Newest first. Other orders don't exist. */
  readonly rows: readonly DeadLetterRow[];
  /** Number of dead letters of the group, also those that do not match the filter. */
  readonly total: number;
  /** As in JobsPage. */
  readonly next: string | null;
}

export interface DeadLetterPage extends PageBase {
  readonly group: string;
  readonly letter: DeadLetterRow;
  /** The complete reason. */
  readonly reason: string | null;
  /** Of its job. Missing for a stream, or if the brokers cannot tell it. */
  readonly history?: ShownHistory;
  readonly origin: MessagePlace;
  readonly content: MessageContent;
}

/** A line of the export. */
export interface ExportedDeadLetter extends Omit<DeadLetterRow, 'bodyStart'> {
  readonly properties: Readonly<Record<string, string>>;
  /** The complete body, if it is text in UTF-8; otherwise `bodyBase64`. */
  readonly body?: string;
  readonly bodyBase64?: string;
}
