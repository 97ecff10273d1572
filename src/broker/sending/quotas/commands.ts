import type { Quota } from '../../../protocol/operations/quotas.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import { command, field, flag, number, text } from '../../state/command.ts';

export const QUOTA_COMMANDS = {
  /** Replaces a quota of the same kind and name. */
  quotaSet: command(60, LevelOf.quotas, {
    kind: field<Quota['kind']>(),
    name: text,
    /** With a prefix as the name: each matching client has the whole quota. Otherwise they share it. */
    each: flag,
    bytesPerSecond: number,
    messagesPerSecond: number,
    connections: number,
    topics: number,
  }),
  /** Safe to repeat. */
  quotaRemove: command(61, LevelOf.quotas, {
    kind: field<Quota['kind']>(),
    name: text,
  }),
};
