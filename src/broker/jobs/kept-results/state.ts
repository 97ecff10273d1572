import { LARGE_RESULTS_TOPIC, RESULTS_TOPIC, RESULTS_TOPICS, type ResultsTopic } from '../../../protocol/names.ts';
import type { LostResults } from '../../../protocol/operations/retentions.ts';
import { keyHash } from '../../../protocol/record-batch-encoder.ts';
import type { AppliedEntry } from '../../../replica/types.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import type { TopicState, Topics } from '../../admin/topics/state/topics.ts';
import { StateLimits } from '../../limits.ts';
import type { CommandsIn } from '../../state/command.ts';
import type { StateContext } from '../../state/state-context.ts';
import {
  type CommandHandler,
  type CommandResult,
  refused,
  resultOf,
  type StateTable,
} from '../../state/state-table.ts';
import type { ExtendedRetentions } from '../../storage/retention/extended/state/retentions.ts';
import type { Segments } from '../../storage/retention/state/segments.ts';
import type { KEPT_RESULT_COMMANDS } from './commands.ts';

/** A larger result goes to the hidden topic for large results, so that it cannot displace many small ones. */
export const MAX_SMALL_BYTES = 1024;
export const topicFor = (json: string): ResultsTopic =>
  Buffer.byteLength(json) > MAX_SMALL_BYTES ? LARGE_RESULTS_TOPIC : RESULTS_TOPIC;

/**
 * Preservation must find the entries with results without reading the whole log. So the log is divided into *stretches*
 * of this size, and apply puts each such entry into the index of message keys, under a made-up key for its stretch
 * (listHash()). A search for that key gives the *list* of these entries (`entry-lists.ts`).
 */
export const STRETCH_BYTES: number = 1024 * 1024;
/** These lists are indexed under an id that no topic has. */
export const LISTS_TOPIC_ID = 0;
/**
 * The lists of a stretch. Each hidden topic has one, of the entries with results for it. `refused` has those of these
 * entries in which apply has refused some results, and `progress` has the entries with progress.
 */
export type EntryList = ResultsTopic | 'refused' | 'progress';
export const listHash = (list: EntryList, position: number): number =>
  keyHash(`${list} ${Math.floor(position / STRETCH_BYTES)}`);

/** The results of one segment that their topic does not have yet. Their entries begin within [from, to). */
export interface Unpreserved {
  readonly topic: ResultsTopic;
  /** Log time of the segment's first such result. */
  readonly sinceMs: number;
  from: number;
  to: number;
  count: number;
}

/** The parts of the broker state that the table uses. */
interface Tables extends StateContext {
  readonly topics: Topics;
  readonly retentions: ExtendedRetentions;
  readonly segments: Pick<Segments, 'baseOf' | 'startPosition'>;
}

type Packed = readonly [
  defaultBytes: number,
  skippedTo: number,
  unpreserved: readonly (readonly [topic: ResultsTopic, sinceMs: number, from: number, to: number, count: number])[],
  lost:
    | readonly [total: number, logTimeMs: number, cause: LostResults['cause'], retentionMs: number, maxBytes: number]
    | null,
  /** Missing if it is empty, as it is below feature level 15. */
  erased?: readonly (readonly [topicId: number, positions: readonly (readonly [group: string, position: number])[]])[],
];

/**
 * The replicated state of preservation (`service.ts`): which results still have to be preserved, how many were deleted
 * before their time, and which job queues have had all their results erased. The preserved results are messages, which
 * retention accounts for, so they need no rows here.
 */
export class KeptResultTable implements StateTable, CommandHandler<typeof KEPT_RESULT_COMMANDS> {
  readonly name = 'keptResults';
  readonly level = LevelOf.keptResults;
  /** Called during apply. Not part of the state. */
  onLost: ((count: number, lost: LostResults) => void) | null = null;
  readonly #tables: Tables;
  /** One row for each segment and hidden topic. It goes when its results are preserved, or the segment is trimmed. */
  #unpreserved: Unpreserved[] = [];
  /** One past the position of the last result that was written while preservation was off. */
  #skippedTo = 0;
  /** The number of all results that were deleted early, and the circumstances of the last such loss. */
  #lost: LostResults | null = null;
  /**
   * By topic id and group: the results before this position are erased. A row goes with its topic. It outlasts its
   * group, as the results do.
   */
  readonly #erased = new Map<number, Map<string, number>>();

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  /** In the order of their segments. */
  get unpreserved(): readonly Readonly<Unpreserved>[] {
    return this.#unpreserved;
  }

  get lost(): LostResults | null {
    return this.#lost;
  }

  erasedBefore(group: string, topicId: number): number {
    return this.#erased.get(topicId)?.get(group) ?? 0;
  }

  /**
   * The log time from which a reader of a result must search the notes in the log, before it tries the preserved
   * results. The notes before this time can wait until both have found nothing: if the job has a preserved result, none
   * of those notes is newer than that result.
   */
  get unpreservedSinceMs(): number {
    const { segments, topics } = this.#tables;
    if (topics.hidden().length === 0 || this.#skippedTo > segments.startPosition) return 0;
    return this.#unpreserved[0]?.sinceMs ?? Number.MAX_SAFE_INTEGER;
  }

  /**
   * An operator turns preservation off with a quota of one byte. A short retention time for results cannot mean that,
   * because the log may be trimmed long before its own retention time is over.
   */
  get #isOn(): boolean {
    const { retentions } = this.#tables;
    return !retentions.has(RESULTS_TOPIC) || retentions.ofResults.maxBytes > 1;
  }

  /**
   * Called when an entry with results is applied.
   * @param accepted the JSON of each result whose receipt was valid
   * @param hasRefused the entry has further results, which must never be preserved
   */
  add(accepted: readonly string[], hasRefused: boolean, entry: AppliedEntry): void {
    if (this.#tables.featureLevel < LevelOf.keptResults || accepted.length === 0) return;
    if (this.#isOn) this.#listForPreserving(accepted, hasRefused, entry);
    else this.#skippedTo = entry.position + 1;
  }

  /**
   * Like add(), but while older results are preserved or wait for that, tombstones are listed even if preservation is
   * off. If preservation were switched on again before the next trim, those results would stay and reappear.
   */
  addTombstones(tombstones: readonly string[], entry: AppliedEntry): void {
    const hasPreserved = this.#tables.topics.hidden().some(({ queues }) => (queues[0]?.messageCount ?? 0) > 0);
    if (hasPreserved || this.#unpreserved.length > 0) this.#listForPreserving(tombstones, false, entry);
    else this.add(tombstones, false, entry);
  }

  #listForPreserving(accepted: readonly string[], hasRefused: boolean, { position, logTimeMs }: AppliedEntry): void {
    const base = this.#tables.segments.baseOf(position);
    const hashes = hasRefused ? [listHash('refused', position)] : [];
    const topics = accepted.map(topicFor);

    for (const topic of RESULTS_TOPICS) {
      const count = topics.filter((each) => each === topic).length;
      if (count === 0) continue;
      hashes.push(listHash(topic, position));
      const last = this.#unpreserved.findLast((each) => each.topic === topic);
      if (last === undefined || last.from < base)
        this.#unpreserved.push({ topic, sinceMs: logTimeMs, from: position, to: position + 1, count });
      else {
        last.to = position + 1;
        last.count += count;
      }
    }
    this.#tables.ids.putKeys(LISTS_TOPIC_ID, hashes, position, logTimeMs);
  }

  handle(command: CommandsIn<typeof KEPT_RESULT_COMMANDS>, { position, logTimeMs }: AppliedEntry): CommandResult {
    if (command.type === 'resultsEraseAll') return this.#eraseAll(command.group, command.topicId, position);
    if (command.type === 'resultsOpen') {
      this.#tables.topics.internal(command.topic, 1);
      this.#tables.retentions.defaultResultBytes = command.defaultBytes;
      return resultOf(null);
    }

    const oldest = this.#unpreserved.find(({ topic }) => topic === command.topic);
    if (oldest?.from !== command.from) return refused('FENCED');
    oldest.from = command.to;
    oldest.count -= command.count;
    if (oldest.from >= oldest.to) {
      this.#unpreserved = this.#unpreserved.filter((each) => each !== oldest);
      // Some results were not found, because the leader has lost the start of its log.
      if (oldest.count > 0) this.recordLoss(oldest.count, 'unpacked', logTimeMs);
    }
    return resultOf(null, [oldest.count]);
  }

  #eraseAll(group: string, topicId: number, position: number): CommandResult {
    if (this.#tables.topics.withId(topicId) === undefined) return refused('TOPIC_NOT_FOUND');
    const groups = this.#erased.get(topicId) ?? new Map<string, number>();
    if (!groups.has(group) && groups.size >= StateLimits.maxMarkedGroups) return refused('TOO_MANY');
    this.#erased.set(topicId, groups.set(group, position));
    return resultOf(null);
  }

  topicDropped({ id }: TopicState): void {
    this.#erased.delete(id);
  }

  /** The log now begins at `position`. The results before it that were not preserved are lost. */
  trimmed(position: number, logTimeMs: number): void {
    const count = this.#unpreserved.reduce((sum, each) => sum + (each.from < position ? each.count : 0), 0);
    this.#unpreserved = this.#unpreserved.filter(({ from }) => from >= position);
    this.recordLoss(count, 'unpacked', logTimeMs);
  }

  recordLoss(count: number, cause: LostResults['cause'], logTimeMs: number): void {
    if (count === 0) return;
    const { retentionMs, maxBytes } = this.#tables.retentions.ofResults;
    this.#lost = { total: (this.#lost?.total ?? 0) + count, logTimeMs, cause, retentionMs, maxBytes };
    this.onLost?.(count, this.#lost);
  }

  clear(): void {
    this.#unpreserved = [];
    this.#skippedTo = 0;
    this.#lost = null;
    this.#erased.clear();
  }

  pack(): Packed {
    const lost = this.#lost;
    const packed = [
      this.#tables.retentions.defaultResultBytes,
      this.#skippedTo,
      this.#unpreserved.map(({ topic, sinceMs, from, to, count }) => [topic, sinceMs, from, to, count]),
      lost && [lost.total, lost.logTimeMs, lost.cause, lost.retentionMs, lost.maxBytes],
    ] satisfies Packed;
    const erased = Array.from(this.#erased, ([topicId, groups]) => [topicId, [...groups]] as const);
    return erased.length === 0 ? packed : [...packed, erased];
  }

  unpack(packed: unknown): void {
    const [defaultBytes, skippedTo, unpreserved, lost, erased = []] = packed as Packed;
    for (const [topicId, groups] of erased) this.#erased.set(topicId, new Map(groups));
    this.#tables.retentions.defaultResultBytes = defaultBytes;
    this.#skippedTo = skippedTo;
    this.#unpreserved = unpreserved.map(([topic, sinceMs, from, to, count]) => ({ topic, sinceMs, from, to, count }));
    if (lost === null) return;
    const [total, logTimeMs, cause, retentionMs, maxBytes] = lost;
    this.#lost = { total, logTimeMs, cause, retentionMs, maxBytes };
  }
}
