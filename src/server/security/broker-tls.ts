import { generateKeyPairSync } from 'node:crypto';
import { createCertificate } from '../../base/certificate.ts';
import type { BrokerConfig } from '../../config.ts';
import type { Io } from '../../io/io.ts';
import type { PortTls, TlsKeys } from '../../io/net.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import { CertificateFiles } from './certificate-files.ts';

/** Ports that can have TLS, as labels of metrics. */
export type TlsPortName = 'client' | 'peer' | 'admin';

/** Connections without TLS on one port, since the start. */
export interface PlainCounts {
  open: number;
  accepted: number;
}

type TlsSettings = Pick<
  BrokerConfig,
  'tlsCertFile' | 'tlsKeyFile' | 'tlsClientCaFile' | 'clientTls' | 'peerTls' | 'adminTls'
>;

/** TLS of one replica: its keys, and counts of the connections without TLS. */
export class BrokerTls {
  readonly #settings: TlsSettings;
  readonly #event: ReportEvent;
  /** null: no file is named. */
  readonly certificate: CertificateFiles | null;
  /** By port; ports without TLS are missing. */
  readonly plainCounts = new Map<TlsPortName, PlainCounts>();

  private constructor(settings: TlsSettings, event: ReportEvent, certificate: CertificateFiles | null) {
    this.#settings = settings;
    this.#event = event;
    this.certificate = certificate;
  }

  /** @throws Error that names the file and the remedy */
  static async open(settings: TlsSettings, io: Pick<Io, 'clock' | 'disk'>, event: ReportEvent): Promise<BrokerTls> {
    return new BrokerTls(
      settings,
      event,
      settings.tlsCertFile === '' ? null : await CertificateFiles.open(settings, io, event),
    );
  }

  /** TLS for one port; call it once for each. @returns undefined if the port has none */
  port(name: TlsPortName): PortTls | undefined {
    const mode = this.#settings[`${name}Tls`];
    if (mode === 'off') return undefined;
    const counts: PlainCounts = { open: 0, accepted: 0 };
    this.plainCounts.set(name, counts);
    return {
      mode,
      keys: this.#keysOf(name),
      acceptedPlain: () => {
        counts.open++;
        counts.accepted++;
        return () => {
          counts.open--;
        };
      },
      refused: (address, reason) => this.#event('connection refused', { port: name, address, reason }),
    };
  }

  /**
   * Keys for a port whose clients do not check certificates: the broker's own ones or, without a certificate, ones made
   * for this purpose.
   */
  anyKeys(): () => TlsKeys {
    return this.#keysOf('client');
  }

  close(): void {
    this.certificate?.close();
  }

  #keysOf(name: TlsPortName): () => TlsKeys {
    const { certificate } = this;
    // Replicas prove themselves with the peer secret. So their certificates need no CA, no names and no renewal.
    if (name === 'peer' || certificate === null) {
      const keys = ownKeys();
      return () => keys;
    }
    return () => certificate.keys;
  }
}

/** Creates a key and a certificate that is signed with it. */
function ownKeys(): TlsKeys {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const from = new Date('2000-01-01');
  const to = new Date('2049-12-31');
  const cert = createCertificate({
    subject: 'ledgermq',
    publicKey,
    issuer: 'ledgermq',
    issuerKey: privateKey,
    from,
    to,
    serial: 1,
  });
  return { cert, key: privateKey.export({ type: 'pkcs8', format: 'pem' }) as string };
}
