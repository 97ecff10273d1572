import { createHmac } from 'node:crypto';
import { expect, test } from 'vitest';
import type { GatewayCluster } from '../../../../src/gateway/rocketmq/cluster.ts';
import { clusterOfCall } from '../../../../src/gateway/rocketmq/grpc/signature.ts';
import { GatewayLogins, type SigningUser } from '../../../../src/gateway/rocketmq/logins.ts';
import type { GrpcCall } from '../../../../src/io/grpc.ts';
import { FakeClock } from '../../../tools/support/fake-clock.ts';

const UNKNOWN: SigningUser = { passwords: [], reason: 'there is no such user', isCertain: true };
const LOCAL = '127.0.0.1:5';
const REMOTE = '192.0.2.1:5';

interface CallOptions {
  readonly address?: string;
  readonly isEncrypted?: boolean;
  /** The text that is signed. */
  readonly time?: string;
  readonly metadata?: Readonly<Record<string, string>>;
}

/** The gateway's logins, with a broker that knows `users`. */
class World {
  readonly clock = new FakeClock();
  readonly users = new Map<string, SigningUser>([
    ['billing', { passwords: ['old', 'new'], reason: 'the secret is wrong', isCertain: true }],
  ]);
  /** Names that the broker was asked for. */
  readonly asked: string[] = [];
  readonly failed: unknown[] = [];
  /** Connections that are open, as user, password and address. */
  readonly open = new Set<string>();
  readonly logins: GatewayLogins;

  constructor(access: 'open' | 'observe' | 'enforce' = 'enforce') {
    this.logins = new GatewayLogins({
      clock: this.clock,
      access,
      users: {
        find: async (name) => {
          this.asked.push(name);
          return this.users.get(name) ?? UNKNOWN;
        },
        failed: (...given) => this.failed.push(given),
      },
      connect: (login) => {
        const name = login === null ? 'anonymous' : `${login.user} ${login.password} ${login.address}`;
        this.open.add(name);
        return { name, close: () => this.open.delete(name) } as unknown as GatewayCluster;
      },
    });
  }

  /** A call that is signed with `secret`. @returns the connection that it gets, or the refusal */
  async call(
    user: string,
    secret: string,
    { address = LOCAL, isEncrypted = false, time, metadata }: CallOptions = {},
  ): Promise<string> {
    const dateTime = time ?? new Date(this.clock.wallMs()).toISOString().replace(/\.\d+|[:-]/g, '');
    const signature = createHmac('sha1', secret).update(dateTime).digest('hex');
    const authorization = `MQv2-HMAC-SHA1 Credential=${user}, SignedHeaders=x-mq-date-time, Signature=${signature}`;
    const fields: Readonly<Record<string, string>> = metadata ?? { authorization, 'x-mq-date-time': dateTime };
    const call = {
      remoteAddress: address,
      isEncrypted,
      metadata: (name: string) => fields[name],
    } as unknown as GrpcCall;
    const answer = clusterOfCall(this.logins, call).then(
      (cluster) => (cluster as unknown as { readonly name: string }).name,
      (error: { readonly status: { readonly code: number }; readonly message: string }) =>
        `${error.status.code} ${error.message}`,
    );
    // A refusal comes after 1 s.
    for (let turn = 0; turn < 10; turn++) await Promise.resolve();
    this.clock.advance(1_000);
    return answer;
  }
}

test('calls of a user from one host share a connection, with the password that signed them', async () => {
  const world = new World();
  expect(await world.call('billing', 'new')).toBe(`billing new ${LOCAL}`);
  expect(await world.call('billing', 'new', { address: '127.0.0.1:77' })).toBe(`billing new ${LOCAL}`);
  expect(await world.call('billing', 'old')).toBe(`billing old ${LOCAL}`);
  expect(world.open.size).toBe(2);
  world.logins.close();
  expect(world.open.size).toBe(0);
});

test.each([
  [
    'Java and Python',
    (hex: string) => `MQv2-HMAC-SHA1 Credential=billing, SignedHeaders=x-mq-date-time, Signature=${hex}`,
  ],
  [
    'Node.js and C++',
    (hex: string) => `MQv2-HMAC-SHA1 Credential=billing, SignedHeaders=x-mq-date-time, Signature=${hex.toUpperCase()}`,
  ],
  [
    'Go',
    (hex: string) => `MQv2-HMAC-SHA1 Credential=billing//Rocketmq, SignedHeaders=x-mq-date-time, Signature=${hex}`,
  ],
])('the form of the clients for %s is understood', async (_, form) => {
  const world = new World();
  const time = new Date(world.clock.wallMs()).toISOString().replace(/\.\d+|[:-]/g, '');
  const authorization = form(createHmac('sha1', 'new').update(time).digest('hex'));
  expect(await world.call('', '', { metadata: { authorization, 'x-mq-date-time': time } })).toBe(
    `billing new ${LOCAL}`,
  );
});

test('an unknown user and a wrong secret get the same answer, and the log says which it is', async () => {
  const world = new World();
  const answers = [await world.call('billing', 'guessed'), await world.call('stranger', 'new')];
  expect(answers[0]).toMatch(/^40100 the login failed: the access key must be .* --rocketmq-clients/);
  expect(answers[1]).toBe(answers[0]);
  expect(world.failed).toEqual([
    ['billing', LOCAL, 'the secret is wrong'],
    ['stranger', LOCAL, 'there is no such user'],
  ]);
  expect(world.open.size).toBe(0);
});

test('a missing login, another scheme and a wrong clock are named', async () => {
  const world = new World();
  expect(await world.call('', '', { metadata: {} })).toMatch(/^40100 this broker requires a login/);
  // The clients for Python and Go sign without credentials, too.
  for (const none of ['', '//Rocketmq'])
    expect(await world.call(none, '')).toMatch(/^40100 this broker requires a login/);
  expect(await world.call('', '', { metadata: { authorization: 'Bearer x' } })).toMatch(/^40100 .*another form/);
  expect(await world.call('billing', 'new', { time: '20200101T000000Z' })).toMatch(
    /^40100 .*"20200101T000000Z".*correct the clock/,
  );
  // The clients for Java and Python sign the time of their own zone.
  const ahead = new Date(world.clock.wallMs() + 14 * 3_600_000).toISOString().replace(/\.\d+|[:-]/g, '');
  expect(await world.call('billing', 'new', { time: ahead })).toBe(`billing new ${LOCAL}`);
});

test('the time may be written as in RFC 3339, as the client for Rust does, and its zone counts', async () => {
  const world = new World();
  const at = (hours: number, end: string): Promise<string> =>
    world.call('billing', 'new', {
      time: new Date(world.clock.wallMs() + hours * 3_600_000).toISOString().slice(0, 19) + end,
    });
  for (const end of ['Z', '.5Z', '.123456789Z', '+00:00']) expect(await at(0, end)).toBe(`billing new ${LOCAL}`);
  expect(await at(20, '.25+08:00')).toBe(`billing new ${LOCAL}`);
  expect(await at(10, '.25-08:00')).toMatch(/^40100 .*correct the clock/);
  expect(await at(0, '')).toMatch(/^40100 .*must have the form/);
});

test('each refused login is logged, with a reason that does not change from call to call', async () => {
  const world = new World();
  await world.call('', '', { metadata: {} });
  await world.call('', '', { metadata: { authorization: 'Bearer x' } });
  await world.call('billing', 'new', { time: 'noon' });
  await world.call('billing', 'new', { time: '20200101T000000Z' });
  await world.call('billing', 'new', { address: REMOTE });
  expect(world.failed).toEqual([
    ['', LOCAL, 'the client did not log in'],
    ['', LOCAL, expect.stringContaining('another form')],
    ['billing', LOCAL, 'the signed time has an unknown form'],
    ['billing', LOCAL, 'the clock of the client is wrong'],
    ['billing', REMOTE, 'a RocketMQ client signs over a connection without TLS'],
  ]);
});

test('from other machines, a signature is accepted only over TLS', async () => {
  const world = new World();
  expect(await world.call('billing', 'new', { address: REMOTE })).toMatch(/^40100 .*not encrypted.*TLS/);
  expect(await world.call('billing', 'new', { address: REMOTE, isEncrypted: true })).toBe(`billing new ${REMOTE}`);
});

test('a removed password and a deleted user are refused within 2 s, and their connections close', async () => {
  const world = new World();
  await world.call('billing', 'old');
  await world.call('billing', 'new');
  world.users.set('billing', { passwords: ['new'], reason: 'the secret is wrong', isCertain: true });
  world.clock.advance(2_000);
  expect(await world.call('billing', 'old')).toMatch(/^40100/);
  expect([...world.open]).toEqual([`billing new ${LOCAL}`]);
  world.users.clear();
  world.clock.advance(2_000);
  expect(await world.call('billing', 'new')).toMatch(/^40100/);
  expect(world.open.size).toBe(0);
});

test('a new password works at once, and further calls ask the broker only every 2 s', async () => {
  const world = new World();
  await world.call('billing', 'newest');
  world.users.set('billing', { passwords: ['newest'], reason: '', isCertain: true });
  expect(await world.call('billing', 'newest')).toBe(`billing newest ${LOCAL}`);
  const { length } = world.asked;
  await world.call('billing', 'newest');
  expect(world.asked.length).toBe(length);
});

test('connections that no client uses close after 2 minutes', async () => {
  const world = new World();
  await world.call('billing', 'old');
  world.clock.advance(100_000);
  await world.call('billing', 'new');
  world.clock.advance(60_000);
  expect([...world.open]).toEqual([`billing new ${LOCAL}`]);
});

test('a broker that has just started does not say that the secret is wrong', async () => {
  const world = new World();
  world.users.set('billing', { ...UNKNOWN, isCertain: false });
  expect(await world.call('billing', 'new')).toMatch(/^50001 .*just started/);
  expect(world.failed).toEqual([]);
});

test('while access is open or observed, no client is refused, and the log shows which ones would be', async () => {
  const open = new World('open');
  expect(await open.call('billing', 'guessed')).toBe('anonymous');
  expect(open.asked).toEqual([]);
  const observed = new World('observe');
  expect(await observed.call('billing', 'new')).toBe(`billing new ${LOCAL}`);
  expect(await observed.call('billing', 'guessed')).toBe('anonymous');
  expect(await observed.call('', '', { metadata: {} })).toBe('anonymous');
  expect(observed.failed).toEqual([['billing', LOCAL, 'the secret is wrong']]);
});

test('the connection without a login closes when all clients log in, so that the metrics show that none is left', async () => {
  const world = new World('observe');
  await world.call('', '', { metadata: {} });
  world.clock.advance(100_000);
  await world.call('billing', 'new');
  world.clock.advance(60_000);
  expect([...world.open]).toEqual([`billing new ${LOCAL}`]);
  expect(await world.call('', '', { metadata: {} })).toBe('anonymous');
  expect(world.open.has('anonymous')).toBe(true);
});

test('an access key that is too long for a name is neither looked up nor kept', async () => {
  const world = new World();
  expect(await world.call('x'.repeat(65), 'new')).toMatch(/^40100 .*more than 64 characters/);
  expect([world.asked, world.failed]).toEqual([[], [['x'.repeat(64), LOCAL, expect.any(String)]]]);
});
