import { equalBytes } from '../base/bytes.ts';
import { decodeTopic, encodeGroup, encodeTopic, readTopicHead } from './record-codec.ts';
import type { AppliedTopic, GroupRecord, HostPort, TopicRecord } from './records.ts';

/**
 * These limits are far above the size of real clusters (30 groups; 10,000 topics on three of them). Further records
 * are dropped and counted.
 */
const MAX_GROUPS = 1_024;
export const MAX_APPLIED_TOPICS = 100_000;
/**
 * When a new row needs capacity, at most this many deleted topics are examined to find one that all its groups have
 * deleted.
 */
const MAX_LOOKS = 64;

/**
 * Result of a merge. `conflict`: the same epoch with different content, which a correct owner never produces. It raises
 * an alarm.
 */
export type Merged = 'taken' | 'known' | 'older' | 'conflict' | 'full';

export interface GroupRow {
  readonly record: GroupRecord;
  readonly bytes: Uint8Array;
}
export interface TopicRow {
  readonly applied: AppliedTopic;
  readonly bytes: Uint8Array;
}

/**
 * Records of groups, and of the topics that groups have applied. The higher epoch wins in any order of arrival, and no
 * record goes back to a lower one, so tables that received the same records are equal. A group that is formed again
 * after losing all its directories begins with low epochs: the records of its predecessor win until its own log is
 * longer.
 */
export class RecordTable {
  /**
   * Addresses of the replicas of all groups, from the last records of their leaders. They help to find the cluster
   * again when all seeds and members are gone.
   */
  replicas(): HostPort[] {
    return [...this.groups.values()].flatMap(({ record }) => [...record.voters, ...record.learners]);
  }

  /** Keyed by brokerName. */
  readonly groups = new Map<string, GroupRow>();
  /** Keyed by brokerName, then by topic. */
  readonly topics = new Map<string, Map<string, TopicRow>>();
  #topicRows = 0;
  /**
   * Rows of deleted topics, keyed by brokerName and name, oldest first. They are only removed to free capacity, or with
   * their group.
   */
  readonly #deleted = new Map<string, AppliedTopic>();
  readonly #onForgotten: (brokerName: string, name: string) => void;

  /** @param onForgotten called when a deleted topic's row was removed to free capacity */
  constructor(onForgotten: (brokerName: string, name: string) => void = () => {}) {
    this.#onForgotten = onForgotten;
  }

  get topicRows(): number {
    return this.#topicRows;
  }

  /**
   * Whether records of deleted topics may have been dropped for lack of capacity, so that a missing record proves
   * nothing. All records of a topic are dropped together, at most one per group, so the table stays above this
   * threshold.
   */
  get forgetsDeleted(): boolean {
    return this.#topicRows > MAX_APPLIED_TOPICS - MAX_GROUPS;
  }

  /** @param bytes the record as its owner encoded it */
  mergeGroup(record: GroupRecord, bytes = encodeGroup(record)): Merged {
    const known = this.groups.get(record.brokerName);
    if (known === undefined) {
      if (this.groups.size >= MAX_GROUPS) return 'full';
    } else {
      const order = compareGroups(record, known.record);
      if (order < 0) return 'older';
      if (order === 0) return equalBytes(bytes, known.bytes) ? 'known' : 'conflict';
    }

    this.groups.set(record.brokerName, { record, bytes: Uint8Array.from(bytes) });
    return 'taken';
  }

  /**
   * @param floor a record below this index is from before its group's recovery, and would lose against one from the
   * lost end of the log
   */
  mergeTopic(applied: AppliedTopic, floor = 0): Merged {
    const known = this.topic(applied.brokerName, applied.record.name);
    // The same record was published again at a later index, after a restart: nothing has changed.
    const isCurrent = known !== undefined && known.applied.logIndex >= floor;
    if (isCurrent && equalBytes(encodeTopic({ ...applied, logIndex: known.applied.logIndex }), known.bytes)) {
      return 'known';
    }

    const verdict = this.#judge(applied.brokerName, applied.record.name, applied.logIndex);
    if (verdict === 'older') return verdict;
    return this.#takeTopic(applied, encodeTopic(applied), verdict);
  }

  /**
   * `applied` is null if the bytes were not decoded because the record is known, older or in conflict.
   * @throws MalformedBytes
   */
  mergeTopicBytes(bytes: Uint8Array): { readonly merged: Merged; readonly applied: AppliedTopic | null } {
    const { brokerName, name, logIndex } = readTopicHead(bytes);
    const verdict = this.#judge(brokerName, name, logIndex);
    if (verdict === 'older') return { merged: verdict, applied: null };
    if (verdict === 'same') {
      const merged = this.#sameBytes(brokerName, name, bytes) ? 'known' : 'conflict';
      return { merged, applied: null };
    }

    const applied = decodeTopic(bytes);
    const merged = this.#takeTopic(applied, Uint8Array.from(bytes), verdict);
    return { merged, applied };
  }

  topic(brokerName: string, name: string): TopicRow | undefined {
    return this.topics.get(brokerName)?.get(name);
  }

  /**
   * Removes up to `maxTopics` topics of a group without members. The group's own record goes with the last of them.
   * @returns the names of the removed topics
   */
  forgetGroup(brokerName: string, maxTopics: number): string[] {
    const rows = this.topics.get(brokerName) ?? new Map<string, TopicRow>();
    const names = [...rows.keys()].slice(0, maxTopics);

    for (const name of names) {
      rows.delete(name);
      this.#deleted.delete(`${brokerName}/${name}`);
    }
    this.#topicRows -= names.length;

    if (rows.size === 0) {
      this.topics.delete(brokerName);
      this.groups.delete(brokerName);
    }
    return names;
  }

  #judge(brokerName: string, name: string, logIndex: number): 'new' | 'same' | 'older' {
    const known = this.topic(brokerName, name);
    if (known === undefined) return 'new';
    if (logIndex < known.applied.logIndex) return 'older';
    return logIndex === known.applied.logIndex ? 'same' : 'new';
  }

  #sameBytes(brokerName: string, name: string, bytes: Uint8Array): boolean {
    const known = this.topic(brokerName, name);
    return known !== undefined && equalBytes(bytes, known.bytes);
  }

  #takeTopic(applied: AppliedTopic, bytes: Uint8Array, verdict: 'new' | 'same'): Merged {
    const { brokerName, record } = applied;
    if (verdict === 'same') return this.#sameBytes(brokerName, record.name, bytes) ? 'known' : 'conflict';

    const isKnown = this.topic(brokerName, record.name) !== undefined;
    if (!isKnown && this.#topicRows >= MAX_APPLIED_TOPICS) {
      if (record.deleted) return 'full';
      const isFreed = this.#freeCapacity();
      if (!isFreed) return 'full';
    }

    const key = `${brokerName}/${record.name}`;
    if (record.deleted) this.#deleted.set(key, applied);
    else this.#deleted.delete(key);

    const rows = this.topics.getOrInsertComputed(brokerName, () => new Map());
    if (!isKnown) this.#topicRows++;
    rows.set(record.name, { applied, bytes });
    return 'taken';
  }

  /** @returns whether a deleted topic could be removed */
  #freeCapacity(): boolean {
    let [first] = this.#deleted;
    for (let looks = 0; first !== undefined && looks < MAX_LOOKS; looks++) {
      const [key, applied] = first;
      if (this.#isFollowed(applied.record)) break;

      // A group that was offline has not applied this deletion yet and still needs the record: examine it later.
      this.#deleted.delete(key);
      this.#deleted.set(key, applied);
      [first] = this.#deleted;
    }
    if (first === undefined) return false;

    const { name } = first[1].record;
    // Remove the records of all groups together. From a single one that stayed, the other groups would learn of the
    // deletion again, and wait for confirmations that no longer exist.
    for (const [brokerName, rows] of this.topics) {
      const isDeletedThere = this.#deleted.delete(`${brokerName}/${name}`);
      if (!isDeletedThere) continue;

      rows.delete(name);
      this.#topicRows--;
      this.#onForgotten(brokerName, name);
    }
    return true;
  }

  /** Whether every group of the placement has deleted the topic, or has another topic under its name. */
  #isFollowed({ name, incarnation, placement }: TopicRecord): boolean {
    return placement.every(({ brokerName }) => {
      const record = this.topic(brokerName, name)?.applied.record;
      return record !== undefined && (record.deleted || record.incarnation !== incarnation);
    });
  }
}

/** Orders by (term, configVersion, logIndex). */
export function compareGroups(x: GroupRecord, y: GroupRecord): number {
  return x.term - y.term || x.configVersion - y.configVersion || x.logIndex - y.logIndex;
}
