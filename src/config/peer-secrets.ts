import { unquoted } from './parse-value.ts';

/** Value of `peerSecretAlso` that stands for the empty secret. An empty value means that there is no second secret. */
export const ALLOW_EMPTY = 'allow-empty';

export interface PeerSecretSettings {
  readonly peerSecret: string;
  readonly peerSecretAlso: string;
}

/** The secret that replicas prove themselves with, and the second one that they accept, if any. */
export interface PeerSecrets {
  readonly secret: string;
  readonly secretAlso?: string;
}

export function peerSecretsOf({ peerSecret, peerSecretAlso }: PeerSecretSettings): PeerSecrets {
  if (peerSecretAlso === '') return { secret: peerSecret };
  return { secret: peerSecret, secretAlso: peerSecretAlso === ALLOW_EMPTY ? '' : peerSecretAlso };
}

/**
 * Warnings about the peer secrets. A secret is used unchanged, since other replicas may have the same one from the same
 * source, so probable mistakes are only reported.
 * @param isAlone whether this replica is configured to run without others
 * @param from where the value of a setting came from
 */
export function secretWarnings(
  config: PeerSecretSettings,
  isAlone: boolean,
  from: (key: keyof PeerSecretSettings) => string,
): string[] {
  const { peerSecret, peerSecretAlso } = config;
  const warnings: string[] = [];
  const open = 'any process that reaches the peer port can act as a replica';
  if (peerSecret === '' && !isAlone) warnings.push(`peerSecret is not set: ${open}`);
  if (peerSecret === ALLOW_EMPTY)
    warnings.push(
      `${from('peerSecret')}: ${ALLOW_EMPTY} is used as the secret itself; it has a meaning only in peerSecretAlso`,
    );
  if (peerSecretAlso === ALLOW_EMPTY)
    warnings.push(`${from('peerSecretAlso')}: ${open}; remove this setting when all replicas have the secret`);
  if (peerSecretAlso !== '' && peerSecretAlso === peerSecret)
    warnings.push(`${from('peerSecretAlso')}: this is the same secret as peerSecret, so it has no effect`);
  for (const key of ['peerSecret', 'peerSecretAlso'] as const) {
    if (unquoted(config[key]) === config[key]) continue;
    warnings.push(
      `${from(key)}: the secret begins or ends with a quotation mark or a blank, which is part of it; all replicas must have the same secret`,
    );
  }
  return warnings;
}
