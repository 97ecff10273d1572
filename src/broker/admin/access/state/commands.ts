import type { PackedUser } from '../../../../protocol/access/user.ts';
import { command, field, flag } from '../../../state/command.ts';
import { LevelOf } from '../../settings/state/feature-level.ts';

export const USER_COMMANDS = {
  /** Replaces the whole record of a user. */
  userPut: command(112, LevelOf.users, {
    user: field<PackedUser>(),
    /**
     * True: another broker group has this record, and the winner of the two stays. False: an administrator's change,
     * which must be newer.
     */
    repairs: flag,
  }),
};
