import { equalBytes } from '../base/bytes.ts';
import { encodeTopic } from './record-codec.ts';
import type { AppliedTopic, TopicRecord } from './records.ts';
import { type ResolvedTopic, resolveTopic } from './topic-routes.ts';

/** The record that the own group should store under a topic's name; null: none. */
export type MemoryChange = readonly [name: string, record: TopicRecord | null];

export interface TopicMemoryPorts {
  /**
   * Whether gossip will bring no further topics of this broker group: it has had time for them, or the group was
   * removed.
   */
  isAccountedFor(brokerName: string): boolean;
  /** The topic must be resolved again. */
  changed(name: string): void;
}

const bytesOf = (record: TopicRecord): Uint8Array => encodeTopic({ brokerName: '', logIndex: 0, record });
const isSame = (x: TopicRecord | null, y: TopicRecord | null): boolean =>
  x === null || y === null ? x === y : equalBytes(bytesOf(x), bytesOf(y));

/**
 * Gossip lives in memory, so a restarted cluster would take the topics of a late broker group for missing. Each group
 * therefore stores the records of the topics that have no queues in it (`broker/admin/topics/state/foreign-topics.ts`). This
 * class routes by them while gossip has no route, and finds where they differ from gossip. They are never gossiped, so
 * an outdated one cannot change a topic.
 */
export class TopicMemory {
  readonly #ownName: string;
  readonly #ports: TopicMemoryPorts;
  readonly #stored = new Map<string, TopicRecord>();
  /** The topics in which gossip differs from the stored records, each with the record to store; null: none. */
  readonly #outdated = new Map<string, TopicRecord | null>();
  /** The topics that have a route only because they are stored. */
  readonly #unconfirmed = new Map<string, TopicRecord>();

  constructor(ownName: string, ports: TopicMemoryPorts) {
    this.#ownName = ownName;
    this.#ports = ports;
  }

  /** Follows the replicated table. */
  set(name: string, record: TopicRecord | null): void {
    if (record === null) this.#stored.delete(name);
    else this.#stored.set(name, record);
    this.#ports.changed(name);
  }

  /** Call it whenever the topic's records have changed. @param applied the topic's records in gossip */
  resolve(name: string, applied: readonly AppliedTopic[]): ResolvedTopic {
    const stored = this.#stored.get(name) ?? null;
    const heard = resolveTopic(applied);

    const isRecalled =
      heard.record === null && stored !== null && !applied.some(({ record }) => deletes(record, stored));
    const resolved = isRecalled ? resolveTopic([...applied, ...asApplied(stored)]) : heard;
    if (isRecalled && resolved.record !== null) this.#unconfirmed.set(name, resolved.record);
    else this.#unconfirmed.delete(name);

    const hasOwnQueues = resolved.record?.placement.some(({ brokerName }) => brokerName === this.#ownName);
    const wanted = hasOwnQueues ? null : resolved.record;
    if (isSame(wanted, stored)) this.#outdated.delete(name);
    else this.#outdated.set(name, wanted);

    return resolved;
  }

  get isOutdated(): boolean {
    return this.#outdated.size > 0;
  }

  unconfirmed(): Iterable<TopicRecord> {
    return this.#unconfirmed.values();
  }

  *changes(): Iterable<MemoryChange> {
    yield* this.#outdated;
    // A topic that was deleted while this group was down may have left no record at all.
    for (const [name, { placement }] of this.#unconfirmed) {
      if (placement.every(({ brokerName }) => this.#ports.isAccountedFor(brokerName))) yield [name, null];
    }
  }
}

const deletes = (record: TopicRecord, { incarnation }: TopicRecord): boolean =>
  record.deleted && record.incarnation === incarnation;

const asApplied = (record: TopicRecord): AppliedTopic[] =>
  record.placement.map(({ brokerName }) => ({ brokerName, logIndex: 0, record }));
