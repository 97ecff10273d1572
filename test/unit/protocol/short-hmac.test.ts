import { createHmac } from 'node:crypto';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { ShortHmac } from '../../../src/protocol/short-hmac.ts';

test('every length around the ends of the first blocks, where the padding changes', () => {
  const key = Buffer.from('secret');
  const hmac = new ShortHmac(key, 200);
  hmac.message.fill(0xa5);

  for (let sizeBytes = 0; sizeBytes <= hmac.message.length; sizeBytes++) {
    const expected = createHmac('sha256', key).update(hmac.message.subarray(0, sizeBytes)).digest();
    expect(Buffer.from(hmac.digest(sizeBytes)), `${sizeBytes} bytes`).toEqual(expected);
  }
});

test('HMAC-SHA-256 as everybody else has it, also of a message behind a longer one', async () => {
  const bytes = (maxLength: number) => fc.uint8Array({ maxLength });
  await fc.assert(
    fc.property(bytes(64), fc.array(bytes(300), { minLength: 1, maxLength: 5 }), (key, messages) => {
      const hmac = new ShortHmac(key, 300);
      for (const message of messages) {
        hmac.message.set(message);
        expect(Buffer.from(hmac.digest(message.length))).toEqual(createHmac('sha256', key).update(message).digest());
      }
    }),
  );
});
