import { createHmac } from 'node:crypto';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { ShortHmac } from '../../../src/protocol/short-hmac.ts';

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
