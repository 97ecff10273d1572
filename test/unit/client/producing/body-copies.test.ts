import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { BodyCopies, type CopiedBody } from '../../../../src/client/producing/body-copies.ts';
import { BufferPool } from '../../../../src/client/producing/buffer-pool.ts';

const step = fc.record({
  sizeBytes: fc.oneof(fc.nat(100), fc.nat(20_000), fc.nat(100_000)),
  released: fc.array(fc.nat(), { maxLength: 2 }),
});

test('a copy keeps its bytes until its release, in whatever order and however often others are released', async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
      const copies = new BodyCopies(new BufferPool());
      const messages: CopiedBody[] = [];
      for (const [n, { sizeBytes, released }] of steps.entries()) {
        const message = { body: Buffer.alloc(sizeBytes, n), slab: null };
        messages.push(message);
        copies.take(message);
        copies.release(released.map((at) => messages[at % messages.length] as CopiedBody));
      }

      const isIntact = ({ body, slab }: CopiedBody, n: number): boolean =>
        slab === null || Buffer.alloc(steps[n]?.sizeBytes ?? 0, n).equals(body);
      expect(messages.every(isIntact)).toBe(true);
    }),
  );
});

test('a steady sender reuses its memory', () => {
  const copies = new BodyCopies(new BufferPool());
  const used = new Set<ArrayBufferLike>();
  const unsettled: CopiedBody[] = [];
  for (let n = 0; n < 10_000; n++) {
    const message = { body: new Uint8Array(1_024), slab: null };
    copies.take(message);
    used.add(message.body.buffer);
    if (unsettled.push(message) > 100) copies.release(unsettled.splice(0, 1));
  }

  expect(used.size).toBe(3);
});
