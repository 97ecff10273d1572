import { LevelOf } from './feature-level.ts';

interface Setting {
  readonly initial: number;
  readonly min: number;
  readonly max: number;
  /** Lowest feature level that supports the setting; default: the first. */
  readonly level?: number;
}

/**
 * Settings of the broker group. They are changed through the log, so every replica has the same values. Apply refuses
 * unknown names and values out of range, so a new name or a new range needs a new feature level.
 */
export const SETTINGS = {
  /** Messages older than this may be deleted, ms of log time. The default is RocketMQ's 72 h. 0 = never by age. */
  retentionMs: { initial: 72 * 3_600_000, min: 0, max: Number.MAX_SAFE_INTEGER },
  /** While the log is larger than this many bytes, its oldest segments are deleted. 0 = never by size. */
  retentionBytes: { initial: 0, min: 0, max: Number.MAX_SAFE_INTEGER },
  /** Time from a half message to the first check of its transaction, ms of log time. */
  transactionTimeoutMs: { initial: 6_000, min: 0, max: 72 * 3_600_000 },
  /**
   * Time between checks, and from the last check to the rollback. The default is that of RocketMQ 4;
   * RocketMQ 5 has 30 s.
   */
  transactionCheckIntervalMs: { initial: 60_000, min: 100, max: 72 * 3_600_000 },
  /** Checks before the transaction is rolled back. */
  transactionCheckMax: { initial: 15, min: 0, max: 10_000 },
  /** Index in GROUP_MARKS (protocol/group-mark.ts). */
  groupMark: { initial: 0, min: 0, max: 2 },
  /**
   * A consumer group is deleted when it was unused for this long and has nothing left to consume; ms of log time. 0 =
   * never.
   */
  groupIdleMs: { initial: 30 * 24 * 3_600_000, min: 0, max: Number.MAX_SAFE_INTEGER, level: LevelOf.groupRemoval },
  /** 1: the group was formed at feature level 7 or higher. Nothing reads it, but it is part of released snapshots. */
  diskThresholds: { initial: 0, min: 0, max: 1, level: LevelOf.diskThresholds },
  /** Index in POLICY_SETTINGS (storage/retention/backlog/state/policies.ts). */
  backlogPolicy: { initial: 0, min: 0, max: 2, level: LevelOf.keptBacklogs },
  /** Dead letters are kept like a backlog for this long, ms of log time. From level 15 on, only if `deadLetterIsSet`. */
  deadLetterMs: { initial: 30 * 24 * 3_600_000, min: 1, max: Number.MAX_SAFE_INTEGER, level: LevelOf.keptBacklogs },
  /** 1: an operator has set `groupIdleMs`, so it also deletes groups of topics whose backlog is kept. */
  groupIdleIsSet: { initial: 0, min: 0, max: 1, level: LevelOf.keptBacklogs },
  /** 1: an operator has set `deadLetterMs`. */
  deadLetterIsSet: { initial: 0, min: 0, max: 1, level: LevelOf.lastingLetters },
} as const satisfies Record<string, Setting>;
export type SettingName = keyof typeof SETTINGS;

export function isSetting(name: string): name is SettingName {
  return Object.hasOwn(SETTINGS, name);
}

/** The feature level that the group must have reached before the setting may be changed. */
export function settingLevel(name: SettingName): number {
  return (SETTINGS[name] as Setting).level ?? LevelOf.base;
}
