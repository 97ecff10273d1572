import type { ErrorCode } from '../../../../protocol/errors.ts';
import {
  type ControlsNotice,
  type GroupOrder,
  type GroupSettings,
  type KeyLimit,
  MAX_OWN_LIMITS,
  type TopicLimit,
} from '../../../../protocol/operations/group-controls.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import type { AtFeatureLevel } from '../../../admin/settings/state/feature-level.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { TopicState, Topics } from '../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../limits.ts';
import type { CommandIn, CommandsIn } from '../../../state/command.ts';
import { type CommandHandler, type CommandResult, resultOf, type StateTable } from '../../../state/state-table.ts';
import type { Groups } from '../../../streams/groups/state/groups.ts';
import { type CONTROL_COMMANDS, UNCHANGED } from './commands.ts';
import { type GroupLimit, LimitShare } from './limit-share.ts';
import { hasKeyAmounts, type PackedOwnLimit, packOwnLimit, unpackOwnLimit, withOwnLimit } from './own-limits.ts';

/** The end of a pause that has no time. */
export const UNTIL_RESUMED = Number.MAX_SAFE_INTEGER;

/**
 * A pause ends by an entry, never by a clock, so all replicas agree on it. The leader proposes that entry at `untilMs`
 * of log time.
 */
export interface Pause {
  readonly untilMs: number;
  /** A consumer asked for it, not an operator. */
  readonly isBackOff: boolean;
}

/** The controls of one consumer group. */
export interface Controls {
  readonly settings: GroupSettings;
  readonly pause: Pause | null;
  /** By topic. */
  readonly limits: ReadonlyMap<string, LimitShare>;
}

export type LimitCommand = CommandIn<
  typeof CONTROL_COMMANDS,
  'groupLimit' | 'groupFairLimit' | 'groupFair' | 'groupKeyLimit'
>;

const NONE: Controls = { settings: {}, pause: null, limits: new Map() };
const UNLIMITED: KeyLimit = { concurrency: 0, messages: 0, perMs: 1_000 };

/** The parts of the broker state that the table uses. */
interface Tables extends AtFeatureLevel {
  readonly topics: Topics;
  readonly groups: Groups;
}

type PackedSettings = readonly [maxAttempts: number, retryDelaysMs: readonly number[], order: GroupOrder | ''];
/**
 * A LimitShare in a snapshot. `limit-share.ts` explains the shares (`part` of `parts`), the rate's leaky bucket
 * (`debt`, `chargedMs`) and `keepsFairness`. `ofKeys` has the ordering keys with a limit or pause of their own.
 */
type PackedLimit = readonly [
  topic: string,
  messages: number,
  perMs: number,
  concurrency: number,
  part: number,
  parts: number,
  debt: number,
  chargedMs: number,
  // From feature level 10 on, if the group is fair. It can have `ofKeys` from level 15 on.
  perKey?: readonly [concurrency: number, messages: number, perMs: number, ...ofKeys: PackedOwnLimit[]],
  // From feature level 11 on.
  keepsFairness?: true,
];
type PackedControls = readonly [
  group: string,
  settings: PackedSettings,
  pause: readonly [untilMs: number, isBackOff: boolean] | null,
  limits: readonly PackedLimit[],
];

/**
 * Settings, pauses and limits of consumer groups. Only groups that have any are in the table. They need not exist:
 * controls can be set before the first consumer starts, and stay when an idle group expires.
 */
export class GroupControls implements StateTable, CommandHandler<typeof CONTROL_COMMANDS> {
  readonly name = 'groupControls';
  readonly level = LevelOf.groupControls;
  /** Called during apply for each change, except when a delivery is counted against a rate (`groupRateCharge`). */
  onChange: ((group: string) => void) | null = null;
  readonly #tables: Tables;
  readonly #byGroup = new Map<string, Controls>();
  /** The limits of all groups, for maxGroupLimits. The own limit or pause of a key counts as one, too. */
  #limitCount = 0;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  /** Pulls and pops ask this, so it makes no look-up while the table is empty. */
  of(group: string): Controls | undefined {
    return this.#byGroup.size === 0 ? undefined : this.#byGroup.get(group);
  }

  isPaused(group: string): boolean {
    return (this.of(group)?.pause ?? null) !== null;
  }

  isLimited(group: string): boolean {
    return (this.of(group)?.limits.size ?? 0) > 0;
  }

  /** undefined: the group is not fair on the topic. A topic with priorities has no keys. */
  keyLimit(group: string, { name, priorities }: TopicState): KeyLimit | undefined {
    return priorities === 0 ? this.of(group)?.limits.get(name)?.limit.perKey : undefined;
  }

  /** Whether the group has the rates, concurrencies and fairness that it would have after the command. */
  isInEffect(command: LimitCommand): boolean {
    const before = this.of(command.group)?.limits.get(command.topic)?.limit;
    const after = limitAfter(command, before);
    if (after === null || JSON.stringify(before?.perKey?.ofKeys) !== JSON.stringify(after.perKey?.ofKeys)) return false;
    return haveSameAmounts(before ?? UNLIMITED, after) && haveSameAmounts(before?.perKey, after.perKey);
  }

  /** The field for answers to consumers; undefined if the group has no controls. */
  noticeOf(group: string): { readonly controls: ControlsNotice } | undefined {
    const found = this.of(group);
    if (found === undefined) return undefined;
    const isLimited = found.limits.size > 0;
    const isOnlyFair =
      isLimited && [...found.limits.values()].every(({ limit }) => isUnbounded(limit) && !hasKeyAmounts(limit.perKey));
    return {
      controls: { ...found.settings, isPaused: found.pause !== null, isLimited, ...(isOnlyFair && { isOnlyFair }) },
    };
  }

  /** Sorted. */
  groups(): string[] {
    return [...this.#byGroup.keys()].sort();
  }

  handle(command: CommandsIn<typeof CONTROL_COMMANDS>, { logTimeMs }: AppliedEntry): CommandResult {
    const error = this.#apply(command, this.of(command.group) ?? NONE, logTimeMs);
    return resultOf(error);
  }

  #apply(command: CommandsIn<typeof CONTROL_COMMANDS>, old: Controls, logTimeMs: number): ErrorCode | null {
    const { group } = command;
    switch (command.type) {
      case 'groupSettingsSet':
        return this.#put(group, {
          ...old,
          settings: settingsOf([command.maxAttempts, command.retryDelaysMs, command.order]),
        });
      case 'groupPause': {
        const pause = {
          untilMs: command.forMs === 0 ? UNTIL_RESUMED : logTimeMs + command.forMs,
          isBackOff: command.isBackOff,
        };
        return pause.isBackOff && pause.untilMs <= (old.pause?.untilMs ?? 0)
          ? null
          : this.#put(group, { ...old, pause });
      }
      case 'groupResume':
        return old.pause === null || (command.ifDue && old.pause.untilMs > logTimeMs)
          ? null
          : this.#put(group, { ...old, pause: null });
      case 'groupLimit':
      case 'groupFairLimit':
      case 'groupFair':
      case 'groupKeyLimit': {
        const limit = limitAfter(command, old.limits.get(command.topic)?.limit);
        return limit === null ? 'BAD_REQUEST' : this.#limit(group, limit, old, logTimeMs);
      }
      case 'groupRateCharge':
        old.limits.get(command.topic)?.charge(command.messages, logTimeMs);
        return null;
    }
  }

  #limit(group: string, limit: GroupLimit, old: Controls, logTimeMs: number): ErrorCode | null {
    const { topic } = limit;
    if (isUnbounded(limit) && limit.perKey === undefined) return this.#put(group, withoutLimit(old, topic));
    if (this.#tables.topics.named(topic) === undefined) return 'TOPIC_NOT_FOUND';
    // Members own the queues of their group, and limits apply only to pops.
    if ((this.#tables.groups.named(group)?.members.size ?? 0) > 0) return 'GROUP_MODE_CONFLICT';
    const before = old.limits.get(topic);
    const grows = before === undefined || ownCountOf(limit) > ownCountOf(before.limit);
    const isFull = this.#limitCount >= StateLimits.maxGroupLimits || ownCountOf(limit) > MAX_OWN_LIMITS;
    if (grows && isFull) return 'TOO_MANY';

    const share =
      before?.changedTo(limit, logTimeMs, this.#tables.featureLevel >= LevelOf.rateChangeWithoutBurst) ??
      new LimitShare(limit);
    return this.#put(group, { ...old, limits: new Map(old.limits).set(topic, share) });
  }

  #put(group: string, next: Controls): ErrorCode | null {
    const old = this.#byGroup.get(group);
    if (next.pause === null && next.limits.size === 0 && Object.keys(next.settings).length === 0)
      this.#byGroup.delete(group);
    else if (old === undefined && this.#byGroup.size >= StateLimits.maxControlledGroups) return 'TOO_MANY';
    else this.#byGroup.set(group, next);
    this.#limitCount += countOf(next.limits) - countOf((old ?? NONE).limits);
    this.onChange?.(group);
    return null;
  }

  /** An operator has deleted the group. */
  dropGroup(group: string): void {
    if (this.#byGroup.has(group)) this.#put(group, NONE);
  }

  topicDropped({ name }: TopicState): void {
    if (this.#limitCount === 0) return;
    for (const [group, controls] of this.#byGroup)
      if (controls.limits.has(name)) this.#put(group, withoutLimit(controls, name));
  }

  clear(): void {
    this.#byGroup.clear();
    this.#limitCount = 0;
  }

  pack(): unknown {
    return this.groups().map((group): PackedControls => {
      const { settings, pause, limits } = this.#byGroup.get(group) as Controls;
      const packedLimits = [...limits.keys()].sort().map((topic) => packLimit(limits.get(topic) as LimitShare));
      return [group, packSettings(settings), pause && [pause.untilMs, pause.isBackOff], packedLimits];
    });
  }

  unpack(packed: unknown): void {
    for (const [group, settings, pause, packedLimits] of packed as PackedControls[]) {
      const limits = new Map(packedLimits.map((limit) => [limit[0], unpackLimit(limit)]));
      this.#byGroup.set(group, {
        settings: settingsOf(settings),
        pause: pause && { untilMs: pause[0], isBackOff: pause[1] },
        limits,
      });
      this.#limitCount += countOf(limits);
    }
  }
}

export const ownCountOf = ({ perKey }: TopicLimit): number => perKey?.ofKeys?.length ?? 0;

const countOf = (limits: Controls['limits']): number =>
  limits.values().reduce((count, { limit }) => count + 1 + ownCountOf(limit), 0);

/**
 * The group's limit on a topic after a command.
 * @returns null if the command needs a fair group and this is none, or if it would end the pause of a key unasked
 */
function limitAfter(command: LimitCommand, before: GroupLimit | undefined): GroupLimit | null {
  if (command.type === 'groupKeyLimit') {
    if (before?.perKey === undefined) return null;
    const perKey = withOwnLimit(before.perKey, command.orderingKey, command.amounts, command.isPaused);
    return { ...before, perKey, keepsFairness: true };
  }
  if (command.type === 'groupFair') {
    const endsPause = !command.isFair && before?.perKey?.ofKeys?.some(({ isPaused }) => isPaused) === true;
    return endsPause ? null : withFairness(command, before);
  }
  if (command.type === 'groupLimit') return withKeptFairness(sharedLimitOf(command), before);
  const perKey = { concurrency: command.keyConcurrency, messages: command.keyMessages, perMs: command.keyPerMs };
  const ofKeys = before?.perKey?.ofKeys;
  if (ofKeys === undefined) return { ...sharedLimitOf(command), perKey };

  // A program that sets its limit at each start must not end the pause of a key.
  return { ...sharedLimitOf(command), perKey: { ...perKey, ofKeys }, keepsFairness: true };
}

export function haveSameAmounts(a: KeyLimit | undefined, b: KeyLimit | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  return a.concurrency === b.concurrency && a.messages === b.messages && (a.messages === 0 || a.perMs === b.perMs);
}

function sharedLimitOf({ topic, messages, perMs, concurrency, part, parts }: TopicLimit): TopicLimit {
  return { topic, messages, perMs, concurrency, part, parts };
}

/**
 * The limit after the command `groupLimit`. With `keepsFairness`, the fairness was set apart from the limit (by
 * `groupFair`, or by a limit or pause for one key), and so outlasts this command. A request that removes a limit does
 * not know into how many shares the limit was divided, so `parts` stays then.
 */
function withKeptFairness(limit: TopicLimit, before: GroupLimit | undefined): GroupLimit {
  if (before?.keepsFairness !== true) return limit;
  return { ...before, ...limit, parts: isUnbounded(limit) ? before.parts : limit.parts };
}

function withFairness(
  command: CommandIn<typeof CONTROL_COMMANDS, 'groupFair'>,
  before: GroupLimit | undefined,
): GroupLimit {
  const { topic, parts, isFair, keyConcurrency, keyMessages, keyPerMs } = command;
  const shared = sharedLimitOf(
    before === undefined || isUnbounded(before) ? { topic, ...UNLIMITED, part: 0, parts } : before,
  );
  if (!isFair) return shared;
  const perKey = {
    ...(before?.perKey ?? UNLIMITED),
    ...(keyConcurrency !== UNCHANGED && { concurrency: keyConcurrency }),
    ...(keyMessages !== UNCHANGED && { messages: keyMessages, perMs: keyPerMs }),
  };
  return { ...shared, perKey, keepsFairness: true };
}

function withoutLimit(controls: Controls, topic: string): Controls {
  const limits = new Map(controls.limits);
  limits.delete(topic);
  return { ...controls, limits };
}

export function packSettings({ maxAttempts = 0, retryDelaysMs = [], order }: GroupSettings): PackedSettings {
  return [maxAttempts, retryDelaysMs, order ?? ''];
}

function settingsOf([maxAttempts, retryDelaysMs, order]: PackedSettings): GroupSettings {
  return {
    ...(maxAttempts > 0 && { maxAttempts }),
    ...(retryDelaysMs.length > 0 && { retryDelaysMs }),
    ...(order !== '' && { order }),
  };
}

function packLimit({ limit, bucket }: LimitShare): PackedLimit {
  const { topic, messages, perMs, concurrency, part, parts, perKey, keepsFairness } = limit;
  const shared = [topic, messages, perMs, concurrency, part, parts, ...bucket] as const;
  if (perKey === undefined) return shared;
  const ofKeys = (perKey.ofKeys ?? []).map(packOwnLimit);
  const fair = [...shared, [perKey.concurrency, perKey.messages, perKey.perMs, ...ofKeys]] as const;
  return keepsFairness ? [...fair, true] : fair;
}

function unpackLimit([
  topic,
  messages,
  perMs,
  concurrency,
  part,
  parts,
  debt,
  chargedMs,
  ofKey,
  keepsFairness,
]: PackedLimit): LimitShare {
  const perKey = ofKey && { perKey: unpackKeyLimit(ofKey) };
  return new LimitShare(
    { topic, messages, perMs, concurrency, part, parts, ...perKey, ...(keepsFairness && { keepsFairness }) },
    debt,
    chargedMs,
  );
}

function unpackKeyLimit([concurrency, messages, perMs, ...ofKeys]: NonNullable<PackedLimit[8]>): KeyLimit {
  return { concurrency, messages, perMs, ...(ofKeys.length > 0 && { ofKeys: ofKeys.map(unpackOwnLimit) }) };
}

export const isUnbounded = (limit: KeyLimit | undefined): boolean => limit?.messages === 0 && limit.concurrency === 0;
