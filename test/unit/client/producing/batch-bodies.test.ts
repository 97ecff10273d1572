import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { BatchBodies } from '../../../../src/client/producing/batch-bodies.ts';
import { BufferPool } from '../../../../src/client/producing/buffer-pool.ts';
import { OutBatch, PendingMessage } from '../../../../src/client/producing/out-batch.ts';
import { batchedSizeBound, encodeBatch } from '../../../../src/protocol/record-batch-encoder.ts';

const HEADER = { producerId: 1, producerEpoch: 0, firstSequence: 0, idHigh: new Uint8Array(8), idLow: 0 };
const KIND = { whole: false, oneWay: false, routeVersion: undefined, deferral: null };
const HEADROOM_BYTES = 60;

function pendingOf(body: Uint8Array, bornTimeMs = 0, tag?: string, keys?: readonly string[]): PendingMessage {
  const pending = new PendingMessage(body, bornTimeMs, tag, keys, undefined, undefined);
  pending.sizeBytes = batchedSizeBound(pending);
  return pending;
}

const fields = fc.record({
  sizeBytes: fc.oneof(fc.nat(100), fc.nat(20_000)),
  tag: fc.constantFrom(undefined, 'a', 'größe'),
  keys: fc.constantFrom(undefined, ['k'], ['ü'.repeat(200), 'k']),
});

test('a batch has the bytes of the calls, although its caller refills one buffer', async () => {
  const pool = new BufferPool();
  const refilled = Buffer.alloc(20_000);
  await fc.assert(
    fc.property(fc.array(fields, { minLength: 1, maxLength: 40, size: 'max' }), fc.nat(50_000), (all, expected) => {
      const bodies = new BatchBodies(pool, HEADROOM_BYTES, expected);
      const batch = new OutBatch(0, 1, KIND, bodies);
      for (const [n, { sizeBytes, tag, keys }] of all.entries())
        batch.add(pendingOf(refilled.fill(n).subarray(0, sizeBytes), n, tag, keys));
      refilled.fill(255);

      const given = all.map(({ sizeBytes, ...rest }, n) => ({
        ...rest,
        body: Buffer.alloc(sizeBytes, n),
        bornTimeMs: n,
      }));
      const { bytes } = encodeBatch(given, HEADER);
      const encoded = bodies.encode(batch.messages, HEADER);
      expect(encoded?.bytes.equals(bytes)).toBe(true);
      expect(encoded?.buffer.subarray(HEADROOM_BYTES).equals(bytes)).toBe(true);

      // A batch that is split, or gets another sequence, is encoded from the same bodies.
      expect(encodeBatch(batch.part(batch.messages).messages, HEADER).bytes.equals(bytes)).toBe(true);
      if (encoded !== null) pool.give(encoded.memory);
    }),
  );
});

test('memory that a socket may be reading is neither written again nor reused', () => {
  const pool = new BufferPool();
  const bodies = new BatchBodies(pool, HEADROOM_BYTES, 0);
  const batch = new OutBatch(0, 1, KIND, bodies);
  batch.add(pendingOf(new Uint8Array(10_000)));

  expect(bodies.encode(batch.messages, HEADER)).not.toBeNull();
  expect(bodies.encode(batch.messages, { ...HEADER, producerEpoch: 1 })).toBeNull();
  bodies.release();
  expect(pool.idleBytes).toBe(0);
});

test('a few small messages hold little memory, although the batch before them was large', () => {
  const bodies = new BatchBodies(new BufferPool(), HEADROOM_BYTES, 256 * 1_024);
  const batch = new OutBatch(0, 1, KIND, bodies);
  for (let n = 0; n < 3; n++) batch.add(pendingOf(new Uint8Array(50)));

  expect(bodies.encode(batch.messages, HEADER)?.memory.length).toBeLessThanOrEqual(2_048);
});

test('a batch of the expected size moves its bodies once, and a steady sender reuses its memory', () => {
  const pool = new BufferPool();
  const used = new Set<ArrayBufferLike>();
  for (let round = 0; round < 10; round++) {
    const messages = Array.from({ length: 240 }, () => pendingOf(new Uint8Array(1_024)));
    const bodies = new BatchBodies(pool, HEADROOM_BYTES, 240 * 1_024);
    const batch = new OutBatch(0, 1, KIND, bodies);
    for (const message of messages) {
      batch.add(message);
      used.add(message.body.buffer);
    }
    bodies.release();
  }

  expect(used.size).toBe(2);
});
