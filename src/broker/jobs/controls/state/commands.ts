import type { GroupOrder } from '../../../../protocol/operations/group-controls.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { command, field, flag, number, text } from '../../../state/command.ts';
import type { PackedAmounts } from './own-limits.ts';

/** A group, and the fields of a TopicLimit. */
const LIMIT_FIELDS = {
  group: text,
  topic: text,
  messages: number,
  perMs: number,
  concurrency: number,
  part: number,
  parts: number,
};

/** In `groupFair`: the limit of a key stays as it is. */
export const UNCHANGED = -1;

export const CONTROL_COMMANDS = {
  /** Replaces all settings of the group. 0, an empty list and '' stand for settings that are not set. */
  groupSettingsSet: command(180, LevelOf.groupControls, {
    group: text,
    maxAttempts: number,
    retryDelaysMs: field<readonly number[]>(),
    order: field<GroupOrder | ''>(),
  }),
  /** `forMs` 0: until the group is resumed. A back-off replaces only a pause that would end sooner. */
  groupPause: command(181, LevelOf.groupControls, {
    group: text,
    forMs: number,
    isBackOff: flag,
  }),
  /**
   * `ifDue`: ends only a pause whose time is over. The leader proposes that, and the pause may have been extended
   * meanwhile.
   */
  groupResume: command(182, LevelOf.groupControls, {
    group: text,
    ifDue: flag,
  }),
  /** Sets the group's rate and concurrency on a topic. 0 stands for no limit. */
  groupLimit: command(183, LevelOf.groupControls, LIMIT_FIELDS),
  /** A groupLimit that also makes the group fair on the topic. The added fields are the limits of each key. */
  groupFairLimit: command(185, LevelOf.fairKeys, {
    ...LIMIT_FIELDS,
    keyConcurrency: number,
    keyMessages: number,
    keyPerMs: number,
  }),
  /** Switches fairness on or off, and keeps the rest of the limit. `groupLimit` does not end such fairness. */
  groupFair: command(186, LevelOf.fairSwitch, {
    group: text,
    topic: text,
    parts: number,
    isFair: flag,
    keyConcurrency: number,
    keyMessages: number,
    keyPerMs: number,
  }),
  /** Changes one key of a fair group. null: that part stays. The group's fairness then lasts as after `groupFair`. */
  groupKeyLimit: command(187, LevelOf.ownKeyLimits, {
    group: text,
    topic: text,
    orderingKey: text,
    amounts: field<PackedAmounts | null>(),
    isPaused: field<boolean | null>(),
  }),
  /**
   * Charges a delivery to the group's rate. It precedes the delivery in the log, so no delivery is committed without
   * it. From feature level 11 on, −1 is a refund.
   */
  groupRateCharge: command(
    184,
    LevelOf.groupControls,
    {
      group: text,
      topic: text,
      messages: number,
    },
    { work: 'new' },
  ),
};
