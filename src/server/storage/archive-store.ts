import { type ArchiveKeys, MAX_KEY_FILE_BYTES, NO_KEY, NO_KEYS, parseKeys } from '../../archive/keys.ts';
import { ThreadStore } from '../../archive/thread/thread-store.ts';
import type { BrokerConfig } from '../../config.ts';
import type { Io } from '../../io/io.ts';
import type { ObjectStore } from '../../io/object-store.ts';
import { readSettingFile } from '../security/setting-file.ts';

/**
 * The store of the settings; undefined if there is none. Rejects if the key file cannot be used. The store itself is
 * not asked: one that is down must not keep a replica from starting.
 */
export async function openArchiveStore(
  config: BrokerConfig,
  { disk, clock }: Io,
): Promise<{ readonly store: ObjectStore; readonly keys: ArchiveKeys } | undefined> {
  const {
    archiveUrl: url,
    archiveEndpoint: endpoint,
    archiveRegion: region,
    archiveCredentials: credentials,
    archiveKeyFile: path,
  } = config;
  if (url === '') return undefined;
  const bytes = path === NO_KEY ? null : await readSettingFile(disk, 'archiveKeyFile', path, MAX_KEY_FILE_BYTES + 1);
  const keys = bytes === null ? NO_KEYS : parseKeys(bytes, `archiveKeyFile ${path}`);
  return { store: new ThreadStore({ address: { url, endpoint, region, credentials }, keys }, clock), keys };
}
