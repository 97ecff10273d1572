import type { ErrorCode } from '../../../../../protocol/errors.ts';
import { ALL_TOPICS, type BacklogPolicy } from '../../../../../protocol/operations/backlogs.ts';
import { LevelOf } from '../../../../admin/settings/state/feature-level.ts';
import type { TopicState } from '../../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../../limits.ts';
import type { CommandsIn } from '../../../../state/command.ts';
import type { StateContext } from '../../../../state/state-context.ts';
import { type CommandHandler, type CommandResult, resultOf, type StateTable } from '../../../../state/state-table.ts';
import type { POLICY_COMMANDS } from '../../state/commands.ts';

/**
 * Values of the setting `backlogPolicy`. null: the broker group was formed below feature level 9, and no leader has
 * written its configured policy to the log yet.
 */
export const POLICY_SETTINGS = [null, 'keep', 'drop'] as const;

/**
 * Says whether retention may delete the backlog of a topic. Operators set the policies with
 * `ledgermq retention backlog`. The topic's own policy counts first, then that of ALL_TOPICS, then the setting.
 */
export class BacklogPolicies implements StateTable, CommandHandler<typeof POLICY_COMMANDS> {
  readonly name = 'backlogPolicies';
  readonly level = LevelOf.keptBacklogs;
  readonly #tables: StateContext;
  readonly #byTopic = new Map<string, BacklogPolicy>();

  constructor(tables: StateContext) {
    this.#tables = tables;
  }

  /**
   * Policy of topics without their own. null: none is known yet (POLICY_SETTINGS). Trims that are in the log already
   * then drop backlogs, and a leader proposes no further trim.
   */
  get general(): BacklogPolicy | null {
    return this.#byTopic.get(ALL_TOPICS) ?? POLICY_SETTINGS[this.#tables.setting('backlogPolicy')] ?? null;
  }

  get keepsAny(): boolean {
    return this.general === 'keep' || [...this.#byTopic.values()].includes('keep');
  }

  keeps({ name }: Pick<TopicState, 'name'>): boolean {
    return (this.#byTopic.get(name) ?? this.general) === 'keep';
  }

  /** The policies that commands have set, sorted by topic. */
  all(): { readonly topic: string; readonly policy: BacklogPolicy }[] {
    return [...this.#byTopic].sort(([a], [b]) => (a < b ? -1 : 1)).map(([topic, policy]) => ({ topic, policy }));
  }

  handle({ topic, policy }: CommandsIn<typeof POLICY_COMMANDS>): CommandResult {
    const hasRoom =
      topic === ALL_TOPICS || this.#byTopic.has(topic) || this.#byTopic.size < StateLimits.maxBacklogPolicies;
    let error: ErrorCode | null = null;
    if (policy === 'default') this.#byTopic.delete(topic);
    else if (hasRoom) this.#byTopic.set(topic, policy);
    else error = 'TOO_MANY';
    return resultOf(error);
  }

  topicDropped({ name }: TopicState): void {
    this.#byTopic.delete(name);
  }

  clear(): void {
    this.#byTopic.clear();
  }

  pack(): unknown {
    return this.all().map(({ topic, policy }) => [topic, policy]);
  }

  unpack(packed: unknown): void {
    for (const [topic, policy] of packed as [string, BacklogPolicy][]) this.#byTopic.set(topic, policy);
  }
}
