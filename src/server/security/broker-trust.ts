import type { X509Certificate } from 'node:crypto';
import { readCertificates } from '../../base/key-pair.ts';
import { dialsOwnCluster } from '../../config/security-settings.ts';
import type { BrokerConfig } from '../../config.ts';
import type { Disk } from '../../io/disk.ts';
import { defaultCas } from '../../io/node/default-cas.ts';
import { familyOf } from '../../io/node/networks.ts';
import { readPemFile } from './certificate-files.ts';

/**
 * Checks `caFile` at the start. The dashboard and the gateway for RocketMQ's clients need it, but start only with their
 * first client: a broker would be ready long before they fail.
 * @returns probable mistakes, one sentence each
 * @throws Error that names the setting, the file and the remedy; ReadFailed
 */
export async function checkTrust(config: BrokerConfig, disk: Disk): Promise<string[]> {
  if (config.clientTls === 'off') return [];
  // Commands on this machine may share the file through LEDGERMQ_CA_FILE. That is worth a warning, but no reason to
  // stay down.
  if (!dialsOwnCluster(config))
    return namedCas(config, disk).then(
      () => [],
      (error: Error) => [error.message],
    );
  const named = await namedCas(config, disk);
  const chain = readCertificates(await readPemFile(disk, 'tlsCertFile', config.tlsCertFile));
  const other = config.replicas.find(
    ({ replicaId, host }) => replicaId !== config.replicaId && !isValidFor(chain[0], host),
  );
  if (other === undefined || isIssuedBy(chain, named)) return [];
  // A broker trusts the intermediate CAs in its own file, too.
  if (chain.length > 1 || isIssuedBy(chain, readCertificates({ name: 'the CAs of Node.js', text: defaultCas() })))
    return [];
  const found = config.caFile === '' ? 'caFile is not set' : 'caFile does not have the CA of this certificate';
  return [
    `the certificate in tlsCertFile is not valid for ${other.host}, so replica ${other.replicaId} probably has another one, but ${found}; the dashboard and RocketMQ's clients cannot reach that replica through this one until caFile has the CA of the brokers`,
  ];
}

/**
 * The certificates with which a broker checks the replicas that it relays to. Reading the CAs of Node.js takes tens of
 * ms of the broker's own thread, again after each renewal, so `caFile` replaces them.
 * @returns undefined if the client port has no TLS
 */
export async function relayTrust(config: BrokerConfig, disk: Disk): Promise<string[] | undefined> {
  if (config.clientTls === 'off') return undefined;
  // checkTrust() has reported a file that cannot be used.
  const named = await namedCas(config, disk).catch(() => []);
  return [named.length === 0 ? defaultCas() : config.caFile, config.tlsCertFile];
}

async function namedCas({ caFile }: BrokerConfig, disk: Disk): Promise<readonly X509Certificate[]> {
  if (caFile === '') return [];
  // As for clients, the variable may have the certificates themselves.
  return readCertificates(
    caFile.includes('-----BEGIN') ? { name: 'caFile', text: caFile } : await readPemFile(disk, 'caFile', caFile),
  );
}

function isValidFor(certificate: X509Certificate, host: string): boolean {
  return (familyOf(host) === null ? certificate.checkHost(host) : certificate.checkIP(host)) !== undefined;
}

function isIssuedBy([own]: readonly [X509Certificate, ...X509Certificate[]], cas: readonly X509Certificate[]): boolean {
  return cas.some((ca) => ca.raw.equals(own.raw) || (own.checkIssued(ca) && own.verify(ca.publicKey)));
}
