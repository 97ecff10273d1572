import { type KeyObject, sign } from 'node:crypto';

const COMMON_NAME = [0x55, 4, 3];
const ECDSA_WITH_SHA256 = [0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2];

export interface CertificateContents {
  readonly subject: string;
  readonly publicKey: KeyObject;
  readonly issuer: string;
  /** A P-256 key. */
  readonly issuerKey: KeyObject;
  readonly from: Date;
  /** Before 2050. */
  readonly to: Date;
  readonly serial: number;
  /** Encoded extensions. */
  readonly extensions?: readonly Uint8Array[];
}

/** Creates an X.509 certificate (RFC 5280), which Node.js can only read. @returns a PEM text */
export function createCertificate(contents: CertificateContents): string {
  const { subject, publicKey, issuer, issuerKey, from, to, serial, extensions = [] } = contents;
  const algorithm = sequence(der(Tag.objectId, ECDSA_WITH_SHA256));
  const signed = sequence(
    der(Tag.context0, der(Tag.integer, [2])),
    der(Tag.integer, [serial & 0x7f]),
    algorithm,
    commonName(issuer),
    sequence(time(from), time(to)),
    commonName(subject),
    publicKey.export({ type: 'spki', format: 'der' }),
    ...(extensions.length === 0 ? [] : [der(Tag.context3, sequence(...extensions))]),
  );
  const certificate = sequence(signed, algorithm, der(Tag.bitString, [0], sign('sha256', signed, issuerKey)));
  const lines = certificate.toString('base64').replace(/.{64}(?=.)/g, '$&\n');
  return `-----BEGIN CERTIFICATE-----\n${lines}\n-----END CERTIFICATE-----\n`;
}

export const Tag = {
  boolean: 1,
  integer: 2,
  bitString: 3,
  octetString: 4,
  objectId: 6,
  utf8String: 12,
  utcTime: 0x17,
  sequence: 0x30,
  set: 0x31,
  context0: 0xa0,
  context3: 0xa3,
} as const;

function lengthBytes(length: number): number[] {
  if (length < 0x80) return [length];
  if (length < 0x100) return [0x81, length];
  return [0x82, length >> 8, length & 0xff];
}

/** Encodes one value of DER: tag, length, parts. Values of 64 KiB or more are not supported. */
export function der(tag: number, ...parts: readonly (Uint8Array | readonly number[])[]): Buffer {
  const body = Buffer.concat(parts.map((part) => Uint8Array.from(part)));
  return Buffer.concat([Uint8Array.of(tag, ...lengthBytes(body.length)), body]);
}

export const sequence = (...parts: readonly Uint8Array[]): Buffer => der(Tag.sequence, ...parts);

const commonName = (name: string): Buffer =>
  sequence(der(Tag.set, sequence(der(Tag.objectId, COMMON_NAME), der(Tag.utf8String, Buffer.from(name)))));

/** `YYMMDDhhmmssZ` */
const time = (date: Date): Buffer =>
  der(Tag.utcTime, Buffer.from(`${date.toISOString().replace(/\D/g, '').slice(2, 14)}Z`));
