import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { CertificateFiles } from '../../../../src/server/security/certificate-files.ts';
import { authority, type CertificateOptions } from '../../../tools/support/certificates.ts';
import { FakeClock } from '../../../tools/support/fake-clock.ts';
import { tempDisk } from '../../../tools/support/temp-disk.ts';

const DAY_MS = 86_400_000;
const ca = authority();

class Files {
  readonly clock = new FakeClock();
  readonly disk = tempDisk();
  readonly events: [name: string, fields: Readonly<Record<string, string | number>>][] = [];
  readonly settings = { tlsCertFile: this.path('tls.crt'), tlsKeyFile: this.path('tls.key'), tlsClientCaFile: '' };

  path(name: string): string {
    return join(this.disk.directory, name);
  }

  issue(options: CertificateOptions = {}): { cert: string; key: string } {
    return ca.issue({ names: ['localhost'], to: this.inDays(365), ...options });
  }

  inDays(days: number): Date {
    return new Date(this.clock.wallMs() + days * DAY_MS);
  }

  write({ cert, key }: { cert?: string | Uint8Array; key?: string | Uint8Array }): void {
    if (cert !== undefined) writeFileSync(this.settings.tlsCertFile, cert);
    if (key !== undefined) writeFileSync(this.settings.tlsKeyFile, key);
  }

  open(settings = this.settings): Promise<CertificateFiles> {
    const io = { clock: this.clock, disk: this.disk.disk };
    return CertificateFiles.open(settings, io, (name, fields) => this.events.push([name, fields]));
  }

  /** Lets time pass until the files have been read again. @returns the events since the last call */
  async reread(): Promise<string[]> {
    this.events.length = 0;
    this.clock.advance(30_000);
    while (this.clock.timers === 0) await new Promise(setImmediate);
    return this.events.map(([name, { reason = '' }]) => `${name} ${reason}`.trim());
  }
}

test('a renewed certificate is used once both files belong together', async () => {
  const files = new Files();
  const [first, second] = [files.issue(), files.issue()];
  files.write(first);
  const tls = await files.open();
  expect(await files.reread()).toEqual([]);
  files.write({ cert: second.cert });
  expect(await files.reread()).toEqual([
    expect.stringMatching(/^certificate refused .*tls.key and .*tls.crt do not match/),
  ]);
  expect(tls.keys).toEqual(first);
  files.write({ key: second.key });
  expect(await files.reread()).toEqual(['certificate loaded']);
  expect(tls.keys).toEqual(second);
  rmSync(files.settings.tlsKeyFile);
  expect(await files.reread()).toEqual([
    expect.stringMatching(/^certificate refused tlsKeyFile .*: there is no such file/),
  ]);
  expect(tls.keys).toEqual(second);
  tls.close();
  expect(files.clock.timers).toBe(0);
});

test('a certificate is reported once a day from 14 days before it or its CA expires', async () => {
  const files = new Files();
  const between = ca.intermediate('Between', { to: files.inDays(14.6) });
  const { cert, key } = between.issue({ names: ['localhost'], to: files.inDays(100) });
  files.write({ cert: cert + between.cert, key });
  const tls = await files.open();
  expect(tls.expiresMs).toBe(Math.floor(files.inDays(14.6).getTime() / 1000) * 1000);
  for (let half = 0; half < 6; half++) {
    files.clock.advance(DAY_MS / 2);
    while (files.clock.timers === 0) await new Promise(setImmediate);
  }
  const days = files.events.filter(([name]) => name === 'certificate expires').map((event) => event[1]['days']);
  expect(days).toEqual([13, 12, 11]);
});

const pair = ca.issue();
const other = ca.issue();
const encrypted = '-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIIB\n-----END ENCRYPTED PRIVATE KEY-----\n';
test.each([
  [
    'a missing file',
    { key: pair.key },
    /^tlsCertFile \S+tls.crt cannot be read: there is no such file; correct the path$/,
  ],
  ['files that do not match', { cert: pair.cert, key: other.key }, /^tlsKeyFile \S+ and tlsCertFile \S+ do not match/],
  ['swapped files', { cert: pair.key, key: pair.cert }, /^tlsCertFile \S+ has a private key, but no certificate/],
  ['two certificates', { cert: pair.cert, key: pair.cert }, /^tlsKeyFile \S+ has a certificate, but no private key/],
  ['the certificate of the CA first', { cert: ca.cert + pair.cert, key: pair.key }, /wrong order/],
  ['a passphrase', { cert: pair.cert, key: encrypted }, /protected by a passphrase: .*openssl pkey/],
  [
    'DER',
    { cert: Uint8Array.of(0x30, 0x82, 0xff, 0xfe), key: pair.key },
    /no certificate in PEM form .*openssl x509 -inform der/,
  ],
  ['a cut file', { cert: pair.cert.replace(/.{64}\n/, ''), key: pair.key }, /has a damaged certificate/],
])('the start fails with %s, and says what to do', async (_what, contents, told) => {
  const files = new Files();
  files.write(contents);
  await expect(files.open()).rejects.toThrow(told);
});

test('files from Windows, and one file with both, are read', async () => {
  const files = new Files();
  const { cert, key } = files.issue();
  files.write({ cert: `\uFEFF${`${key}${cert}`.replaceAll('\n', '\r\n')}` });
  const tls = await files.open({ ...files.settings, tlsKeyFile: '' });
  expect(files.events.map(([name]) => name)).toEqual(['certificate loaded']);
  tls.close();
});
