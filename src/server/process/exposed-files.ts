import { join } from 'node:path';
import type { BrokerConfig } from '../../config.ts';
import { isReadableByOthers } from '../../io/node/file-modes.ts';

/** @param name the setting, flag or variable that names the file @returns a warning if other users can read it */
export function exposedSecret(name: string, path: string): string[] {
  if (!isReadableByOthers(path)) return [];
  return [
    `${name} ${path} has a secret, and every user of this machine can read it; close it with \`chmod o= ${path}\``,
  ];
}

/** Warns of a broker's secrets and messages that other users can read. */
export function exposedFiles(config: BrokerConfig): string[] {
  const { tlsKeyFile, dataDir } = config;
  const secrets = [
    tlsKeyFile === '' ? 'tlsCertFile' : 'tlsKeyFile',
    'adminPasswordFile',
    'adminTokenFile',
    'signingKeyFile',
  ] as const;
  const warnings = secrets.flatMap((key) => exposedSecret(key, config[key]));
  if (config.archiveKeyFile !== 'none') warnings.push(...exposedSecret('archiveKeyFile', config.archiveKeyFile));
  // Not the directory itself: the root of a volume is often open, and has no messages.
  if (isReadableByOthers(join(dataDir, 'commitlog')))
    warnings.push(
      `every user of this machine can read the messages in dataDir ${dataDir}; close it with \`chmod -R o= ${dataDir}\``,
    );
  return warnings;
}
