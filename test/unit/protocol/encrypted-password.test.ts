import { expect, test } from 'vitest';
import { NodeRandom } from '../../../src/io/node/random.ts';
import { encryptPassword, isEncryptedPassword, SigningKey } from '../../../src/protocol/access/encrypted-password.ts';

const random = new NodeRandom();

test.each(['x', 'pass word,=~', 'y'.repeat(256)])('brokers with the same secret read the password', (password) => {
  const encrypted = encryptPassword(new SigningKey('secret').publicKey, 'billing', password, random);
  expect(isEncryptedPassword(encrypted)).toBe(true);
  expect(new SigningKey('secret').open('billing', encrypted)).toBe(password);
});

test('no one else reads it, it fits one user only, and equal passwords look different', () => {
  const opener = new SigningKey('secret');
  const [encrypted, again] = [0, 1].map(() => encryptPassword(opener.publicKey, 'billing', 'password', random)) as [
    string,
    string,
  ];
  expect(again).not.toBe(encrypted);
  expect(new SigningKey('other').open('billing', encrypted)).toBeNull();
  expect(opener.open('till', encrypted)).toBeNull();
  expect(opener.open('billing', `${encrypted.slice(0, -4)}AAAA`)).toBeNull();
  expect(opener.open('billing', '')).toBeNull();
});
