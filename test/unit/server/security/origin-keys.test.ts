import { expect, test } from 'vitest';
import { NodeRandom } from '../../../../src/io/node/random.ts';
import { originKeysOf } from '../../../../src/server/security/origin-keys.ts';

const keys = (peerSecret: string, peerSecretAlso = '', isAlone = false) =>
  originKeysOf({ peerSecret, peerSecretAlso }, isAlone, new NodeRandom());

test('brokers accept the keys of each other while their secret changes', () => {
  expect(keys('old', 'new').accepted).toContain(keys('new', 'old').own);
  expect(keys('new').accepted).not.toContain(keys('old').own);
});

test('no key follows from the empty secret', () => {
  expect(keys('')).toEqual({ own: null, accepted: [] });
  expect(keys('new', 'allow-empty').accepted).toEqual([keys('new').own]);
  expect(keys('', '', true).accepted).not.toContain(keys('', '', true).own);
});
