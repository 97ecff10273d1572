import type { PackedUser } from '../../../../protocol/access/user.ts';
import { command, field, flag } from '../../../state/command.ts';
import { LevelOf } from '../../settings/state/feature-level.ts';

export const USER_COMMANDS = {
  /** Replaces the whole record of a user. */
  userPut: command(112, LevelOf.users, {
    user: field<PackedUser>(),
    /**
     * True: the record comes from another broker group, and replaces the stored one only if it wins over it
     * (winsOver()). False: it is an administrator's change, and is refused unless its version is higher.
     */
    repairs: flag,
  }),
};
