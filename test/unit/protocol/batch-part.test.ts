import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { bodiesWithin, partBytes, writePart } from '../../../src/protocol/batch-part.ts';
import { compressor, decompressBodies } from '../../../src/protocol/body-codecs.ts';
import { batchBodiesBytes, checkBatch, DEFAULT_BATCH_LIMITS } from '../../../src/protocol/record-batch.ts';
import { type BatchMessage, encodeBatch } from '../../../src/protocol/record-batch-encoder.ts';
import { BatchReader } from '../../../src/protocol/record-batch-reader.ts';

const word = fc.stringMatching(/^[a-z]{1,8}$/);
const message: fc.Arbitrary<BatchMessage> = fc.record({
  // Text that repeats itself, so that compressing pays.
  body: fc.tuple(word, fc.integer({ min: 0, max: 60 })).map(([text, times]) => Buffer.from(text.repeat(times))),
  bornTimeMs: fc.integer({ min: 1_700_000_000_000, max: 1_700_000_001_000 }),
  tag: fc.option(word, { nil: undefined }),
  keys: fc.option(fc.array(word, { minLength: 1, maxLength: 3 }), { nil: undefined }),
  shardingKey: fc.option(word, { nil: undefined }),
  properties: fc.option(fc.array(fc.tuple(word, word), { maxLength: 3 }), { nil: undefined }),
});

const read = (batch: BatchReader, i: number): unknown => ({
  offset: batch.offset(i),
  id: batch.messageId(i),
  bornTimeMs: batch.bornTimeMs(i),
  body: Buffer.from(batch.body(i)).toString('hex'),
  tagHash: batch.tagHash(i),
  keyHash: batch.keyHash(i),
  keys: batch.keys(i),
  properties: [...batch.properties(i)],
});

test('a part of a batch is a valid batch, and its messages are those that were stored', async () => {
  const cases = fc.record({
    messages: fc.array(message, { minLength: 1, maxLength: 20 }),
    cut: fc.tuple(fc.nat(), fc.nat()),
    producerId: fc.constantFrom(0, 77),
    packs: fc.boolean(),
  });
  await fc.assert(
    fc.property(cases, ({ messages, cut, producerId, packs }) => {
      const header = {
        producerId,
        producerEpoch: 3,
        firstSequence: producerId === 0 ? 0 : 41,
        idHigh: new Uint8Array(8).fill(9),
        idLow: 500,
      };
      const stored = encodeBatch(
        messages,
        header,
        0,
        0,
        messages.length,
        Buffer.allocUnsafeSlow,
        packs ? compressor(1) : null,
      ).bytes;
      const whole = new BatchReader(stored, 1_000);
      const from = cut[0] % messages.length;
      const to = from + 1 + (cut[1] % (messages.length - from));
      // In the middle of other bytes, as it lies in the log.
      const log = Buffer.concat([Buffer.alloc(64, 0xff), stored, Buffer.alloc(10, 0xff)]);
      const codec = stored[9] as number;
      const bodies =
        codec === 0
          ? bodiesWithin(log, 64)
          : {
              bytes: decompressBodies(codec, stored.subarray(bodiesWithin(stored, 0).at), batchBodiesBytes(stored, 0)),
              at: 0,
            };
      const part = new Uint8Array(partBytes(log, 64, from, to));
      writePart(part, log, 64, from, to, bodies);
      expect(checkBatch(part, DEFAULT_BATCH_LIMITS)).toBeNull();
      const reader = new BatchReader(part, 1_000 + from);
      expect(reader.count).toBe(to - from);
      for (let i = from; i < to; i++) expect(read(reader, i - from)).toEqual(read(whole, i));
    }),
  );
});
