import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { withEnvironment } from '../../../../src/client/connections/endpoints.ts';
import { Login } from '../../../../src/client/connections/login.ts';
import { LedgerClient } from '../../../../src/client/ledger-client.ts';
import type { ClientCredentials } from '../../../../src/client/options.ts';
import { readClientFirst, ScramServer, scramKeys, verifierOf } from '../../../../src/protocol/access/scram.ts';
import { decodeRequest, encodeRefusal, encodeResponse } from '../../../../src/protocol/frame.ts';
import { Op, type RequestBody, type RequestOp } from '../../../../src/protocol/operations.ts';
import { RESPONSES } from '../../../tools/support/protocol/samples.ts';
import { ScriptedGroup, SeededRandom } from '../../../tools/support/scripted-broker.ts';
import { tempDisk } from '../../../tools/support/temp-disk.ts';

const HELLO = { minVersion: 1, maxVersion: 1, clientId: 'c', namespace: '', zone: '', agent: 'test' };
const SALT = 'AAECAwQFBgcICQoLDA0ODw==';
const verifier = verifierOf(await scramKeys('secret', SALT, 4_096));

/** A broker's side of logins. @param stored the verifier that the broker has */
function scripted(stored = verifier) {
  const asked: RequestOp[] = [];
  let server: ScramServer | null = null;
  const ask = async (op: RequestOp, body: unknown): Promise<never> => {
    asked.push(op);
    if (op === Op.hello) {
      const { auth } = body as RequestBody<'hello'>;
      server = new ScramServer(readClientFirst(auth?.data ?? ''), 'more', SALT, 4_096, [stored]);
      return { ...RESPONSES[Op.hello], auth: { data: server.first } } as never;
    }
    const done = (server as ScramServer).finish((body as RequestBody<'authenticate'>).data);
    return { data: done?.message ?? `v=${Buffer.alloc(32).toString('base64')}` } as never;
  };
  return { ask, asked };
}

test.each<[string, ConstructorParameters<typeof Login>[0]]>([
  ['an object', { user: 'billing', password: 'secret' }],
  ['a function', () => ({ user: 'billing', password: 'secret' })],
  ['an asynchronous function', async () => ({ user: 'billing', password: 'secret' })],
])('a client logs in with credentials from %s', async (_, credentials) => {
  const broker = scripted();
  expect(await new Login(credentials, new SeededRandom()).greet(HELLO, broker.ask)).toMatchObject(RESPONSES[Op.hello]);
  expect(broker.asked).toEqual([Op.hello, Op.authenticate]);
});

test('a client does not use a broker that cannot prove that it knows the user', async () => {
  const login = new Login({ user: 'billing', password: 'secret' }, new SeededRandom());
  const impostor = scripted(verifierOf(await scramKeys('guessed', SALT, 4_096)));
  await expect(login.greet(HELLO, impostor.ask)).rejects.toThrow(
    /AUTHENTICATION_FAILED: the login of user "billing" failed: the broker could/,
  );
});

test('a reconnect does not derive the keys again', async () => {
  const login = new Login({ user: 'billing', password: 'secret' }, new SeededRandom());
  await login.greet(HELLO, scripted().ask);
  let isDone = false;
  void login.greet(HELLO, scripted().ask).then(() => {
    isDone = true;
  });
  // Only promises that need no thread settle meanwhile.
  for (let i = 0; i < 100; i++) await Promise.resolve();
  expect(isDone).toBe(true);
});

/** Client and broker on a manual clock. The users have no passwords, so that logins need no time of a processor. */
function world(credentials: ClientCredentials | undefined, admits: (atMs: number) => boolean) {
  const group = new ScriptedGroup();
  const url = group.endpoints[0] as string;
  const { clock, net } = group;
  const serve = (connection: Parameters<Parameters<typeof net.listen>[1]>[0]) => ({
    onFrame: (_: unknown, frame: Uint8Array) => {
      const request = decodeRequest(frame);
      if ('error' in request) throw request.error;
      const { op, requestId } = request;
      if (op === Op.route) connection.send(encodeResponse(op, requestId, group.route()));
      if (op !== Op.hello) return;
      const greeting = { ...RESPONSES[Op.hello], enforcesLevel: true, auth: { data: '' } };
      if (admits(clock.monotonicMs() - startMs)) connection.send(encodeResponse(op, requestId, greeting));
      else
        clock.setTimer(credentials === undefined ? 0 : 1_000, () =>
          connection.send(encodeRefusal(requestId, 'AUTHENTICATION_FAILED')),
        );
    },
    onClose: () => undefined,
  });
  const startMs = clock.monotonicMs();
  for (const endpoint of group.endpoints) net.listen(endpoint, serve);
  const client = group.client(credentials === undefined ? {} : { credentials: () => credentials });
  const connected = client.connect().then(
    () => 'connected',
    (error: Error) => error.message,
  );
  return { url, clock, connected, client };
}

/** Time after which `connected` settles. */
async function settled({
  clock,
  connected,
}: ReturnType<typeof world>): Promise<{ readonly ms: number; readonly result: string }> {
  let result: string | null = null;
  void connected.then((value) => {
    result = value;
  });
  let ms = 0;
  for (; result === null; ms += 100) await clock.run(100);
  return { ms, result };
}

test('a failed login is repeated for 3 s, and then reported with user and address', async () => {
  const denied = world({ user: 'billing' }, () => false);
  const { ms, result } = await settled(denied);
  expect(result).toMatch(/^AUTHENTICATION_FAILED: ws:\/\/a:1: the login of user "billing" failed/);
  expect(ms).toBeGreaterThanOrEqual(3_000);
  expect(ms).toBeLessThan(5_000);
  // Later calls do not wait again.
  const sent = denied.client.producer().send({ topic: 't', body: 'x' });
  const failed = expect(sent).rejects.toThrow('AUTHENTICATION_FAILED');
  await denied.clock.run(2_000);
  await failed;
});

test('a user that a broker learns of a moment later can log in', async () => {
  expect((await settled(world({ user: 'billing' }, (atMs) => atMs > 1_500))).result).toBe('connected');
});

test('a client without credentials fails at once if the broker requires a login', async () => {
  const { ms, result } = await settled(world(undefined, () => false));
  expect(result).toMatch(/^AUTHENTICATION_FAILED: ws:\/\/a:1 requires a login: set the option credentials/);
  expect(ms).toBeLessThanOrEqual(200);
});

test('a peer that ignores the login is refused', async () => {
  const login = new Login({ user: 'billing', password: 'secret' }, new SeededRandom());
  await expect(login.greet(HELLO, async () => RESPONSES[Op.hello] as never)).rejects.toThrow('has ignored the login');
});

test('credentials from environment variables', async () => {
  const file = join(tempDisk().directory, 'password');
  const env = { LEDGERMQ_USER: 'billing', LEDGERMQ_PASSWORD_FILE: file };
  expect(() => withEnvironment({}, env)).toThrow(/LEDGERMQ_PASSWORD_FILE names a file that cannot be read: ENOENT/);
  writeFileSync(file, 'secret\n');
  const { credentials } = withEnvironment({}, env);
  writeFileSync(file, 'renewed\r\n');
  expect((credentials as () => ClientCredentials)()).toEqual({ user: 'billing', password: 'renewed' });
  expect(withEnvironment({ credentials: { user: 'other' } }, env).credentials).toEqual({ user: 'other' });
  expect(() => withEnvironment({}, { LEDGERMQ_PASSWORD_FILE: file })).toThrow('LEDGERMQ_USER is not');
});

test.each([
  [{ user: 'a b', password: 'x' }, 'is not a user name'],
  [{ user: 'a' }, 'credentials.password is missing'],
  [{ user: 'a', password: 'Gefährlich' }, 'printable ASCII'],
  [{ user: 'a', pasword: 'x' }, 'did you mean password?'],
])('credentials %j are refused when the client is created', (credentials, problem) => {
  expect(() => new LedgerClient({ endpoints: 'ws://a:1', credentials })).toThrow(problem);
});
