import { crc32 as ofNode } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { crc32, fastestCrc32 } from '../../../src/base/crc.ts';
import { nodeRefusal, OLDEST_BROKER_NODE, OLDEST_CLIENT_NODE } from '../../../src/base/oldest-node.ts';

describe('what depends on the machine', () => {
  test('CRC-32 without the native package is the same, in one piece and in two', () => {
    const missing = (): never => {
      throw new Error('Cannot find native binding');
    };
    const bytes = Buffer.from('The same bytes have the same checksum on each machine.');
    for (const other of [fastestCrc32(missing, ofNode), fastestCrc32(missing, undefined)]) {
      expect(other(bytes)).toBe(crc32(bytes));
      expect(other(bytes.subarray(20), other(bytes.subarray(0, 20)))).toBe(crc32(bytes));
      expect(crc32(bytes.subarray(20), crc32(bytes.subarray(0, 20)))).toBe(crc32(bytes));
    }
    expect(fastestCrc32(missing, ofNode)).toBe(ofNode);
  });

  test.for<[string, string | null, string | null]>([
    ['20.20.2', '22.15', '24.9'],
    ['22.2.0', '22.15', '24.9'],
    ['22.14.0', '22.15', '24.9'],
    ['22.15.0', null, '24.9'],
    ['23.7.0', '23.8', '24.9'],
    ['23.11.1', null, '24.9'],
    ['24.8.0', null, '24.9'],
    ['24.9.0', null, null],
    ['24.21.0', null, null],
    ['25.0.0-nightly', null, null],
  ])('on Node %s, the client asks for %s and a broker for %s', ([version, ...needed]) => {
    expect([OLDEST_CLIENT_NODE, OLDEST_BROKER_NODE].map((oldest) => nodeRefusal(version, oldest))).toEqual(
      needed.map((oldest) => oldest && `needs Node ${oldest} or newer; this is Node ${version}`),
    );
  });
});
