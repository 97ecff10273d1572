import { beforeEach, expect, test } from 'vitest';
import { LoginAttempts } from '../../../src/dashboard/logins/login-attempts.ts';
import { ManualClock } from '../../tools/support/manual-clock.ts';

let clock: ManualClock;
let attempts: LoginAttempts;
beforeEach(() => {
  clock = new ManualClock();
  attempts = new LoginAttempts(clock);
});

test('after 10 failed logins, a user must wait at that address; other users and addresses need not', async () => {
  for (let at = 0; at < 10; at++) attempts.begin('10.0.0.1', 'ann');
  expect(() => attempts.begin('10.0.0.1', 'ann')).toThrow(
    'Too many logins have failed for this user from 10.0.0.1. Try again in 10 min.',
  );
  attempts.begin('10.0.0.1', 'bob');
  attempts.begin('10.0.0.2', 'ann');
  await clock.run(10 * 60_000);
  attempts.begin('10.0.0.1', 'ann');
});

test('logins that succeed do not count', () => {
  for (let at = 0; at < 100; at++) attempts.begin('10.0.0.1', 'ann')();
});

test('passwords of one user cannot be guessed from many addresses either', () => {
  for (let at = 0; at < 50; at++) attempts.begin(`10.0.0.${at}`, 'ann');
  expect(() => attempts.begin('10.0.1.1', 'ann')).toThrow('Too many logins');
  attempts.begin('10.0.1.1', 'bob');
});

test('one address cannot try a password for all users', () => {
  for (let at = 0; at < 100; at++) attempts.begin('10.0.0.1', `user-${at}`);
  expect(() => attempts.begin('10.0.0.1', 'ann')).toThrow('Too many logins have failed from 10.0.0.1.');
  attempts.begin('10.0.0.2', 'ann');
});

test('the tables keep 10,000 keys, and logins that succeed take no capacity in them', () => {
  for (let at = 0; at < 10; at++) attempts.begin('10.0.0.1', 'ann');
  for (let at = 0; at < 10_000; at++) attempts.begin(`address-${at}`, `user-${at}`)();
  for (let at = 1; at < 10_000; at++) attempts.begin(`address-${at}`, `user-${at}`);
  expect(() => attempts.begin('10.0.0.1', 'ann')).toThrow('Too many logins');
  attempts.begin('10.0.0.2', 'bob');
  attempts.begin('10.0.0.1', 'ann');
});
