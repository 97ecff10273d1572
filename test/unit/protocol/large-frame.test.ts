import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { readU32 } from '../../../src/base/bytes.ts';
import { atOnce, NO_LIMIT } from '../../../src/base/task.ts';
import {
  decodeBrokerFrame,
  decodeRequest,
  encodeFrame,
  FRAME_PREFIX_BYTES,
  pushHeader,
} from '../../../src/protocol/frame.ts';
import { encodeLargeFrame } from '../../../src/protocol/large-frame.ts';
import { unpack } from '../../../src/protocol/msgpack.ts';
import { Op, PushKind } from '../../../src/protocol/operations.ts';

test('a header of any shape decodes as it was', async () => {
  const leaf = fc.constantFrom<unknown>(null, true, -1, 2 ** 40, '', 'ü'.repeat(300), [], { a: [1] });
  const length = fc.constantFrom(0, 1, 15, 16, 17, 2_046, 2_047, 2_048, 2_049, 2_063, 2_064);
  const list = fc
    .tuple(length, leaf)
    .map(([count, item]) => Array.from({ length: count }, (_, i) => (i % 5 === 0 ? item : i)));
  const value = fc.oneof(leaf, list, fc.record({ a: leaf, b: list, c: fc.array(list, { maxLength: 3 }) }));
  await fc.assert(
    fc.property(fc.array(value, { maxLength: 4 }), (header) => {
      const frame = atOnce(encodeLargeFrame(header, NO_LIMIT));
      expect(readU32(frame, 0)).toBe(frame.length - FRAME_PREFIX_BYTES);
      expect(JSON.stringify(unpack(frame.subarray(FRAME_PREFIX_BYTES)))).toBe(JSON.stringify(header));
    }),
    { examples: [[['x'.repeat(100_000)]]] },
  );
});

test('a large assignment takes many steps, and is one frame', () => {
  const revoking = Array.from({ length: 40_000 }, (_, queueId) => ({ topic: 'T', queueId }));
  const queues = revoking.map((queue) => ({ ...queue, committedOffset: queue.queueId - 1, epoch: 3 }));
  const body = { group: 'g', member: 'm', epoch: 4, queues, revoking };
  const steps = encodeLargeFrame(pushHeader(PushKind.assignment, body), { shouldYield: () => true });
  let count = 0;
  let step = steps.next();
  for (; step.done !== true; step = steps.next()) count++;
  expect(count).toBeGreaterThan(15);
  const expected = { kind: 'push', push: { kind: PushKind.assignment, body } };
  expect(JSON.stringify(decodeBrokerFrame(step.value, () => undefined)) === JSON.stringify(expected)).toBe(true);
});

test('the header of a request is limited to 4 MiB', () => {
  const requestOf = (bytes: number): Uint8Array => encodeFrame([Op.ping, 1, 0, { more: 'x'.repeat(bytes) }]);
  expect(decodeRequest(requestOf(4 * 2 ** 20 - 100))).toMatchObject({ op: Op.ping });
  expect(() => decodeRequest(requestOf(4 * 2 ** 20))).toThrow('larger than the frame or the limit');
});
