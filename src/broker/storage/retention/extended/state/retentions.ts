import type { ErrorCode } from '../../../../../protocol/errors.ts';
import {
  DLQ_TOPIC_PREFIX,
  isDlqTopic,
  isResultsTopic,
  MAX_INTERNAL_TOPIC_CHARACTERS,
  RESULTS_TOPIC,
  RESULTS_TOPICS,
} from '../../../../../protocol/names.ts';
import { UNREAD } from '../../../../../protocol/operations/backlogs.ts';
import type { LongerRetention } from '../../../../../protocol/operations/retentions.ts';
import { LevelOf } from '../../../../admin/settings/state/feature-level.ts';
import type { TopicState } from '../../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../../limits.ts';
import type { CommandsIn } from '../../../../state/command.ts';
import { type CommandHandler, type CommandResult, resultOf, type StateTable } from '../../../../state/state-table.ts';
import type { RETENTION_COMMANDS } from '../../state/commands.ts';

/** Name of the extended retention of all dead letters that have none of their own. */
export const ALL_DEAD_LETTERS = `${DLQ_TOPIC_PREFIX}*`;
/**
 * The retention of job results unless an operator sets one. A job that waits for the results of others can be delayed
 * for 40 days, and then be a dead letter for 30. Small disks get a lower quota.
 */
export const DEFAULT_RESULTS: LongerRetention = {
  name: RESULTS_TOPIC,
  retentionMs: 75 * 24 * 3_600_000,
  maxBytes: 2 * 1024 ** 3,
};
/** For the topics that await their first reader (`../../unread/state.ts`). The leader's plan enforces their quota. */
export const UNREAD_TOPICS: LongerRetention = {
  name: UNREAD,
  retentionMs: Number.POSITIVE_INFINITY,
  maxBytes: Number.POSITIVE_INFINITY,
};
const CHARACTERS = /^[%|a-zA-Z0-9_-]+$/;

/**
 * Says why an extended retention is invalid; null if it is valid. Called before the proposal and at apply, which must
 * agree.
 */
export function retentionFault({ name, retentionMs, maxBytes }: LongerRetention): string | null {
  const isName = name === ALL_DEAD_LETTERS || (CHARACTERS.test(name) && name.length <= MAX_INTERNAL_TOPIC_CHARACTERS);
  if (!isName)
    return `a longer retention needs the name of a topic, %DLQ%GROUP for the dead letters of a group, or ${ALL_DEAD_LETTERS}`;
  if (!Number.isSafeInteger(retentionMs) || retentionMs < 1 || retentionMs > StateLimits.maxExtendedRetentionMs)
    return `a longer retention must be 1…${StateLimits.maxExtendedRetentionMs} ms`;
  if (!Number.isSafeInteger(maxBytes) || maxBytes < 1)
    return 'the maximum size must be a whole number of bytes above 0';
  return null;
}

/** The parts of the broker state that the table uses. */
interface Tables {
  readonly readers: { isUnread(topic: TopicState): boolean };
}

/**
 * Topics whose messages are retained for longer than the log, each with a quota of bytes. Operators set them, and they
 * are replicated, so that all replicas drop the same messages.
 *
 * The results of jobs have a retention even if none is set. That default is in no list, so definitions neither export
 * nor remove it.
 */
export class ExtendedRetentions implements StateTable, CommandHandler<typeof RETENTION_COMMANDS> {
  readonly name = 'retentions';
  readonly level = LevelOf.extendedRetention;
  readonly #byName = new Map<string, LongerRetention>();
  #defaultOfResults = DEFAULT_RESULTS;
  /** The parts of `whole` for the topics of results. Callers group by a retention, so it must stay the same object. */
  #shares: { readonly whole: LongerRetention; readonly parts: readonly LongerRetention[] } | null = null;
  /** Counts commands applied since this process started: it tells the leader whether its plan is still valid. */
  changes = 0;
  readonly #tables: Tables;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  get size(): number {
    return this.#byName.size;
  }

  /**
   * The quota of results unless an operator sets one. Snapshots have it in the table of kept results, not in this one.
   */
  get defaultResultBytes(): number {
    return this.#defaultOfResults.maxBytes;
  }

  set defaultResultBytes(maxBytes: number) {
    this.#defaultOfResults = { ...DEFAULT_RESULTS, maxBytes };
    this.changes++;
  }

  /** The retention of all results together. Each of their topics has an equal part of the quota. */
  get ofResults(): LongerRetention {
    return this.#byName.get(RESULTS_TOPIC) ?? this.#defaultOfResults;
  }

  get #resultShares(): readonly LongerRetention[] {
    const whole = this.ofResults;
    if (this.#shares?.whole !== whole) {
      const maxBytes = Math.ceil(whole.maxBytes / RESULTS_TOPICS.length);
      this.#shares = { whole, parts: RESULTS_TOPICS.map((name) => ({ ...whole, name, maxBytes })) };
    }
    return this.#shares.parts;
  }

  /** Whether an operator has set a retention with this name. */
  has(name: string): boolean {
    return this.#byName.has(name);
  }

  /** All that of() can return, in the order in which they get retained units. */
  inForce(): LongerRetention[] {
    return [...this.all().filter(({ name }) => !isResultsTopic(name)), ...this.#resultShares];
  }

  /** Those that operators have set, sorted by name. */
  all(): LongerRetention[] {
    return [...this.#byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** The topic's own retention; for dead letters without one, that of all dead letters. */
  of({ name }: Pick<TopicState, 'name'>): LongerRetention | undefined {
    if (isResultsTopic(name)) return this.#resultShares.find((share) => share.name === name);
    return this.#byName.get(name) ?? (isDlqTopic(name) ? this.#byName.get(ALL_DEAD_LETTERS) : undefined);
  }

  /** The retention that keeps a topic's messages: of(), or else UNREAD_TOPICS if the topic awaits its first reader. */
  keeping(topic: TopicState): LongerRetention | undefined {
    return this.of(topic) ?? (this.#tables.readers.isUnread(topic) ? UNREAD_TOPICS : undefined);
  }

  handle(command: CommandsIn<typeof RETENTION_COMMANDS>): CommandResult {
    let error: ErrorCode | null = null;
    this.changes++;
    if (command.type === 'retentionSet') {
      const { type: _, ...retention } = command;
      if (retentionFault(retention) !== null) error = 'BAD_REQUEST';
      else if (!this.#byName.has(retention.name) && this.size >= StateLimits.maxExtendedRetentions) error = 'TOO_MANY';
      else this.#byName.set(retention.name, retention);
    } else if (command.type === 'retentionRemove') this.#byName.delete(command.name);
    else error = 'UNKNOWN_OPERATION';
    return resultOf(error);
  }

  topicDropped({ name }: TopicState): void {
    this.#byName.delete(name);
  }

  clear(): void {
    this.#byName.clear();
    this.#defaultOfResults = DEFAULT_RESULTS;
  }

  pack(): unknown {
    return this.all().map(({ name, retentionMs, maxBytes }) => [name, retentionMs, maxBytes]);
  }

  unpack(packed: unknown): void {
    for (const [name, retentionMs, maxBytes] of packed as [string, number, number][])
      this.#byName.set(name, { name, retentionMs, maxBytes });
  }
}
