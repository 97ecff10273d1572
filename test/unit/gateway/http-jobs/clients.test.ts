import { expect, test, vi } from 'vitest';
import type { LedgerClient } from '../../../../src/client/ledger-client.ts';
import type { HttpLogin } from '../../../../src/gateway/http-jobs/client-pool.ts';
import { HttpClients } from '../../../../src/gateway/http-jobs/clients.ts';
import { sleep } from '../../../../src/io/waits.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';

const NEVER = new Promise<void>(() => {});
const hosts = (count: number) => Array.from({ length: count }, (_, at) => `10.0.${at >> 8}.${at & 255}`);

/** Logins take 10 ms, but a guess is never answered. Requests stay open. */
function setUp(
  maxLogins: number,
  scopeOf: (login: HttpLogin) => string | undefined = () => 'all',
  access: 'enforce' | 'observe' = 'enforce',
) {
  const clock = new ManualClock();
  const open = new Set<HttpLogin>();
  const served: HttpLogin[] = [];
  const onUnchecked = vi.fn();
  const refused = vi.fn();
  const connect = (login: HttpLogin) => {
    open.add(login);
    return {
      isConnected: true,
      scope: scopeOf(login),
      connect: () => (login.password.startsWith('guess') ? NEVER : sleep(clock, 10)),
      jobs: () => login,
      close: () => open.delete(login),
    } as unknown as LedgerClient;
  };
  const clients = new HttpClients(
    { access, originKey: 'key', maxLogins },
    clock,
    (login) => connect(login as HttpLogin),
    onUnchecked,
  );
  const ask = (auth: string, host: string, route: { verb?: 'take' } = {}) => {
    const headers = { authorization: `Basic ${btoa(auth)}` };
    const head = {
      method: 'POST',
      queue: 'mails',
      id: undefined,
      query: '',
      headers,
      address: `${host}:5`,
      isEncrypted: true,
    };
    const serve = (queue: unknown) => {
      served.push(queue as HttpLogin);
      return NEVER;
    };
    clients.withQueue({ ...head, ...route }, 'mails', 'mails', serve).catch(refused);
  };
  return { clock, open, served, onUnchecked, refused, ask };
}

test('a password for which there is no place is delayed and reported like a wrong one', async () => {
  const { clock, ask, refused, onUnchecked } = setUp(1);
  ask('shop:first', '10.0.0.1');
  await clock.run(10);
  ask('shop:second', '10.0.0.1');
  await clock.run(999);
  expect(refused).not.toHaveBeenCalled();
  await clock.run(1);
  expect(refused).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ code: 'TOO_MANY' }));
  expect(onUnchecked).toHaveBeenCalledExactlyOnceWith({
    user: 'shop',
    address: '10.0.0.1',
    reason: expect.stringContaining('1 logins'),
  });
});

test('few guesses are checked at a time, and those that wait delay no other host', async () => {
  const { clock, ask, open, served, refused } = setUp(256);
  for (let at = 0; at < 100; at++) ask(`shop:guess ${at}`, '10.0.0.1');
  for (const host of ['10.1.0.1', '10.1.0.2', '10.1.0.3', '10.1.0.4']) ask('shop:right', host);
  await clock.run(100);
  expect([served.length, open.size]).toEqual([4, 4 + 29]);
  expect(refused).not.toHaveBeenCalled();
  await clock.run(21_000);
  expect(refused).toHaveBeenCalledTimes(100 - 29);
});

test.each([
  [256, 32],
  [7, 1],
])('500 hosts that wait leave room among %i logins', async (maxLogins, unshared) => {
  const { clock, ask, open, served } = setUp(maxLogins);
  for (const host of hosts(500)) ask('model:right', host, { verb: 'take' });
  ask('shop:right', '10.1.0.1');
  await clock.run(5_000);
  expect([served.length, open.size]).toEqual([501, unshared + 2]);
});

test('hosts share no client that is connected to an older broker', async () => {
  const { clock, ask, served } = setUp(256, ({ scope }) => (scope === undefined ? 'all' : undefined));
  for (const host of hosts(50)) ask('model:right', host);
  await clock.run(1_000);
  expect(served.map(({ scope }) => scope)).toEqual(Array(50).fill(undefined));
});

test('workers with a user each leave half of the logins to other requests', async () => {
  const { clock, ask, served, refused } = setUp(256);
  for (const host of hosts(500)) ask(`model-${host}:right`, host, { verb: 'take' });
  await clock.run(5_000);
  expect(refused).toHaveBeenCalledTimes(500 - 128);
  ask('shop:right', '10.1.0.1');
  await clock.run(100);
  expect(served.at(-1)?.user).toBe('shop');
});

test('while refusals are only logged, busy hosts still learn of a changed scope', async () => {
  let scope = 'old';
  const { clock, ask, served } = setUp(256, () => scope, 'observe');
  for (let minute = 0; minute < 4; minute++) {
    for (const host of hosts(50)) ask('shop:right', host);
    await clock.run(60_000);
    scope = 'new';
  }
  expect(new Set(served.slice(-50).map((login) => login.scope))).toEqual(new Set([undefined, 'new']));
});
