import { beforeEach, expect, test } from 'vitest';
import type { PageRequest } from '../../../src/dashboard/http/exchange.ts';
import { Sessions } from '../../../src/dashboard/logins/sessions.ts';
import { sourcesOf } from '../../../src/dashboard/sources.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { FakeCluster } from '../../tools/support/dashboard/fake-cluster.ts';
import { ManualClock } from '../../tools/support/manual-clock.ts';
import { SeededRandom } from '../../tools/support/scripted-broker.ts';

const MINUTE_MS = 60_000;
let clock: ManualClock;
let sessions: Sessions;
/** Users whose connections are open, in the order of their logins. */
let open: string[];

beforeEach(() => {
  clock = new ManualClock();
  open = [];
  let bytes = 0;
  const random = { u32: () => 1, unit: () => 0, fill: (into: Uint8Array) => void into.fill(++bytes) };
  const cluster = new FakeCluster().port();
  const settings = { brokers: { endpoints: ['ws://broker:7460'], clientId: 'dashboard' }, cookie: 'ledgermq-7462' };
  sessions = new Sessions(
    settings,
    { clock, random },
    () => undefined,
    (brokers, viewer) => {
      const { user, password } = brokers.credentials as { user: string; password: string };
      open.push(user);
      return {
        sources: sourcesOf(cluster, viewer),
        reach: async () => {
          if (password !== 'secret') throw new LedgerError('AUTHENTICATION_FAILED');
        },
        confirm: () => Promise.resolve(),
        close: () => void open.splice(open.indexOf(user), 1),
      };
    },
  );
});

const request = (cookie?: string, method = 'GET'): PageRequest => ({
  method,
  url: '/',
  cookie,
  contentType: 'application/json',
  address: '10.0.0.1:50112',
  isEncrypted: false,
  body: async () => null,
});
const login = async (user: string, password = 'secret'): Promise<string> => {
  const [cookie = ''] = (await sessions.login(request(undefined, 'POST'), { user, password })).split(';');
  return cookie;
};
const userOf = (cookie: string): string | null => sessions.admit(request(`other=1; ${cookie}`)).viewer.user;

test('a session ends after an hour without a request, and after 12 hours in any case', async () => {
  const [idle, used] = [await login('idle'), await login('used')];
  for (let minutes = 0; minutes < 12 * 60 - 30; minutes += 30) {
    expect(userOf(used)).toBe('used');
    await clock.run(30 * MINUTE_MS);
  }
  expect(() => userOf(idle)).toThrow('Log in');
  expect(userOf(used)).toBe('used');
  await clock.run(30 * MINUTE_MS);
  expect(() => userOf(used)).toThrow('Log in');
  expect(open).toEqual([]);
});

test('a browser on another machine cannot log in if the brokers would not learn its address', async () => {
  const settings = { brokers: { endpoints: [], clientId: 'dashboard' }, cookie: 'ledgermq-7462', isLocalOnly: true };
  sessions = new Sessions(settings, { clock, random: new SeededRandom() }, () => undefined);
  await expect(login('ann')).rejects.toMatchObject({ status: 409, code: 'NO_PERMISSION' });
});

test('a failed login leaves no connection, and no cookie of another session works', async () => {
  await expect(login('ann', 'wrong')).rejects.toMatchObject({ status: 401, code: 'AUTHENTICATION_FAILED' });
  expect(open).toEqual([]);
  expect(() => userOf('ledgermq-7462=')).toThrow('Log in');
  const ann = await login('ann');
  expect(userOf(ann)).toBe('ann');
  expect(() => userOf(`${ann}x`)).toThrow('Log in');
});

test('a user with many sessions loses the oldest, and others keep theirs', async () => {
  const bob = await login('bob');
  const first = await login('ann');
  for (let at = 0; at < 31; at++) await login('ann');
  expect(() => userOf(first)).toThrow('Log in');
  expect(userOf(bob)).toBe('bob');
  expect(open.length).toBe(32);
});

test('another login in the same browser replaces the session', async () => {
  const ann = await login('ann');
  await sessions.login(request(ann, 'POST'), { user: 'bob', password: 'secret' });
  expect(open).toEqual(['bob']);
  expect(() => userOf(ann)).toThrow('Log in');
});
