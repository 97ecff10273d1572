import { expect, test } from 'vitest';
import { bindTo, plainAddress } from '../../../src/io/node/any-address.ts';

const binding =
  (code: string, tried: string[]) =>
  async (host: string): Promise<string> => {
    tried.push(host);
    if (host.includes(':')) throw Object.assign(new Error(code), { code });
    return host;
  };

test('a machine without IPv6 binds to every IPv4 address instead', async () => {
  const tried: string[] = [];
  expect(await bindTo('::', binding('EAFNOSUPPORT', tried))).toBe('0.0.0.0');
  expect(tried).toEqual(['::', '0.0.0.0']);
});

test('a port that is taken and an address that the machine does not have are errors', async () => {
  await expect(bindTo('::', binding('EADDRINUSE', []))).rejects.toThrow('EADDRINUSE');
  await expect(bindTo('fd00::7', binding('EADDRNOTAVAIL', []))).rejects.toThrow('EADDRNOTAVAIL');
});

test('an IPv4 address stays one on a socket for both families', () => {
  expect(['::ffff:10.0.0.1', '::1', '10.0.0.1', '::ffff:a00:1'].map(plainAddress)).toEqual([
    '10.0.0.1',
    '::1',
    '10.0.0.1',
    '::ffff:a00:1',
  ]);
});
