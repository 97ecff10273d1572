import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { readU32 } from '../../../../../../src/base/bytes.ts';
import { crc32 } from '../../../../../../src/base/crc.ts';
import {
  DeliveryEntry,
  type DeliveryReference,
  decodeReference,
  encodeDelivery,
  REFERENCE_BYTES,
  WHOLE_BATCH,
} from '../../../../../../src/broker/sending/references/state/delivery.ts';
import { decodeReason } from '../../../../../../src/broker/sending/references/state/stored-reason.ts';
import { decodeCommand, encodeCommand } from '../../../../../../src/broker/state/commands.ts';
import { ENTRY_HEADER_BYTES } from '../../../../../../src/log/layout.ts';
import { decodeBrokerFrame, encodeResponse } from '../../../../../../src/protocol/frame.ts';
import type { PullResponse } from '../../../../../../src/protocol/operations/pull.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';

const u16 = fc.integer({ min: 0, max: 0xffff });
const u32 = fc.integer({ min: 0, max: 0xffff_ffff });
const u53 = fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER });
const anyReference: fc.Arbitrary<DeliveryReference> = fc.record({
  position: u53,
  sizeBytes: u32,
  messageIndex: fc.oneof(u32, fc.constant(WHOLE_BATCH)),
  count: u32,
  topicId: u32,
  queueId: u16,
  attempts: u16,
  originTopicId: u32,
  originQueueId: u16,
  originOffset: u53,
  tagBloom: u32,
});
const COMMAND = encodeCommand({ type: 'cut', position: 4096 });

describe('delivery entries', () => {
  test('an encoded delivery is decoded again, and each reference is found at its own position', async () => {
    await fc.assert(
      fc.property(fc.array(anyReference, { maxLength: 20 }), u32, (references, position) => {
        const body = encodeDelivery(COMMAND, references);
        expect(readU32(body, 0)).toBe(crc32(body.subarray(4)));
        const delivery = new DeliveryEntry(body, position);
        expect(decodeCommand(delivery.command)).toEqual({ type: 'cut', position: 4096 });
        expect(delivery.references).toEqual(references);
        references.forEach((reference, i) => {
          expect(decodeReference(body, delivery.referencePosition(i) - position - ENTRY_HEADER_BYTES)).toEqual(
            reference,
          );
        });
      }),
    );
  });

  test('reasons follow the references, each once, and a damaged one is rejected', async () => {
    const why = fc.option(
      fc.record({ member: fc.constantFrom('', 'w', '\uFEFFw'), reason: fc.string({ unit: 'grapheme' }) }),
      {
        nil: undefined,
      },
    );
    await fc.assert(
      fc.property(fc.array(fc.tuple(anyReference, why), { maxLength: 8 }), (letters) => {
        const references = [...letters, ...letters].map(([reference, why]) =>
          why === undefined ? reference : { ...reference, why },
        );
        const body = encodeDelivery(COMMAND, references);
        const delivery = new DeliveryEntry(body, -ENTRY_HEADER_BYTES);
        expect(delivery.references).toHaveLength(references.length);
        const stored = delivery.references.map(({ storedReason: place }, i) => {
          const at = delivery.referencePosition(i) + (place?.distance ?? 0);
          return place && body.subarray(at, at + place.sizeBytes);
        });
        expect(stored.map((bytes) => bytes && decodeReason(bytes))).toEqual(
          references.map((reference) => (reference as DeliveryReference).why),
        );
        const starts = stored.map((bytes) => bytes?.byteOffset);
        expect(starts.slice(letters.length)).toEqual(starts.slice(0, letters.length));
        for (const bytes of stored)
          if (bytes !== undefined) expect(decodeReason(bytes.with(-1, (bytes.at(-1) as number) ^ 1))).toBeNull();
      }),
    );
  });

  test('a reference with a flipped bit is rejected, and so is half of one', async () => {
    await fc.assert(
      fc.property(anyReference, fc.integer({ min: 0, max: REFERENCE_BYTES * 8 - 1 }), (reference, bit) => {
        const body = encodeDelivery(COMMAND, [reference]);
        const at = body.length - REFERENCE_BYTES;
        expect(decodeReference(body, at + 1)).toBeNull();
        body[at + (bit >> 3)] = (body[at + (bit >> 3)] as number) ^ (1 << (bit & 7));
        expect(decodeReference(body, at)).toBeNull();
      }),
    );
  });

  test('a pull’s answer says which batches stand for one message; a release that does not know it reads the rest', () => {
    const batch = { logTimeMs: 1, position: 64, sizeBytes: 1 };
    const pulled = { messageIndex: 3, attempts: 2, originTopic: 'orders', originQueueId: 1, originOffset: 17 };
    const gone = { messageIndex: 0, attempts: 1, originTopic: '', originQueueId: 0, originOffset: -1 };
    const body: PullResponse = {
      minOffset: 0,
      maxOffset: 3,
      nextOffset: 3,
      batches: [
        { ...batch, baseOffset: 0, reference: pulled },
        { ...batch, baseOffset: 1 },
        { ...batch, baseOffset: 2, reference: gone },
      ],
    };
    const read = decodeBrokerFrame(encodeResponse(Op.pull, 7, body, new Uint8Array(3)).slice(), () => Op.pull);
    expect(read).toMatchObject({ kind: 'response', body });
    expect(read).not.toHaveProperty('body.suggest');
  });
});
