import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { authority } from '../../tools/support/certificates.ts';

type Environment = Readonly<Record<string, string>>;

/** How the processes of a run protect their connections and log in, as environment variables. */
export interface Protection {
  readonly scheme: 'ws' | 'wss';
  readonly brokers: Environment;
  readonly clients: Environment;
  readonly operator: Environment;
  /** For the admin port; undefined: it needs none. */
  readonly adminToken: string | undefined;
  /** Arguments of `ledgermq` that create the user of the clients; null: brokers admit everyone. */
  readonly createUser: readonly string[] | null;
}

const CLIENT = 'chaos';
/** What the workloads need, and nothing more. */
const PERMISSIONS = [
  'Pub,Sub,Create Topic:chaos-*',
  'Update,Delete Topic:chaos-meta-*',
  'Sub Group:chaos-*',
  'Update Group:chaos-resets-*',
  'Update Group:chaos-tenants',
  // The workload `delay` waits until no delayed message is left.
  'Get Cluster:*',
];

const peerSecret = (): Environment => ({ LEDGERMQ_PEER_SECRET: randomBytes(16).toString('hex') });

/** Brokers that admit everyone, without TLS. */
export const unprotected = (): Protection => ({
  scheme: 'ws',
  brokers: { ...peerSecret(), LEDGERMQ_CLIENT_ACCESS: 'open' },
  clients: {},
  operator: {},
  adminToken: undefined,
  createUser: null,
});

/** Logins, permissions and TLS are required everywhere. Writes certificates and passwords to `directory`. */
export function protectedBy(directory: string, hosts: readonly string[]): Protection {
  const file = (name: string, content: string): string => {
    const path = join(directory, name);
    writeFileSync(path, content, { mode: 0o600 });
    return path;
  };
  const ca = authority('Chaos CA');
  const { cert, key } = ca.issue({ names: hosts });
  const adminPassword = file('admin-password', randomBytes(16).toString('hex'));
  const clientPassword = file('client-password', randomBytes(16).toString('hex'));
  const adminToken = randomBytes(16).toString('hex');
  const login = (user: string, passwordFile: string): Environment => ({
    LEDGERMQ_CA_FILE: caFile,
    LEDGERMQ_USER: user,
    LEDGERMQ_PASSWORD_FILE: passwordFile,
  });
  const caFile = file('ca.crt', ca.cert);
  return {
    scheme: 'wss',
    brokers: {
      ...peerSecret(),
      LEDGERMQ_CLIENT_ACCESS: 'enforce',
      LEDGERMQ_CLIENT_TLS: 'required',
      LEDGERMQ_PEER_TLS: 'required',
      LEDGERMQ_ADMIN_TLS: 'required',
      LEDGERMQ_TLS_CERT_FILE: file('tls.crt', cert),
      LEDGERMQ_TLS_KEY_FILE: file('tls.key', key),
      LEDGERMQ_ADMIN_PASSWORD_FILE: adminPassword,
      LEDGERMQ_ADMIN_TOKEN_FILE: file('admin-token', adminToken),
      LEDGERMQ_SIGNING_KEY_FILE: file('signing-key', randomBytes(32).toString('hex')),
    },
    // The variable is that of gRPC, for RocketMQ's clients.
    clients: { ...login(CLIENT, clientPassword), GRPC_DEFAULT_SSL_ROOTS_FILE_PATH: caFile },
    operator: login('admin', adminPassword),
    adminToken,
    createUser: [
      ...['user', 'create', CLIENT, '--password-file', clientPassword, '--rocketmq-clients'],
      ...PERMISSIONS.flatMap((entry) => ['--allow', entry]),
    ],
  };
}
