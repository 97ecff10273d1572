import { createHmac, timingSafeEqual } from 'node:crypto';

/**
 * Brokers log in as the users of RocketMQ's clients that are connected to them. The proof shows to another broker that
 * the login comes from a broker, so that the address of the client can be believed. Permissions and the log need it.
 * @param key SigningKey.originKey
 * @param clientFirst first message of the login, which has a nonce
 */
export function originProof(key: string, address: string, clientFirst: string): string {
  return createHmac('sha256', key).update(`${address}\n${clientFirst}`).digest('base64');
}

export function isProven(key: string, address: string, clientFirst: string, proof: string): boolean {
  return isSameProof(proof, originProof(key, address, clientFirst));
}

/**
 * Shows to a replica that a broker of its cluster relays this client, so that the client's address and certificate can
 * be believed.
 * @param nonce chosen by the replica for one connection, so that a recorded proof is useless
 */
export function relayProof(peerSecret: string, nonce: string, address: string, dnsNames: readonly string[]): string {
  return createHmac('sha256', peerSecret)
    .update(JSON.stringify(['ledgermq relay', nonce, address, dnsNames]))
    .digest('base64');
}

export function isSameProof(proof: string, expected: string): boolean {
  const given = Buffer.from(proof);
  const wanted = Buffer.from(expected);
  return given.length === wanted.length && timingSafeEqual(given, wanted);
}
