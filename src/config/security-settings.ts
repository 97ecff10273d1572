import { isLoopback } from '../base/host-port.ts';
import { ALLOW_EMPTY, type PeerSecretSettings } from './peer-secrets.ts';
import type { Setting } from './setting.ts';

const TLS_MODES = ['off', 'optional', 'required'] as const;

const file = (text: string) =>
  ({ kind: 'text', pattern: /^[^\0]{0,4096}$/, range: 'a path, or empty', form: 'path', default: '', text }) as const;

/** Settings for encryption and access; `SETTINGS` of src/config.ts includes them. */
export const SECURITY_SETTINGS = {
  clientTls: {
    kind: 'choice',
    choices: TLS_MODES,
    default: 'off',
    text: 'TLS on the client port. optional: the port accepts `wss://` and `ws://`. required: only `wss://`.',
  },
  peerTls: {
    kind: 'choice',
    choices: TLS_MODES,
    default: 'off',
    text: 'TLS on the peer port, between the replicas of a broker group. optional: replicas use it with each peer that supports it. required: always. It needs a peerSecret, but no certificate.',
  },
  adminTls: {
    kind: 'choice',
    choices: TLS_MODES,
    default: 'off',
    text: 'TLS on the admin port. optional: the port accepts `https://` and `http://`. required: only `https://`; probes and Prometheus then need it, too.',
  },
  tlsCertFile: file(
    'Certificate of this broker, followed by those of intermediate CAs (PEM). It is read again every 30 s, so that it can be renewed without a restart.',
  ),
  tlsKeyFile: file(
    'Private key of the certificate (PEM, without a passphrase). Empty: the key is in tlsCertFile, too.',
  ),
  caFile: {
    ...file(
      "CAs that issue the certificates of brokers (PEM). With `clientTls`, a broker checks the other brokers with them when it connects for a relay, for the dashboard or for RocketMQ's own clients. Empty: it trusts its own certificate and the CAs of Node.js. Clients and commands read the same variable.",
    ),
    // The variable may have the certificates themselves.
    pattern: /^[^\0]{0,1048576}$/,
  },
  tlsClientCaFile: file(
    'CAs that issue certificates of clients (PEM). The client port then asks clients for a certificate. Clients without one can still connect.',
  ),
  clientAccess: {
    kind: 'choice',
    choices: ['open', 'observe', 'enforce'],
    default: 'open',
    text: 'open: clients need no user and no permissions. enforce: every client must log in, and its user needs a permission for each request. observe: requests pass as with open, and the log and the metrics show what enforce would refuse. A login with a wrong password fails in every mode. The default holds only for a loopback host, and refuses clients that come through a proxy; otherwise you must choose.',
  },
  adminPasswordFile: file(
    'File with the password of the super user `admin`. While it is set, this user exists at this broker, whatever the stored users say: it makes the first users, and also helps if all passwords are lost. The file is read again every 30 s. After a change, the former password works for another 10 minutes.',
  ),
  adminTokenFile: file(
    'File with a token for the admin port. `/metrics` and `/api/status` then need the header `Authorization: Bearer TOKEN`. Health checks never need it. The file is read again every 30 s. After a change, the former token works for another 10 minutes.',
  ),
  dashboard: {
    kind: 'choice',
    choices: ['on', 'off'],
    default: 'on',
    text: 'on: the admin port also has the pages of the dashboard. With users (`clientAccess`), people log in there. Without users, the pages show names and numbers, but no messages, and change nothing.',
  },
  trustedProxies: {
    kind: 'text',
    pattern: /^.{0,4096}$/,
    range: 'IP addresses and networks like 10.0.0.0/8, comma-separated',
    form: 'networks',
    default: '',
    text: 'Reverse proxies in front of the dashboard or the client port. For their requests, the address of the browser or client is taken from the header `X-Forwarded-For`. It counts for the limit of failed logins, for the log, and for permissions. The header of any other sender is ignored.',
  },
  signingKeyFile: file(
    "File with a key of at least 32 random characters, the same at all brokers. It encrypts the passwords of users for whom RocketMQ's own clients are permitted: these clients sign with their password, so brokers must be able to read it. With the file and a copy of the data, anyone else can read it, too. Empty: RocketMQ's clients cannot log in.",
  ),
  peerSecretAlso: {
    kind: 'text',
    pattern: /^.{0,1024}$/,
    range: 'at most 1,024 characters',
    default: '',
    secret: true,
    text: 'A second peer secret, which other replicas may have. It is for the time in which the secret of a running cluster is changed, in three rolling restarts: add the new secret here, swap the two settings, remove the old one. `allow-empty` stands for replicas without a secret.',
  },
} as const satisfies Record<string, Setting>;

type Modes = { readonly [K in 'clientTls' | 'peerTls' | 'adminTls']: (typeof TLS_MODES)[number] };
type Files = { readonly [K in 'tlsCertFile' | 'tlsKeyFile' | 'tlsClientCaFile']: string };

/** What is wrong with the security settings together. */
export function securityProblems(settings: Modes & Files & PeerSecretSettings): string[] {
  const { tlsCertFile, tlsKeyFile, tlsClientCaFile, clientTls, peerTls, adminTls, peerSecret, peerSecretAlso } =
    settings;
  const problems: string[] = [];
  for (const [name, mode] of Object.entries({ clientTls, adminTls }))
    if (mode !== 'off' && tlsCertFile === '')
      problems.push(`${name}: ${mode} needs a certificate; give its file in the setting tlsCertFile`);
  if (tlsKeyFile !== '' && tlsCertFile === '')
    problems.push(
      'tlsKeyFile: the certificate of this private key is missing; give its file in the setting tlsCertFile',
    );
  if (tlsClientCaFile !== '' && clientTls === 'off')
    problems.push('tlsClientCaFile: clients show a certificate only with TLS; set clientTls to optional or required');
  if (peerTls === 'required' && peerSecret === '')
    problems.push(
      'peerTls: required needs a peerSecret, because replicas recognise each other by it; give all replicas the same one',
    );
  if (peerTls === 'required' && peerSecretAlso === ALLOW_EMPTY)
    problems.push(
      `peerTls: required does not allow replicas without a secret; use optional until you remove peerSecretAlso=${ALLOW_EMPTY}`,
    );
  return problems;
}

/** Whether a broker connects to its cluster as a client with TLS, and so reads `caFile`. */
export function dialsOwnCluster(
  settings: Pick<Modes, 'clientTls'> & Readonly<Record<'dashboard' | 'rocketmqClients', string>>,
): boolean {
  return settings.clientTls !== 'off' && (settings.dashboard !== 'off' || settings.rocketmqClients !== 'off');
}

interface ClientPort extends Pick<Modes, 'clientTls'> {
  readonly host: string;
  readonly clientAccess: 'open' | 'observe' | 'enforce';
}

/** What the client port lacks if other machines reach it. */
export function missingProtection({ host, clientAccess, clientTls }: ClientPort): ('logins' | 'encryption')[] {
  if (isLoopback(host)) return [];
  return [
    ...(clientAccess === 'enforce' ? [] : ['logins' as const]),
    ...(clientTls === 'off' ? ['encryption' as const] : []),
  ];
}

const UNPROTECTED = {
  logins: 'where programs can read, send and delete messages without a login; set clientAccess to enforce',
  encryption: 'which does not encrypt connections; set clientTls to required',
} as const;

/** Probable mistakes in the security settings, one sentence each. */
export function securityWarnings(settings: Modes & Files & ClientPort & { adminPasswordFile: string }): string[] {
  const { host, tlsCertFile, clientTls, adminTls, clientAccess, adminPasswordFile } = settings;
  const warnings = missingProtection(settings).map(
    (what) => `other machines reach the client port at ${host}, ${UNPROTECTED[what]}`,
  );
  if (tlsCertFile !== '' && clientTls === 'off' && adminTls === 'off')
    warnings.push('tlsCertFile is set, but no port uses it: set clientTls or adminTls to optional or required');
  // No refusal: the log or another broker group may have users.
  if (clientAccess === 'enforce' && adminPasswordFile === '')
    warnings.push(
      'clientAccess is enforce, but adminPasswordFile is not set: only stored users can log in, and a new cluster has none. Name a file with the password of admin there',
    );
  return warnings;
}
