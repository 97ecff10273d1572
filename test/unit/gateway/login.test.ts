import { expect, test } from 'vitest';
import type { AccessMode } from '../../../src/broker/admin/access/access.ts';
import { Accounts, type UserTable } from '../../../src/broker/admin/access/accounts.ts';
import { EXTERNAL, Logins } from '../../../src/broker/admin/access/logins.ts';
import type { BrokerHello, Session } from '../../../src/broker/requests/session.ts';
import { Login } from '../../../src/client/connections/login.ts';
import type { GatewayLimits } from '../../../src/gateway/limits.ts';
import { NativeGateway } from '../../../src/gateway/native.ts';
import type { TlsPeer } from '../../../src/io/net.ts';
import { NodeRandom } from '../../../src/io/node/random.ts';
import { SigningKey } from '../../../src/protocol/access/encrypted-password.ts';
import { originProof } from '../../../src/protocol/access/origin-proof.ts';
import { SCRAM, ScramClient, scramKeys, verifierOf } from '../../../src/protocol/access/scram.ts';
import type { UserRecord } from '../../../src/protocol/access/user.ts';
import { ERRORS } from '../../../src/protocol/errors.ts';
import { type BrokerFrame, decodeBrokerFrame, encodeRequest } from '../../../src/protocol/frame.ts';
import { Op, PushKind, type RequestOp } from '../../../src/protocol/operations.ts';
import { countingScheduler } from '../../tools/support/counting-scheduler.ts';
import { FakeClock, type FakeConnection, FakeNet } from '../../tools/support/gateway/fake-world.ts';

const GREETING: BrokerHello = { clusterId: 'x', brokerName: 'a', replicaId: 1, maxBatchBytes: 1_000 };
const HELLO = { minVersion: 1, maxVersion: 1, clientId: 'c', namespace: '', zone: '', agent: 'test' };
const SALT = 'AAECAwQFBgcICQoLDA0ODw==';
const SIGNING_KEY = new SigningKey('secret of the brokers');
const keys = await scramKeys('secret', SALT, 4_096);
const NONE = {
  version: 1,
  type: 'normal',
  enabled: true,
  salt: '',
  iterations: 0,
  passwords: [],
  dnsNames: [],
  permissions: [],
} as const;
const user = (name: string, more: Partial<UserRecord> = {}): UserRecord => ({
  ...NONE,
  ...{ name, salt: SALT, iterations: 4_096, passwords: [verifierOf(keys)], deleted: false },
  ...more,
});

class World {
  readonly clock = new FakeClock();
  readonly net = new FakeNet();
  readonly sessions: Session[] = [];
  readonly events: [string, object][] = [];
  /** As those of UserKnowledge. */
  isComplete = true;
  isAwaited = false;
  readonly users = new Map([user('billing'), user('former', { enabled: false })].map((each) => [each.name, each]));

  admin: UserRecord | null = null;

  async start(
    users: UserTable = this.users,
    mode: AccessMode = 'open',
    limits: Partial<GatewayLimits> = {},
  ): Promise<this> {
    const accounts = new Accounts(users, () => this.admin, Buffer.from('decoys'), SIGNING_KEY);
    await NativeGateway.listen({
      clock: this.clock,
      scheduler: countingScheduler(this.clock),
      net: this.net,
      handler: {
        greeting: GREETING,
        opened: (session) => {
          this.sessions.push(session);
          return null;
        },
        request: (session, { requestId }) => session.respond(Op.ping, requestId, {}),
        drained: () => undefined,
        closed: () => undefined,
      },
      host: '',
      port: 0,
      limits,
      logins: new Logins(accounts, mode, new NodeRandom(), (name, fields) => this.events.push([name, fields]), this),
    });
    return this;
  }
}

function read(connection: FakeConnection, op: RequestOp): BrokerFrame[] {
  return connection.sent.splice(0).map((frame) => decodeBrokerFrame(frame, () => op));
}

/** Sends the first two messages of a login. @returns the broker's first message */
async function logIn(connection: FakeConnection, name: string, password: string): Promise<string> {
  const scram = new ScramClient(name, 'fyko+d2lbbFgONRv9qkxdawL', (salt, iterations) =>
    scramKeys(password, salt, iterations),
  );
  connection.receive(encodeRequest(Op.hello, 1, 0, { ...HELLO, auth: { mechanism: SCRAM, data: scram.first } }));
  const [answer] = read(connection, Op.hello);
  const { auth } = (answer as unknown as { body: { auth: { data: string } } }).body;
  connection.receive(encodeRequest(Op.authenticate, 2, 0, { data: await scram.final(auth.data) }));
  return auth.data;
}

test('a client with the password gets a session, which begins only after the login', async () => {
  const world = await new World().start();
  const connection = world.net.connect();
  const scram = new ScramClient('billing', 'fyko+d2lbbFgONRv9qkxdawL', async () => keys);
  connection.receive(encodeRequest(Op.hello, 1, 0, { ...HELLO, auth: { mechanism: SCRAM, data: scram.first } }));
  const [greeting] = read(connection, Op.hello) as unknown as [{ body: { auth: { data: string } } }];
  expect(greeting.body).toMatchObject(GREETING);
  expect(world.sessions).toEqual([]);
  connection.receive(encodeRequest(Op.authenticate, 2, 0, { data: await scram.final(greeting.body.auth.data) }));
  const [answer] = read(connection, Op.authenticate) as unknown as [{ body: { data: string } }];
  scram.finish(answer.body.data);
  expect(world.sessions[0]?.identity).toMatchObject({ user: 'billing' });
  expect(world.events).toEqual([['login', { user: 'billing', address: '192.0.2.1:5', mechanism: SCRAM }]]);
  connection.receive(encodeRequest(Op.ping, 3, 0, {}));
  world.clock.advance(6_000);
  expect(read(connection, Op.ping)).toMatchObject([{ kind: 'response', requestId: 3 }]);
  expect(connection.closing).toBe(false);
});

test('an unknown user, a disabled user and a wrong password look alike to the client, and differ in the log', async () => {
  const world = await new World().start();
  const answers: unknown[] = [];
  for (const name of ['billing', 'former', 'stranger']) {
    const connection = world.net.connect();
    const first = await logIn(connection, name, name === 'billing' ? 'wrong' : 'secret');
    expect(first).toMatch(/^r=\S+,s=[\w+/]{22}==,i=\d+$/);
    world.clock.advance(999);
    expect(connection.sent).toEqual([]);
    world.clock.advance(1);
    answers.push(read(connection, Op.authenticate));
    expect(connection.closing).toBe(true);
  }
  const { number } = ERRORS.AUTHENTICATION_FAILED;
  const answer = [
    { kind: 'error', requestId: 2, error: number },
    { kind: 'push', push: { kind: PushKind.goAway, body: { error: number } } },
  ];
  expect(answers).toMatchObject([answer, answer, answer]);
  expect(answers[1]).toEqual(answers[0]);
  expect(answers[2]).toEqual(answers[0]);
  expect(world.sessions).toEqual([]);
  expect(world.events.map(([name, fields]) => [name, (fields as { reason: string }).reason])).toEqual([
    ['login failed', 'the password is wrong'],
    ['login failed', 'the user is disabled'],
    ['login failed', 'there is no such user'],
  ]);
});

test('while a broker that has just started may lack the newest users, a failed login is not final', async () => {
  const world = await new World().start();
  world.isComplete = false;
  const connection = world.net.connect();
  const scram = new ScramClient('new', 'fyko+d2lbbFgONRv9qkxdawL', async () => keys);
  connection.receive(encodeRequest(Op.hello, 1, 0, { ...HELLO, auth: { mechanism: SCRAM, data: scram.first } }));
  const [greeting] = read(connection, Op.hello) as unknown as [{ body: { auth: { data: string } } }];
  // The user arrives during the login, which began with a salt of no user.
  world.users.set('new', user('new', { passwords: [] }));
  world.isComplete = true;
  connection.receive(encodeRequest(Op.authenticate, 2, 0, { data: await scram.final(greeting.body.auth.data) }));
  world.clock.advance(1_000);
  expect(read(connection, Op.authenticate)).toMatchObject([{ error: ERRORS.NOT_READY.number }, { kind: 'push' }]);
  expect(world.events).toEqual([]);

  const next = world.net.connect();
  await logIn(next, 'new', 'wrong');
  world.clock.advance(1_000);
  expect(read(next, Op.authenticate)).toMatchObject([{ error: ERRORS.AUTHENTICATION_FAILED.number }, { kind: 'push' }]);
});

test('until a broker that has just started knows the newest users, it admits only the one in its configuration', async () => {
  const world = await new World().start();
  [world.isComplete, world.isAwaited] = [false, true];
  world.admin = user('admin');
  const names = ['billing', 'admin'];
  const connections = names.map(() => world.net.connect());
  for (const [at, name] of names.entries()) await logIn(connections[at] as FakeConnection, name, 'secret');
  world.clock.advance(1_000);
  const [refused, admitted] = connections.map((connection) => read(connection, Op.authenticate)[0]);
  expect(refused).toMatchObject({ kind: 'error', error: ERRORS.NOT_READY.number });
  expect(admitted).toMatchObject({ kind: 'response' });
  expect(world.sessions.map(({ identity }) => identity?.user)).toEqual(['admin']);
  // It does not wait for ever, although it still may lack users.
  world.isAwaited = false;
  await logIn(world.net.connect(), 'billing', 'secret');
  expect(world.sessions.map(({ identity }) => identity?.user)).toEqual(['admin', 'billing']);
});

test('an unknown user has the same salt at each login and at each broker, as other users do', async () => {
  const salts: (string | undefined)[] = [];
  for (const world of [await new World().start(), await new World().start()])
    for (const name of ['stranger', 'stranger', 'other'])
      salts.push((await logIn(world.net.connect(), name, 'x')).split(',')[1]);
  expect(new Set(salts).size).toBe(2);
  expect(salts.slice(3)).toEqual(salts.slice(0, 3));
});

test('a client that does not complete its login is cut off', async () => {
  const world = await new World().start();
  const connection = world.net.connect();
  world.clock.advance(3_000);
  connection.receive(
    encodeRequest(Op.hello, 1, 0, {
      ...HELLO,
      auth: { mechanism: SCRAM, data: 'n,,n=billing,r=fyko+d2lbbFgONRv9qkxdawL' },
    }),
  );
  read(connection, Op.hello);
  world.clock.advance(2_000);
  expect(read(connection, Op.authenticate)).toMatchObject([
    { push: { body: { error: ERRORS.DEADLINE_EXCEEDED.number } } },
  ]);
  expect(connection.closing).toBe(true);
});

test('no request is served before the login is complete', async () => {
  const world = await new World().start();
  const connection = world.net.connect();
  connection.receive(
    encodeRequest(Op.hello, 1, 0, {
      ...HELLO,
      auth: { mechanism: SCRAM, data: 'n,,n=billing,r=fyko+d2lbbFgONRv9qkxdawL' },
    }),
  );
  read(connection, Op.hello);
  connection.receive(encodeRequest(Op.ping, 2, 0, {}));
  expect(read(connection, Op.ping)).toMatchObject([{ push: { body: { error: ERRORS.BAD_REQUEST.number } } }]);
  expect(connection.closing).toBe(true);
});

test.each<[string, string[] | null, string | null]>([
  ['with a certificate for one of its names', ['billing.example'], null],
  [
    'with a certificate for another name',
    ['other.example'],
    'the client has no valid certificate for a DNS name of the user',
  ],
  ['without encryption', null, 'the connection is not encrypted'],
])('a login by certificate, %s', async (_, names, reason) => {
  const world = await new World().start({ get: (name) => user(name, { dnsNames: ['billing.example'] }) });
  const connection = world.net.connect();
  const tls: TlsPeer | undefined =
    names === null ? undefined : { holds: (wanted) => wanted.some((name) => names.includes(name)) };
  Object.assign(connection, { tls });
  connection.receive(encodeRequest(Op.hello, 1, 0, { ...HELLO, auth: { mechanism: EXTERNAL, data: 'billing' } }));
  world.clock.advance(1_000);
  expect(world.sessions.map(({ identity }) => identity?.user)).toEqual(reason === null ? ['billing'] : []);
  expect(world.events).toMatchObject([reason === null ? ['login', {}] : ['login failed', { reason }]]);
  expect(read(connection, Op.hello)).toMatchObject(
    reason === null
      ? [{ body: { auth: { data: '' } } }]
      : [{ error: ERRORS.AUTHENTICATION_FAILED.number }, { kind: 'push' }],
  );
});

test('a broker that logs in for a client proves it, and then the address of the client counts', async () => {
  const world = await new World().start();
  const address = '198.51.100.7:5';
  const logInFrom = async ({ originKey }: SigningKey): Promise<unknown> => {
    const connection = world.net.connect();
    const ask = async (op: RequestOp, body: object): Promise<unknown> => {
      connection.receive(encodeRequest(op, op, 0, body as never));
      const [answer] = read(connection, op);
      if (answer?.kind !== 'response') throw answer;
      return answer.body;
    };
    const origin = (data: string) => ({ address, proof: originProof(originKey, address, data) });
    const login = new Login({ user: 'billing', password: 'secret' }, new NodeRandom(), undefined, origin);
    return login.greet(HELLO, ask as never).catch((refusal: unknown) => refusal);
  };
  expect(await logInFrom(new SigningKey('of other brokers'))).toMatchObject({
    push: { body: { error: ERRORS.BAD_REQUEST.number } },
  });
  expect(world.sessions).toEqual([]);
  expect(await logInFrom(SIGNING_KEY)).toMatchObject(GREETING);
  expect(world.sessions.map((session) => session.address)).toEqual([address]);
  expect(world.events).toEqual([
    [
      'login failed',
      { user: '', address: expect.not.stringContaining('198.51'), reason: expect.stringContaining('signingKeyFile') },
    ],
    ['login', { user: 'billing', address, mechanism: SCRAM }],
  ]);
});

test('if logins are required, a client without a user gets an error that says so', async () => {
  const world = await new World().start(undefined, 'enforce');
  const connection = world.net.connect();
  connection.receive(encodeRequest(Op.hello, 1, 0, HELLO));
  const { number } = ERRORS.AUTHENTICATION_FAILED;
  expect(read(connection, Op.hello)).toMatchObject([
    { kind: 'error', error: number, detail: 'this broker requires a login' },
    { push: { body: { error: number } } },
  ]);
  expect(connection.closing).toBe(true);
  expect(world.sessions).toEqual([]);
  expect(world.events).toMatchObject([['login failed', { user: '', reason: 'the client did not log in' }]]);
});

test('an unknown mechanism and malformed messages are logged as failed logins', async () => {
  const world = await new World().start();
  const begin = (mechanism: string, data: string): FakeConnection => {
    const connection = world.net.connect();
    connection.receive(encodeRequest(Op.hello, 1, 0, { ...HELLO, auth: { mechanism, data } }));
    return connection;
  };
  begin('PLAIN', 'x');
  begin(SCRAM, 'x');
  begin(SCRAM, 'n,,n=billing,r=fyko+d2lbbFgONRv9qkxdawL').receive(encodeRequest(Op.authenticate, 2, 0, { data: 'x' }));
  expect(world.events).toMatchObject([
    ['login failed', { user: '', reason: expect.stringContaining('"PLAIN" is unknown') }],
    ['login failed', { user: '' }],
    ['login failed', { user: 'billing' }],
  ]);
});

test('if logins are required, unauthenticated clients can use only half of the connections', async () => {
  const world = await new World().start(undefined, 'enforce', { maxConnections: 8 });
  const refused = (connection: FakeConnection): boolean => connection.closing;
  const unauthenticated = Array.from({ length: 6 }, () => world.net.connect());
  expect(unauthenticated.map(refused)).toEqual([false, false, false, false, true, true]);
  for (const connection of unauthenticated.filter(refused)) connection.destroy();
  // A login frees capacity for another unauthenticated connection.
  await logIn(unauthenticated[0] as FakeConnection, 'billing', 'secret');
  expect(world.sessions.length).toBe(1);
  expect([world.net.connect(), world.net.connect()].map(refused)).toEqual([false, true]);
});
