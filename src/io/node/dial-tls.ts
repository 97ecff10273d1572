import { type ConnectionOptions, createSecureContext, type SecureContext } from 'node:tls';
import { isDeepStrictEqual } from 'node:util';
import { decodePem, type NamedPem, readCertificates, readKeyPair } from '../../base/key-pair.ts';
import { readBoundedFile } from './bounded-file.ts';

/** A PEM text, or the path of a file that contains one. */
export type PemSource = string | Uint8Array;

export interface DialTlsOptions {
  readonly ca?: PemSource | readonly PemSource[];
  readonly cert?: PemSource;
  readonly key?: PemSource;
  readonly passphrase?: string;
  readonly servername?: string;
  /** Trusts each certificate in `ca` by itself, also if it is neither a CA nor signed by itself. */
  readonly isPartialChainTrusted?: boolean;
}

interface Texts {
  readonly ca: readonly NamedPem[];
  readonly cert: NamedPem | null;
  readonly key: NamedPem | null;
}

/**
 * TLS of a process that dials: whom it trusts, and its own certificate. Files are read again at each dial, since they
 * may be renewed.
 */
export class DialTls {
  readonly #options: DialTlsOptions;
  readonly #caName: string;
  #texts: Texts;
  #context: SecureContext | null;

  /** @param caName name of the option `ca` in errors @throws Error that names the option, the file and the remedy */
  constructor(options: DialTlsOptions = {}, caName = 'tls.ca') {
    this.#options = options;
    this.#caName = caName;
    this.#texts = this.#read();
    this.#context = this.#contextOf(this.#texts);
  }

  /** For tls.connect(). */
  options(): ConnectionOptions {
    this.#reread();
    const { servername } = this.#options;
    return {
      ...(this.#context === null ? {} : { secureContext: this.#context }),
      ...(servername === undefined ? {} : { servername }),
    };
  }

  #reread(): void {
    try {
      const texts = this.#read();
      // A broker runs this for each relay, and the CAs of Node.js have 200 KB: the texts must not be copied.
      if (isDeepStrictEqual(texts, this.#texts)) return;
      this.#context = this.#contextOf(texts);
      this.#texts = texts;
    } catch {
      // The files may be just being replaced. Until the next dial, the former ones stay in use.
    }
  }

  #read(): Texts {
    const { ca, cert, key } = this.#options;
    const cas = listOf(ca);
    // Without this check, the client would trust the CAs of Node.js, which the caller has meant to replace.
    if (ca !== undefined && cas.length === 0)
      throw new Error(`${this.#caName} is an empty list: give at least one CA, or leave the option out`);
    return {
      ca: cas.map((each) => readPem(this.#caName, each)),
      cert: cert === undefined ? null : readPem('tls.cert', cert),
      key: key === undefined ? null : readPem('tls.key', key),
    };
  }

  /** @returns null for Node's default: the CAs of its own list and of NODE_EXTRA_CA_CERTS, and no certificate */
  #contextOf({ ca, cert, key }: Texts): SecureContext | null {
    const { passphrase, isPartialChainTrusted = false } = this.#options;
    for (const each of ca) readCertificates(each);
    if ((cert === null) !== (key === null))
      throw new Error('tls.cert and tls.key belong together: give both or neither');
    if (cert !== null && key !== null) readKeyPair(cert, key, passphrase);
    if (ca.length === 0 && cert === null) return null;
    return createSecureContext({
      ...(ca.length === 0 ? {} : { ca: ca.map(({ text }) => text) }),
      ...(cert === null || key === null ? {} : { cert: cert.text, key: key.text }),
      ...(passphrase === undefined ? {} : { passphrase }),
      allowPartialTrustChain: isPartialChainTrusted,
    });
  }
}

function readPem(name: string, source: PemSource): NamedPem {
  if (typeof source !== 'string') return { name, text: decodePem(source) };
  if (source.includes('-----BEGIN')) return { name, text: source };
  try {
    return { name: `${name} ${source}`, text: decodePem(readBoundedFile(source)) };
  } catch (error) {
    throw new Error(
      `${name} ${JSON.stringify(source)} is neither a PEM text nor a file that can be read: ${(error as Error).message}`,
    );
  }
}

function listOf(ca: PemSource | readonly PemSource[] | undefined): readonly PemSource[] {
  if (ca === undefined) return [];
  return typeof ca === 'string' || ca instanceof Uint8Array ? [ca] : ca;
}
