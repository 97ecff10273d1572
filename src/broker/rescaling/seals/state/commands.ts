import type { SealPurpose } from '../../../../protocol/operations/seals.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { command, field, flag, number, text } from '../../../state/command.ts';

/** In place of a token, for a consumer group that needs no order. */
export const KEEP_TOKENS = 0;

export const SEAL_COMMANDS = {
  /**
   * Until its next record, the topic refuses batches whose queue a key has chosen. `incarnation` and `version` are
   * those of the present record, so that a command with outdated knowledge is refused.
   */
  topicSeal: command(223, LevelOf.seals, {
    name: text,
    incarnation: number,
    version: number,
    purpose: field<SealPurpose>(),
    /** True only in the logs of leaders before 0.8.0. */
    isLenient: flag,
  }),
  /**
   * The consumer group stops waiting at these seals, and its fencing tokens continue above `token`. With an empty list,
   * only the tokens rise: the leader is about to let single keys pass.
   */
  sealsPass: command(224, LevelOf.seals, {
    group: text,
    seals: field<readonly (readonly [topicId: number, version: number])[]>(),
    token: number,
  }),
};
