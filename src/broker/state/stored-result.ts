import type { TopicRecord } from '../../routing/records.ts';

/** The answer to an executed request, which `ResultTable` remembers in case the client repeats the request. */
export interface StoredResult {
  /** Index of the entry that executed it. */
  readonly index: number;
  /** Results of the state machine. */
  readonly results: readonly number[];
  /** Further numbers that the response needs, from the leader that proposed the entry. */
  readonly note: readonly number[];
  /** For a `topicCreate` or `topicUpdate` of an old log: the topic as the command has left it. Otherwise null. */
  readonly topic: TopicRecord | null;
}
