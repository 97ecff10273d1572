import { USER_VARIABLE } from '../../client/connections/endpoints.ts';
import { environmentOf } from '../../config.ts';
import { readSecretFile } from '../../io/node/secret-file.ts';
import { ADMIN } from '../../protocol/access/user.ts';
import type { Brokers } from '../connection/brokers.ts';
import { usageError } from '../context.ts';
import { typedPath } from '../input/typed-path.ts';
import { type GivenSettings, inheritedSetting } from './inherited-settings.ts';

/**
 * How this process reaches replicas that it started itself. It logs in as their administrator, because a new cluster
 * has no other user. Without an administrator, the client takes the user from the environment, as usual.
 * @param settings of the replicas
 * @throws CommandError (usage) if clients must log in, but there is no user
 */
export function localBrokers(endpoints: readonly string[], settings?: GivenSettings): Brokers {
  const path = typedPath(inheritedSetting('adminPasswordFile', settings));
  if (path !== '') return { endpoints, credentials: () => ({ user: ADMIN, password: readSecretFile(path) }) };
  if (inheritedSetting('clientAccess', settings) === 'enforce' && (process.env[USER_VARIABLE] ?? '') === '')
    throw usageError(
      `clients of this cluster must log in (clientAccess=enforce), but it has no administrator: write a password into a file, and set ${environmentOf('adminPasswordFile')} to its path`,
    );
  return { endpoints };
}
