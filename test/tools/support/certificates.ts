import { createHash, createPublicKey, generateKeyPairSync, type KeyObject } from 'node:crypto';
import { isIPv4 } from 'node:net';
import { createCertificate, der, sequence, Tag } from '../../../src/base/certificate.ts';

/** The last number of each extension's id, 2.5.29.N. */
const Extension = {
  subjectKeyId: 14,
  keyUsage: 15,
  subjectAltName: 17,
  basicConstraints: 19,
  authorityKeyId: 35,
} as const;
/** Values of keyUsage: the count of unused bits, and the bits. */
const SIGNS_CERTIFICATES = [2, 0x04];
const SIGNS_HANDSHAKES = [7, 0x80];
const TRUE = der(Tag.boolean, [0xff]);
const DAY_MS = 86_400_000;

export interface CertificateOptions {
  /** DNS names and IPv4 addresses. */
  readonly names?: readonly string[];
  /** Default: since yesterday. */
  readonly from?: Date;
  /** Default: for a year. */
  readonly to?: Date;
}

export interface KeyPair {
  /** PEM texts. */
  readonly cert: string;
  readonly key: string;
}

export interface Authority extends KeyPair {
  issue(options?: CertificateOptions): KeyPair;
  /** A CA whose certificate this one issues. */
  intermediate(name: string, options?: CertificateOptions): Authority;
}

export function authority(name = 'Test CA'): Authority {
  const keys = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return authorityOf(
    name,
    keys,
    certificate({ subject: name, publicKey: keys.publicKey, issuer: name, issuerKey: keys.privateKey, isCa: true }),
  );
}

function authorityOf(name: string, keys: { readonly privateKey: KeyObject }, cert: string): Authority {
  const issued = (subject: string, isCa: boolean, options: CertificateOptions) => {
    const own = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    return {
      own,
      cert: certificate({
        ...options,
        subject,
        publicKey: own.publicKey,
        issuer: name,
        issuerKey: keys.privateKey,
        isCa,
      }),
    };
  };
  return {
    cert,
    key: pem(keys.privateKey),
    issue: (options = {}) => {
      const { own, cert } = issued('broker', false, options);
      return { cert, key: pem(own.privateKey) };
    },
    intermediate: (subject, options = {}) => {
      const { own, cert } = issued(subject, true, options);
      return authorityOf(subject, own, cert);
    },
  };
}

interface Contents extends CertificateOptions {
  readonly subject: string;
  readonly publicKey: KeyObject;
  readonly issuer: string;
  readonly issuerKey: KeyObject;
  readonly isCa: boolean;
}

let serial = 0;

/** Strict clients, such as Python from 3.13 on, demand the key's usage and the ids of both keys. */
function certificate({ isCa, names = [], ...contents }: Contents): string {
  const extensions = [
    extension(Extension.keyUsage, der(Tag.bitString, isCa ? SIGNS_CERTIFICATES : SIGNS_HANDSHAKES), TRUE),
    extension(Extension.subjectKeyId, der(Tag.octetString, idOf(contents.publicKey))),
    extension(Extension.authorityKeyId, sequence(der(0x80, idOf(createPublicKey(contents.issuerKey))))),
    ...(isCa ? [extension(Extension.basicConstraints, sequence(TRUE), TRUE)] : []),
    ...(names.length === 0 ? [] : [extension(Extension.subjectAltName, sequence(...names.map(nameOf)))]),
  ];
  const now = Date.now();
  return createCertificate({
    from: new Date(now - DAY_MS),
    to: new Date(now + 365 * DAY_MS),
    ...contents,
    serial: ++serial,
    extensions,
  });
}

const extension = (id: number, value: Buffer, critical: Uint8Array = new Uint8Array()): Buffer =>
  sequence(der(Tag.objectId, [0x55, 0x1d, id]), critical, der(Tag.octetString, value));

const idOf = (key: KeyObject): Buffer =>
  createHash('sha1')
    .update(key.export({ type: 'spki', format: 'der' }))
    .digest();

const pem = (key: KeyObject): string => key.export({ type: 'pkcs8', format: 'pem' }) as string;

/** The tags of DNS names and addresses in a subjectAltName. */
const nameOf = (name: string): Buffer =>
  isIPv4(name) ? der(0x87, name.split('.').map(Number)) : der(0x82, Buffer.from(name));
