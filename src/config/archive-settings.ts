import { addressProblem, CREDENTIAL_SOURCES, type StoreAddress } from '../io/object-store.ts';
import { GIB, MIB, type Setting } from './setting.ts';

const text = (range: string, meaning: string) =>
  ({ kind: 'text', pattern: /^[^\0]{0,4096}$/, range, default: '', text: meaning }) as const;

/** Settings for the continuous backup, and for a standby that follows it; `SETTINGS` of src/config.ts includes them. */
export const ARCHIVE_SETTINGS = {
  archiveUrl: text(
    's3://BUCKET/PREFIX, the absolute path of a directory, or empty',
    'The leader copies the committed log there, as a backup. A directory must exist, and all replicas must share it. Empty: no archive.',
  ),
  archiveEndpoint: text(
    'https://HOST, http://HOST:PORT, or empty',
    'Address of an S3-compatible server. Write https://{bucket}.HOST if it wants the bucket in the host name. Empty: AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL, else AWS.',
  ),
  archiveRegion: text('a name, or empty', 'Region of the bucket. Empty: AWS_REGION, else us-east-1.'),
  archiveCredentials: text(CREDENTIAL_SOURCES, 'Where the credentials for S3 come from. No other source is tried.'),
  archiveKeyFile: text(
    'a path, or none',
    'File with the keys of the archive, one in each line: the first encrypts, and all decrypt. Required with archiveUrl. It is read at the start. Without its keys, the archive cannot be restored.',
  ),
  archiveIntervalMs: {
    kind: 'number',
    unit: 'ms',
    min: 100,
    max: 120_000,
    default: 10_000,
    text: 'Longest time that a committed message waits for its upload to begin.',
  },
  archiveRetentionHours: {
    kind: 'number',
    unit: 'hours',
    min: 0,
    max: 1_000_000,
    default: 720,
    text: 'How far back a restore can go. The leader deletes what only earlier times need; 0 = it deletes nothing.',
  },
  archiveBytesPerSecond: {
    kind: 'number',
    unit: 'bytes/s',
    min: MIB,
    max: 64 * GIB,
    default: 128 * MIB,
    text: 'Maximum rate at which an archive that is behind catches up, in addition to the rate at which the log grows.',
  },
  standbyOf: {
    kind: 'text',
    pattern: /^[A-Za-z0-9_-]{0,64}$/,
    range: 'a clusterId, none, or empty',
    default: '',
    text: 'The other site of an active and a standby cluster, which share the archive. Give it to both. Replicas with empty directories follow that site, and a site that serves stops when the other one is promoted. A replica that has run with it does not start without it: set it to none to give up the other site.',
  },
} as const satisfies Record<string, Setting>;

/** The value of `standbyOf` that gives up the other site. An empty variable cannot say so, because it counts as not set. */
export const NO_OTHER_SITE = 'none';

type Texts = {
  readonly [K in
    | 'clusterId'
    | 'standbyOf'
    | `archive${'Url' | 'Endpoint' | 'Region' | 'Credentials' | 'KeyFile'}`]: string;
};

function archiveAddressOf({ archiveUrl, archiveEndpoint, archiveRegion, archiveCredentials }: Texts): StoreAddress {
  return { url: archiveUrl, endpoint: archiveEndpoint, region: archiveRegion, credentials: archiveCredentials };
}

/** What is wrong with the archive's settings together. */
export function archiveProblems(settings: Texts): string[] {
  const { archiveUrl, archiveKeyFile, clusterId, standbyOf } = settings;
  if (archiveUrl === '')
    return standbyOf === '' ? [] : ['standbyOf needs archiveUrl: the two sites meet only in the archive'];
  const names = {
    url: 'archiveUrl',
    endpoint: 'archiveEndpoint',
    region: 'archiveRegion',
    credentials: 'archiveCredentials',
  };
  // A bucket's name without s3:// would otherwise count as a directory.
  const isRelative = !/^([a-z][a-z0-9+]*:)?[/\\]/i.test(archiveUrl);
  return [
    isRelative
      ? 'archiveUrl must be s3://BUCKET/PREFIX or an absolute path'
      : addressProblem(archiveAddressOf(settings), names),
    archiveKeyFile === ''
      ? 'archiveKeyFile is needed with archiveUrl: write a key with `openssl rand -base64 32 > FILE`, or set it to none for an archive that is not encrypted'
      : null,
    standbyOf !== '' && clusterId === NO_OTHER_SITE
      ? `clusterId: the other site cannot name this one as ${NO_OTHER_SITE} in its standbyOf; choose another name`
      : null,
    standbyOf === clusterId
      ? `standbyOf must name the other site, but both are ${clusterId}; give each site a clusterId of its own`
      : null,
  ].filter((problem) => problem !== null);
}
