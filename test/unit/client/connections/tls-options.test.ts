import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, test, vi } from 'vitest';
import { LedgerClient } from '../../../../src/client/ledger-client.ts';
import type { ClientTlsOptions } from '../../../../src/client/options.ts';
import { DialTls } from '../../../../src/io/node/dial-tls.ts';
import { NodeNet } from '../../../../src/io/node/net.ts';
import { authority } from '../../../tools/support/certificates.ts';
import { NotedPortTls } from '../../../tools/support/port-tls.ts';
import { tempDisk } from '../../../tools/support/temp-disk.ts';

const ca = authority();
const own = ca.issue();
afterEach(() => vi.unstubAllEnvs());

test.each<[string, string, ClientTlsOptions, RegExp]>([
  [
    'options without an endpoint that uses TLS',
    'ws://a:1',
    { ca: ca.cert },
    /the option tls needs an endpoint that begins with wss:/,
  ],
  ['a key of another certificate', 'wss://a:1', { cert: own.cert, key: ca.key }, /tls.key and tls.cert do not match/],
  ['a certificate without its key', 'wss://a:1', { cert: own.cert }, /tls.cert and tls.key belong together/],
  ['a missing file', 'wss://a:1', { ca: '/no/such.pem' }, /tls.ca "\/no\/such.pem" is neither a PEM text nor a file/],
  ['a key as CA', 'wss://a:1', { ca: Buffer.from(ca.key) }, /tls.ca has a private key, but no certificate/],
  ['an empty list of CAs', 'wss://a:1', { ca: [] }, /tls.ca is an empty list/],
])('a client refuses %s', (_what, endpoints, tls, told) => {
  expect(() => new LedgerClient({ endpoints, tls })).toThrow(told);
});

test('LEDGERMQ_CA_FILE counts only for endpoints with TLS, and if the program gives no CA', async () => {
  vi.stubEnv('LEDGERMQ_CA_FILE', '/no/such.pem');
  await new LedgerClient({ endpoints: 'ws://127.0.0.1:1', logger: false }).close();
  await new LedgerClient({ endpoints: 'wss://127.0.0.1:1', tls: { ca: ca.cert }, logger: false }).close();
  expect(() => new LedgerClient({ endpoints: 'wss://127.0.0.1:1' })).toThrow(/LEDGERMQ_CA_FILE "\/no\/such.pem"/);
});

test('a client reads a changed CA file at its next connect, and keeps the former one while the file is damaged', async () => {
  const file = join(tempDisk().directory, 'ca.pem');
  const next = authority('Next CA');
  const port = new NotedPortTls('required', ca.issue({ names: ['127.0.0.1'] }));
  const listener = await new NodeNet({ clients: port }).listenFrames('127.0.0.1', 0, 100, () => ({
    onFrame: () => undefined,
    onClose: () => undefined,
  }));
  writeFileSync(file, ca.cert);
  const net = new NodeNet({}, new DialTls({ ca: file }));
  const connects = (): Promise<boolean> =>
    new Promise((resolve) => {
      net.dialFrames(`wss://127.0.0.1:${listener.port}`, 100, {
        onOpen: (connection) => {
          resolve(true);
          connection.destroy();
        },
        onFrame: () => undefined,
        onClose: () => resolve(false),
      });
    });
  expect(await connects()).toBe(true);
  writeFileSync(file, 'half a fi');
  expect(await connects()).toBe(true);
  port.current = next.issue({ names: ['127.0.0.1'] });
  expect(await connects()).toBe(false);
  writeFileSync(file, ca.cert + next.cert);
  expect(await connects()).toBe(true);
  await listener.close();
});
