import { LOWEST_SERVED_LEVEL } from '../../broker/admin/settings/state/feature-level.ts';
import type { GroupRecord } from '../../routing/records.ts';

/**
 * Finds the feature level at which a new broker group joins its cluster: the lowest one of the older groups. So the new
 * group can go back to every release to which all of them can.
 */
export class StartingLevel {
  /**
   * Groups that were seen at the level at which all begin. They may be as new as this one, and an operator who raises
   * one of them has not decided for this group.
   */
  readonly #unraised = new Set<string>();
  #level: number = LOWEST_SERVED_LEVEL;

  get level(): number {
    return this.#level;
  }

  observe(others: readonly Pick<GroupRecord, 'brokerName' | 'featureLevel'>[]): void {
    for (const { brokerName, featureLevel } of others)
      if (featureLevel !== undefined && featureLevel <= LOWEST_SERVED_LEVEL) this.#unraised.add(brokerName);

    const older = others.filter(({ brokerName }) => !this.#unraised.has(brokerName));
    // A group that does not name its level may have any.
    const levels = older.map(({ featureLevel }) => featureLevel ?? LOWEST_SERVED_LEVEL);
    this.#level = levels.length === 0 ? LOWEST_SERVED_LEVEL : Math.min(...levels);
  }
}
