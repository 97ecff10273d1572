import type { PeerSecrets } from '../../config/peer-secrets.ts';
import type { TlsPeer } from '../../io/net.ts';
import { isSameProof, relayProof } from '../../protocol/access/origin-proof.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { RelayedClient } from '../../protocol/operations/connection.ts';

/** Who a client is before its login. Permissions, limits by host and the log use it. */
export interface Origin {
  readonly address: string;
  /** Missing: the client's connection is not encrypted. */
  readonly tls?: TlsPeer | undefined;
}

/** Describes a client to the replica that has chosen `nonce`. */
export function vouch({ address, tls }: Origin, nonce: string, { secret }: PeerSecrets): RelayedClient {
  const dnsNames = tls?.dnsNames?.() ?? [];
  return { address, dnsNames, proof: relayProof(secret, nonce, address, dnsNames) };
}

/**
 * Checks what a relaying broker says about its client. The hop is encrypted exactly if the client's connection is, so
 * that needs no proof.
 * @param hop the connection from that broker
 * @param isEnforced whether permissions decide about requests
 * @throws LedgerError NO_PERMISSION
 */
export function originOf(
  client: RelayedClient,
  nonce: string,
  hop: Origin,
  secrets: PeerSecrets,
  isEnforced: boolean,
): Origin {
  const { address, dnsNames, proof } = client;
  const secret = [secrets.secret, secrets.secretAlso].find(
    (one) => one !== undefined && isSameProof(proof, relayProof(one, nonce, address, dnsNames)),
  );
  if (secret === undefined)
    throw new LedgerError(
      'NO_PERMISSION',
      'the relaying broker has another peerSecret than this one: give all brokers the same one',
    );
  if (secret !== '')
    return { address, tls: hop.tls && { holds: (wanted) => dnsNames.some((name) => wanted.includes(name)) } };
  // Any client can make a proof with the empty secret. It could then escape a rule that denies its address.
  if (isEnforced)
    throw new LedgerError(
      'NO_PERMISSION',
      'with clientAccess=enforce, relays need a peerSecret: give all brokers the same one',
    );
  // The hop's own address would make the client of a broker on this machine a local one, which may manage users.
  return { address: `via-${hop.address}`, tls: hop.tls && { holds: () => false } };
}
