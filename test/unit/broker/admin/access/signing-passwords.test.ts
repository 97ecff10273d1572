import { expect, test, vi } from 'vitest';
import { Accounts } from '../../../../../src/broker/admin/access/accounts.ts';
import { NodeRandom } from '../../../../../src/io/node/random.ts';
import { encryptPassword, SigningKey } from '../../../../../src/protocol/access/encrypted-password.ts';
import type { UserRecord } from '../../../../../src/protocol/access/user.ts';
import { userOf } from '../../../../tools/support/users.ts';

const KEY = new SigningKey('secret');
const verifier = { storedKey: '', serverKey: '' };
const encrypted = (password: string, key = KEY) => ({
  ...verifier,
  sealed: encryptPassword(key.publicKey, 'u', password, new NodeRandom()),
});
const ask = (user: UserRecord | undefined, key: SigningKey | null = KEY) =>
  new Accounts({ get: () => user }, () => null, new Uint8Array(0), key).signingPasswords('u');

test('a gateway gets the passwords that are meant for RocketMQ clients', () => {
  expect(ask(userOf('u', { passwords: [encrypted('one'), encrypted('two')] })).passwords).toEqual(['one', 'two']);
  expect(ask(userOf('u', { passwords: [verifier, encrypted('two')] })).passwords).toEqual(['two']);
});

test.each([
  ['there is no such user', undefined, KEY],
  ['the user is disabled', userOf('u', { enabled: false, passwords: [encrypted('one')] }), KEY],
  ['no signingKeyFile', userOf('u', { passwords: [encrypted('one')] }), null],
  ['--rocketmq-clients', userOf('u', { passwords: [verifier] }), KEY],
  ['another signingKeyFile', userOf('u', { passwords: [encrypted('one', new SigningKey('former'))] }), KEY],
] as const)('otherwise the log says why there are none: %s', (reason, user, key) => {
  expect(ask(user, key)).toEqual({ passwords: [], reason: expect.stringContaining(reason) });
});

test('a password is opened once, and a changed one replaces it', () => {
  const users = new Map([['u', userOf('u', { passwords: [encrypted('one')] })]]);
  const key = new SigningKey('secret');
  const open = vi.spyOn(key, 'open');
  const accounts = new Accounts(users, () => null, new Uint8Array(0), key);
  for (let i = 0; i < 2; i++) expect(accounts.signingPasswords('u').passwords).toEqual(['one']);
  expect(open).toHaveBeenCalledTimes(1);
  users.set('u', userOf('u', { passwords: [encrypted('two')] }));
  expect(accounts.signingPasswords('u').passwords).toEqual(['two']);
});
