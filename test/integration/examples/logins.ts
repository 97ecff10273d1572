import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { LocalClusterOptions } from '../../../src/cli/local/local-cluster.ts';
import { cli, type Ran } from '../../tools/support/cli/run.ts';
import { TestCluster } from '../e2e/test-cluster.ts';

/** A cluster whose clients must log in. */
export interface GuardedCluster {
  readonly cluster: TestCluster;
  /** Runs a command as the administrator. */
  admin(...args: string[]): Promise<Ran>;
  /** The lines of the brokers' logs that report a refused request of this user. */
  refusals(user: string): string[];
}

/** @param directory for the administrator's password */
export async function startGuarded(
  directory: string,
  settings: LocalClusterOptions['settings'] = {},
): Promise<GuardedCluster> {
  const adminPasswordFile = join(directory, 'admin.password');
  writeFileSync(adminPasswordFile, 'the password of admin', { mode: 0o600 });
  const cluster = await TestCluster.start({ ...settings, clientAccess: 'enforce', adminPasswordFile });

  const { endpoints, replicas } = cluster.local;
  const env = {
    LEDGERMQ_ENDPOINT: endpoints.join(','),
    LEDGERMQ_USER: 'admin',
    LEDGERMQ_PASSWORD_FILE: adminPasswordFile,
  };
  return {
    cluster,
    admin: (...args) => cli(args, env),
    refusals: (user) =>
      replicas
        .flatMap(({ logFile }) => readFileSync(logFile, 'utf8').split('\n'))
        .filter((line) => line.includes('"access refused"') && line.includes(`"user":"${user}"`)),
  };
}
