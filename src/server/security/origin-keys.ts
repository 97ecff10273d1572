import { type PeerSecretSettings, peerSecretsOf } from '../../config/peer-secrets.ts';
import type { Random } from '../../io/random.ts';

const KEY_BYTES = 32;

export interface OriginKeys {
  /**
   * With it, this broker proves the address of an HTTP client for which it logs in. null: no other broker would accept
   * a proof.
   */
  readonly own: string | null;
  readonly accepted: readonly string[];
}

/** @param isAlone a broker without others needs no shared secret */
export function originKeysOf(settings: PeerSecretSettings, isAlone: boolean, random: Random): OriginKeys {
  const { secret, secretAlso = '' } = peerSecretsOf(settings);
  // Anyone could make a proof with the empty secret.
  const keysOf = (one: string): string[] => (one === '' ? [] : [`ledgermq login origin ${one}`]);
  const [own = null] = keysOf(secret === '' && isAlone ? randomSecret(random) : secret);
  return { own, accepted: [...(own === null ? [] : [own]), ...keysOf(secretAlso)] };
}

function randomSecret(random: Random): string {
  const bytes = Buffer.alloc(KEY_BYTES);
  random.fill(bytes);
  return bytes.toString('base64');
}
