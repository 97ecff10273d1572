import { type Budget, mapInSteps, type Task } from '../../../../base/task.ts';
import { dlqTopicOf } from '../../../../protocol/names.ts';
import { MAX_LIST } from '../../../../protocol/schema.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { Topics } from '../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../limits.ts';
import { CapturedTable } from '../../../state/packed-writer.ts';
import type { LargeStateTable } from '../../../state/state-table.ts';

type PackedReason = readonly [group: string, offset: number, member: string, reason: string];

/**
 * The reasons of dead letters that were made below feature level 11, by the letter's offset in `%DLQ%group`, oldest
 * first. At the maximum, the oldest reason is dropped, but its letter stays. From that level on, the table only
 * shrinks: see `../letter-reasons.ts`.
 */
export class DeadLetterReasons implements LargeStateTable {
  readonly name = 'deadLetterReasons';
  readonly level = LevelOf.deadLetterReasons;
  readonly #reasons = new Map<string, PackedReason>();

  note(group: string, offset: number, member: string, reason: string): void {
    this.#reasons.set(keyOf(group, offset), [group, offset, member, reason]);
    if (this.#reasons.size <= StateLimits.maxDeadLetterReasons) return;
    const [oldest] = this.#reasons.keys();
    this.#reasons.delete(oldest as string);
  }

  /**
   * Reasons of the letters at offsets from `from` to before `to`, for at most MAX_LIST offsets: one answer has room for
   * them.
   */
  of(
    group: string,
    from: number,
    to: number,
  ): { readonly offset: number; readonly member: string; readonly reason: string }[] {
    const found: { offset: number; member: string; reason: string }[] = [];
    for (let offset = from; this.#reasons.size > 0 && offset < Math.min(to, from + MAX_LIST); offset++) {
      const known = this.#reasons.get(keyOf(group, offset));
      if (known !== undefined) found.push({ offset, member: known[2], reason: known[3] });
    }
    return found;
  }

  /** Drops the reasons of the letters that a trim has deleted. */
  trimmed(topics: Pick<Topics, 'named'>): void {
    for (const [key, [group, offset]] of this.#reasons)
      if (offset < (topics.named(dlqTopicOf(group))?.queues[0]?.minOffset ?? 0)) this.#reasons.delete(key);
  }

  /**
   * Drops the topic's reasons. If it is created again, its offsets begin at 0, and old reasons would match new letters.
   */
  topicDropped({ name }: { readonly name: string }): void {
    for (const [key, [group]] of this.#reasons) if (dlqTopicOf(group) === name) this.#reasons.delete(key);
  }

  clear(): void {
    this.#reasons.clear();
  }

  *capture(budget: Budget): Task<CapturedTable> {
    const rows = yield* mapInSteps(budget, this.#reasons.values(), (row) => row);
    return CapturedTable.ofRows(rows, ([, , , reason]) => 16 + reason.length / 32);
  }

  unpack(packed: unknown): void {
    for (const reason of packed as PackedReason[]) this.#reasons.set(keyOf(reason[0], reason[1]), reason);
  }
}

function keyOf(group: string, offset: number): string {
  return `${offset} ${group}`;
}
