import { crc32 as ofNode } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import manifest from '../../../package.json' with { type: 'json' };
import { crc32, fastestCrc32 } from '../../../src/base/crc.ts';
import { nodeRefusal, OLDEST_NODE } from '../../../src/base/oldest-node.ts';

describe('what depends on the machine', () => {
  test('CRC-32 without the native package is the same, in one piece and in two', () => {
    const missing = (): never => {
      throw new Error('Cannot find native binding');
    };
    const bytes = Buffer.from('The same bytes have the same checksum on each machine.');
    const other = fastestCrc32(missing);
    expect(other).toBe(ofNode);
    expect(other(bytes)).toBe(crc32(bytes));
    expect(other(bytes.subarray(20), other(bytes.subarray(0, 20)))).toBe(crc32(bytes));
    expect(crc32(bytes.subarray(20), crc32(bytes.subarray(0, 20)))).toBe(crc32(bytes));
  });

  test.for(['22.15.0', '24.21.0', '25.9.0', '26.0.0', '26.6.1'])('Node %s is refused', (version) => {
    expect(nodeRefusal({ node: version })).toBe(`needs Node 26.7 or newer; this is Node ${version}`);
  });

  test.for(['26.7.0', '26.10.0', '27.0.0-nightly'])('Node %s is admitted', (version) => {
    expect(nodeRefusal({ node: version })).toBeNull();
  });

  test('Deno is admitted from the Node that the client needs', () => {
    expect(nodeRefusal({ node: '26.5.1', deno: '2.9.11' })).toBeNull();
    expect(nodeRefusal({ node: '24.2.0', deno: '2.5.0' })).toBe('needs Node 26.1 or newer; this is Node 24.2.0');
  });

  test('package.json asks for the same Node', () => {
    expect(manifest.engines.node).toBe(`>=${OLDEST_NODE}`);
    expect(manifest.devEngines.runtime.version).toBe(manifest.engines.node);
  });
});
