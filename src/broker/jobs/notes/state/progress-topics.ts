import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { TopicState, Topics } from '../../../admin/topics/state/topics.ts';
import type { StateTable } from '../../../state/state-table.ts';

/** The parts of the broker state that the table uses. */
interface Tables {
  readonly topics: Topics;
  readonly featureLevel: number;
  startPosition(): number;
}

/**
 * The topics whose jobs have reported progress. In all other topics, a worker need not ask for the progress of an
 * earlier attempt, which would cost it a round of consensus. And without any such topic, a trim need not copy progress.
 */
export class ProgressTopics implements StateTable {
  readonly name = 'progressTopics';
  readonly level = LevelOf.progressTopics;
  readonly #tables: Tables;
  /** By topic id: the position behind which the log has no progress of that topic. A row goes with its topic. */
  readonly #newest = new Map<number, number>();

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  mayHave(topicId: number): boolean {
    const position = this.#newest.get(topicId) ?? -1;
    return position >= this.#tables.startPosition() || this.#tables.featureLevel < this.level;
  }

  /** Whether the log may have progress of any topic. */
  get mayHaveAny(): boolean {
    return this.#newest.keys().some((topicId) => this.mayHave(topicId));
  }

  add(topicId: number, position: number): void {
    if (this.#tables.featureLevel >= this.level) this.#newest.set(topicId, position);
  }

  /** Called when the feature level has reached that of this table. Any earlier entry may have progress. */
  markExisting(position: number): void {
    for (const { id } of this.#tables.topics.all()) this.add(id, position);
  }

  topicDropped({ id }: TopicState): void {
    this.#newest.delete(id);
  }

  clear(): void {
    this.#newest.clear();
  }

  pack(): unknown {
    return [...this.#newest].sort(([a], [b]) => a - b);
  }

  unpack(packed: unknown): void {
    for (const [topicId, position] of packed as [number, number][]) this.#newest.set(topicId, position);
  }
}
