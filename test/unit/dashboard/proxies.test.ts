import { expect, test } from 'vitest';
import { resolveConfig } from '../../../src/config.ts';
import { TrustedProxies } from '../../../src/dashboard/http/proxies.ts';

const proxies = new TrustedProxies(['10.0.0.0/8', '::1']);
const from = (address: string) => ({ address, isEncrypted: false });

test.each([
  ['a sender that is not trusted', '192.0.2.1:5000', '198.51.100.7', '192.0.2.1:5000'],
  ['a proxy without the header', '10.0.0.1:5000', undefined, '10.0.0.1:5000'],
  ['one proxy', '10.0.0.1:5000', '198.51.100.7', '198.51.100.7:0'],
  ['entries that the browser wrote', '10.0.0.1:5000', '10.9.9.9, 203.0.113.1, 198.51.100.7', '198.51.100.7:0'],
  ['two proxies', '[::1]:5000', '203.0.113.1,198.51.100.7 , 10.0.0.2', '198.51.100.7:0'],
  ['a browser inside the trusted network', '10.0.0.1:5000', '10.0.0.9', '10.0.0.9:0'],
  ['a port', '10.0.0.1:5000', '198.51.100.7:4711', '198.51.100.7:0'],
  ['IPv6', '10.0.0.1:5000', '2001:DB8::1', '[2001:db8::1]:0'],
  ['IPv6 with a port', '10.0.0.1:5000', '[2001:db8::1]:4711', '[2001:db8::1]:0'],
  ['IPv4 as IPv6', '10.0.0.1:5000', '::ffff:198.51.100.7', '198.51.100.7:0'],
  ['text that is no address', '10.0.0.1:5000', '198.51.100.7, unknown', '10.0.0.1:5000'],
  ['a socket that has closed', 'unknown', '198.51.100.7', 'unknown'],
])("the browser's address with %s", (_, peer, header, address) => {
  expect(proxies.browserOf(from(peer), { 'x-forwarded-for': header }).address).toBe(address);
});

test('only a trusted proxy can say that the browser has TLS', () => {
  const headers = { 'x-forwarded-proto': 'https' };
  expect(['10.0.0.1:1', '192.0.2.1:1'].map((peer) => proxies.browserOf(from(peer), headers).isEncrypted)).toEqual([
    true,
    false,
  ]);
});

test('the setting takes addresses and networks as text or as a list, and names a wrong entry', () => {
  const read = (trustedProxies: unknown): string => resolveConfig({ file: { trustedProxies } }).trustedProxies;
  expect([read(' 10.0.0.0/8, ::1 '), read(['10.0.0.0/8', '::1'])]).toEqual(['10.0.0.0/8,::1', '10.0.0.0/8,::1']);
  for (const wrong of ['nginx', '10.0.0.1:443', '10.0.0.0/33', '*'])
    expect(() => read(`::1,${wrong}`)).toThrow(`${wrong} is neither`);
});
