import { expect, test } from 'vitest';
import { readHalf } from '../../../../../../src/broker/sending/transactions/state/half-batch.ts';
import { Property, writeProperty } from '../../../../../../src/protocol/properties.ts';
import { encodeBatch } from '../../../../../../src/protocol/record-batch-encoder.ts';

function property(name: string, value: string): Uint8Array {
  const bytes = Buffer.alloc(256);
  return bytes.subarray(0, writeProperty(bytes, 0, name, value));
}

function half(...properties: Uint8Array[]): Uint8Array {
  const header = { producerId: 1, producerEpoch: 0, firstSequence: 0, idHigh: new Uint8Array(8), idLow: 0 };
  return encodeBatch([{ body: new Uint8Array(8), bornTimeMs: 1, properties: Buffer.concat(properties) }], header).bytes;
}

const GROUP = property(Property.producerGroup, 'g');
const IMMUNITY = property(Property.checkImmunitySeconds, '7');
const OTHER = property('a', 'b');
const TOO_LONG = Uint8Array.of(1, 255, 0);

// Replicas of all releases must decide alike at apply.
test.each<[string, Uint8Array[], unknown]>([
  ['a group', [OTHER, GROUP], { producerGroup: 'g', checkImmunityMs: null, delay: null }],
  ['no group', [OTHER], 'BAD_REQUEST'],
  ['malformed bytes before the group', [TOO_LONG, GROUP], 'CORRUPT_BATCH'],
  ['malformed bytes that may hide the first wait', [GROUP, TOO_LONG], 'CORRUPT_BATCH'],
  ['a stray byte that may hide the first wait', [GROUP, Uint8Array.of(0)], 'CORRUPT_BATCH'],
  [
    'malformed bytes after both',
    [GROUP, IMMUNITY, TOO_LONG],
    { producerGroup: 'g', checkImmunityMs: 7_000, delay: null },
  ],
  ['an empty group before malformed bytes', [property(Property.producerGroup, ''), TOO_LONG], 'BAD_REQUEST'],
])('a half message with %s', (_, properties, expected) => {
  expect(readHalf(half(...properties))).toEqual(expected);
});

test('the group is read again when the memory of a batch is reused', () => {
  const batch = half(property(Property.producerGroup, 'first'));
  readHalf(batch);
  batch.set(half(property(Property.producerGroup, 'other')));
  expect(readHalf(batch)).toMatchObject({ producerGroup: 'other' });
});
