import { expect, test, vi } from 'vitest';
import { AntiEntropy, type AntiEntropyPorts } from '../../../src/routing/anti-entropy.ts';
import { ByteReader, type ByteWriter } from '../../../src/routing/byte-cursor.ts';
import { Fingerprints } from '../../../src/routing/fingerprints.ts';
import { FakeClock } from '../../tools/support/fake-clock.ts';

const MAX_QUEUED_ROWS = 8_192;
const PEER = { host: 'b', port: 1 };

/** A broker with `rows` rows gets the digest of one that has only these ids. */
function compared(rows: number, ...ids: number[]) {
  const fingerprints = new Fingerprints();
  for (let i = 0; i < rows; i++) fingerprints.set(`row-${i}`, Uint8Array.of(1), 0);
  const lookups = vi.spyOn(fingerprints, 'keyOf');
  const sentRows = new Set<string>();
  const wanted: number[] = [];
  const ports: AntiEntropyPorts = {
    begin: (type) => ({ u48: (id: number) => type === 'want' && wanted.push(id) }) as unknown as ByteWriter,
    capacity: () => 1_000,
    admits: () => true,
    item: () => undefined,
    send: () => undefined,
    itemsOf: (key) => {
      sentRows.add(key);
      return [];
    },
  };
  const digest = Buffer.alloc(14 * (1 + ids.length) + 10 * ids.length);
  // The first range has all own rows, and each id follows in a range of its own.
  digest.writeUIntLE(2 ** 48 - 1, 6, 6);
  ids.forEach((id, i) => {
    const at = 14 + 24 * i;
    for (const [offset, value] of [
      [0, id],
      [6, id + 1],
      [14, id],
    ] as const)
      digest.writeUIntLE(value, at + offset, 6);
    digest.writeUInt16LE(1, at + 12);
  });
  const clock = new FakeClock();
  const antiEntropy = new AntiEntropy(clock, fingerprints, ports);
  antiEntropy.onDigest(new ByteReader(digest), PEER);
  clock.advance(1_000);
  return { lookups: lookups.mock.calls.length, sent: sentRows.size, dropped: antiEntropy.dropped, wanted };
}

test('a broker without rows gets as many as can be queued', () => {
  expect(compared(MAX_QUEUED_ROWS)).toMatchObject({ sent: MAX_QUEUED_ROWS, dropped: 0 });
});

test('the comparison stops at the first row that cannot be queued, and still asks for the rows of later ranges', () => {
  expect(compared(2 * MAX_QUEUED_ROWS, 7)).toEqual({
    lookups: MAX_QUEUED_ROWS + 1,
    sent: MAX_QUEUED_ROWS,
    dropped: 1,
    wanted: [7],
  });
});
