import type { Command } from 'commander';
import { readBoundedFile } from '../../io/node/bounded-file.ts';
import {
  addressProblem,
  CREDENTIAL_SOURCES,
  type ObjectStore,
  type StoreAddress,
  StoreError,
} from '../../io/object-store.ts';
import type { Context } from '../context.ts';
import { Progress } from '../output/output.ts';

/** How to reach and decrypt an archive. */
export interface ArchiveFlags {
  readonly archiveEndpoint?: string | undefined;
  readonly archiveRegion?: string | undefined;
  readonly archiveCredentials?: string | undefined;
  readonly archiveKeyFile?: string | undefined;
}

/** A command would lose hours of work, so it waits about two minutes for a store that fails. */
const PATIENT_RETRY_MS = [100, 500, 1_000, 2_000, 4_000, 8_000, 15_000, 30_000, 30_000, 30_000];

export function withArchiveFlags(command: Command): Command {
  return command
    .option('--archive-key-file <file>', 'keys of the archive (default: none, for one that is not encrypted)')
    .option('--archive-endpoint <url>', 'address of an S3-compatible server (default: AWS_ENDPOINT_URL, else AWS)')
    .option('--archive-region <name>', 'region of the bucket')
    .option(
      '--archive-credentials <source>',
      `where the credentials for S3 come from: ${CREDENTIAL_SOURCES} (default: env)`,
    );
}

/**
 * Opens an archive for `History`. The caller closes it. Flags that are missing come from the brokers' environment
 * variables.
 * @param urlFlag the flag or argument that gave `url`, for messages
 * @throws StoreError
 */
export async function openArchive(
  url: string,
  flags: ArchiveFlags,
  env: Readonly<Record<string, string | undefined>>,
  urlFlag = '--from',
  onRetry: (problem: string) => void = () => undefined,
): Promise<ObjectStore> {
  const { MAX_KEY_FILE_BYTES, NO_KEY, NO_KEYS, parseKeys } = await import('../../archive/keys.ts');
  const { EncryptedStore } = await import('../../archive/encrypted-store.ts');
  const { openStore } = await import('../../io/node/open-store.ts');
  const { NodeRandom } = await import('../../io/node/random.ts');
  const address: StoreAddress = {
    url,
    endpoint: flags.archiveEndpoint ?? env['LEDGERMQ_ARCHIVE_ENDPOINT'] ?? '',
    region: flags.archiveRegion ?? env['LEDGERMQ_ARCHIVE_REGION'] ?? '',
    credentials: flags.archiveCredentials ?? env['LEDGERMQ_ARCHIVE_CREDENTIALS'] ?? 'env',
  };
  const names = {
    url: urlFlag,
    endpoint: '--archive-endpoint',
    region: '--archive-region',
    credentials: '--archive-credentials',
  };
  const problem = addressProblem(address, names);
  if (problem !== null) throw new StoreError(problem);
  const keyFile = flags.archiveKeyFile ?? env['LEDGERMQ_ARCHIVE_KEY_FILE'] ?? NO_KEY;
  const keys =
    keyFile === NO_KEY ? NO_KEYS : parseKeys(readKeyFile(keyFile, MAX_KEY_FILE_BYTES), `the key file ${keyFile}`);
  return new EncryptedStore(
    await openStore(address, env, { pausesMs: PATIENT_RETRY_MS, onPause: onRetry }),
    keys,
    new NodeRandom(),
  );
}

/** Like openArchive(), for a command: it says why it waits for a store. */
export function openArchiveFor(
  context: Context,
  url: string,
  flags: ArchiveFlags,
  urlFlag?: string,
): Promise<ObjectStore> {
  const progress = new Progress(context, 2_000);
  return openArchive(url, flags, context.env, urlFlag, (problem) => progress.tick(() => `trying again: ${problem}`));
}

function readKeyFile(path: string, maxBytes: number): Uint8Array {
  try {
    return readBoundedFile(path, maxBytes);
  } catch (error) {
    throw new StoreError(
      `the key file ${path} cannot be read (${(error as Error).message}); correct --archive-key-file`,
    );
  }
}
