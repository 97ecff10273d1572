import { expect, test } from 'vitest';
import { NodeRandom } from '../../../src/io/node/random.ts';
import { isSealed, SigningKey, sealPassword } from '../../../src/protocol/access/sealed-password.ts';

const random = new NodeRandom();

test.each(['x', 'pass word,=~', 'y'.repeat(256)])('brokers with the same secret read the password', (password) => {
  const sealed = sealPassword(new SigningKey('secret').publicKey, 'billing', password, random);
  expect(isSealed(sealed)).toBe(true);
  expect(new SigningKey('secret').open('billing', sealed)).toBe(password);
});

test('no one else reads it, it fits one user only, and equal passwords look different', () => {
  const opener = new SigningKey('secret');
  const [sealed, again] = [0, 1].map(() => sealPassword(opener.publicKey, 'billing', 'password', random)) as [
    string,
    string,
  ];
  expect(again).not.toBe(sealed);
  expect(new SigningKey('other').open('billing', sealed)).toBeNull();
  expect(opener.open('till', sealed)).toBeNull();
  expect(opener.open('billing', `${sealed.slice(0, -4)}AAAA`)).toBeNull();
  expect(opener.open('billing', '')).toBeNull();
});
