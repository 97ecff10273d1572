import { decodePem, type NamedPem, readCertificates, readKeyPair } from '../../base/key-pair.ts';
import type { BrokerConfig } from '../../config.ts';
import type { Timer } from '../../io/clock.ts';
import type { Disk } from '../../io/disk.ts';
import type { Io } from '../../io/io.ts';
import type { TlsKeys } from '../../io/net.ts';
import { checkTlsKeys } from '../../io/node/tls-port.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import { readSettingFile } from './setting-file.ts';

/** Time between two reads of the files. */
const REREAD_MS = 30_000;
/** Age before the expiry from which a certificate is reported, once a day. */
const EXPIRES_SOON_MS = 14 * 86_400_000;
const DAY_MS = 86_400_000;
const MAX_FILE_BYTES = 1024 * 1024;

type Files = Pick<BrokerConfig, 'tlsCertFile' | 'tlsKeyFile' | 'tlsClientCaFile'>;

interface Loaded {
  readonly keys: TlsKeys;
  /** Expiry of the certificate or, if one of them expires earlier, of an intermediate CA. */
  readonly expiresMs: number;
  readonly names: string;
}

/**
 * The certificate of one replica. Its files are read again every 30 s. A pair that does not match is reported, and the
 * former one stays in use. Open connections keep the certificate with which they began.
 */
export class CertificateFiles {
  readonly #files: Files;
  readonly #io: Pick<Io, 'clock' | 'disk'>;
  readonly #event: ReportEvent;
  #loaded: Loaded;
  #reportedMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | null = null;
  #closed = false;

  private constructor(files: Files, io: Pick<Io, 'clock' | 'disk'>, event: ReportEvent, loaded: Loaded) {
    this.#files = files;
    this.#io = io;
    this.#event = event;
    this.#loaded = loaded;
    this.#report(loaded);
    this.#arm();
  }

  /** @throws Error that names the file and the remedy */
  static async open(files: Files, io: Pick<Io, 'clock' | 'disk'>, event: ReportEvent): Promise<CertificateFiles> {
    return new CertificateFiles(files, io, event, await load(files, io.disk));
  }

  /** The keys in use. Another object means other keys. */
  get keys(): TlsKeys {
    return this.#loaded.keys;
  }

  get expiresMs(): number {
    return this.#loaded.expiresMs;
  }

  close(): void {
    this.#closed = true;
    if (this.#timer !== null) this.#io.clock.clearTimer(this.#timer);
  }

  #arm(): void {
    this.#timer = this.#io.clock.setTimer(REREAD_MS, () => {
      void this.#reread().then(() => {
        if (!this.#closed) this.#arm();
      });
    });
  }

  async #reread(): Promise<void> {
    try {
      const loaded = await load(this.#files, this.#io.disk);
      if (!sameKeys(loaded.keys, this.#loaded.keys)) {
        this.#loaded = loaded;
        this.#report(loaded);
      }
    } catch (error) {
      this.#event('certificate refused', { reason: (error as Error).message, inUse: 'the former certificate' });
    }
    this.#watchExpiry();
  }

  #report({ expiresMs, names }: Loaded): void {
    this.#event('certificate loaded', {
      file: this.#files.tlsCertFile,
      names,
      expires: new Date(expiresMs).toISOString(),
    });
    this.#reportedMs = Number.NEGATIVE_INFINITY;
    this.#watchExpiry();
  }

  #watchExpiry(): void {
    const nowMs = this.#io.clock.wallMs();
    const { expiresMs } = this.#loaded;
    if (expiresMs - nowMs > EXPIRES_SOON_MS || nowMs - this.#reportedMs < DAY_MS) return;
    this.#reportedMs = nowMs;
    const days = Math.floor((expiresMs - nowMs) / DAY_MS);
    this.#event('certificate expires', {
      file: this.#files.tlsCertFile,
      expires: new Date(expiresMs).toISOString(),
      days,
    });
  }
}

const sameKeys = (a: TlsKeys, b: TlsKeys): boolean => a.cert === b.cert && a.key === b.key && a.clientCa === b.clientCa;

async function load({ tlsCertFile, tlsKeyFile, tlsClientCaFile }: Files, disk: Disk): Promise<Loaded> {
  const cert = await readPemFile(disk, 'tlsCertFile', tlsCertFile);
  const key = tlsKeyFile === '' ? cert : await readPemFile(disk, 'tlsKeyFile', tlsKeyFile);
  const certificates = readKeyPair(cert, key);
  const clientCa = tlsClientCaFile === '' ? null : await readPemFile(disk, 'tlsClientCaFile', tlsClientCaFile);
  if (clientCa !== null) readCertificates(clientCa);
  const keys = { cert: cert.text, key: key.text, ...(clientCa === null ? {} : { clientCa: clientCa.text }) };
  try {
    checkTlsKeys(keys);
  } catch (error) {
    throw new Error(`${cert.name} cannot be used for TLS: ${(error as Error).message}`);
  }
  return {
    keys,
    expiresMs: Math.min(...certificates.map(({ validToDate }) => validToDate.getTime())),
    names: certificates[0].subjectAltName ?? '',
  };
}

/** @throws Error that names the setting, the file and the remedy; ReadFailed */
export async function readPemFile(disk: Disk, setting: string, path: string): Promise<NamedPem> {
  return { name: `${setting} ${path}`, text: decodePem(await readSettingFile(disk, setting, path, MAX_FILE_BYTES)) };
}
