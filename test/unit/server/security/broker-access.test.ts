import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Accounts } from '../../../../src/broker/admin/access/accounts.ts';
import { Users } from '../../../../src/broker/admin/access/state/users.ts';
import type { Timer } from '../../../../src/io/clock.ts';
import { NodeRandom } from '../../../../src/io/node/random.ts';
import { scramKeys, verifierOf } from '../../../../src/protocol/access/scram.ts';
import { BrokerAccess } from '../../../../src/server/security/broker-access.ts';
import { FakeClock } from '../../../tools/support/fake-clock.ts';
import { tempDisk } from '../../../tools/support/temp-disk.ts';

const REREAD_MS = 30_000;
const FORMER_MS = 600_000;

class Clock extends FakeClock {
  /** Reads of the file that were planned so far. */
  reads = 0;

  override setTimer(delayMs: number, callback: () => void): Timer {
    if (delayMs === REREAD_MS) this.reads++;
    return super.setTimer(delayMs, callback);
  }
}

/** A broker with one secret in a file. */
class World {
  readonly clock = new Clock();
  readonly #disk = tempDisk();
  readonly file = join(this.#disk.directory, 'secret');
  readonly #events: string[] = [];

  open(setting: 'adminPasswordFile' | 'adminTokenFile' | 'signingKeyFile', path = this.file): Promise<BrokerAccess> {
    const config = {
      clientAccess: 'open',
      adminPasswordFile: '',
      adminTokenFile: '',
      signingKeyFile: '',
      clusterId: 'x',
      peerSecret: '',
    } as const;
    const io = { clock: this.clock, disk: this.#disk.disk, random: new NodeRandom() };
    return BrokerAccess.open({ ...config, [setting]: path }, io, (name, { reason = '' }) =>
      this.#events.push(`${name} ${reason}`.trim()),
    );
  }

  write(content: string | Uint8Array): void {
    writeFileSync(this.file, content);
  }

  /** Lets time pass, and waits until the file has been read again. @returns the events since the last call */
  async pass(ms = REREAD_MS): Promise<string[]> {
    const { reads } = this.clock;
    this.clock.advance(ms);
    while (this.clock.reads === reads) await new Promise(setImmediate);
    return this.#events.splice(0);
  }
}

/** Those of the passwords with which the administrator can log in. */
async function working({ options }: BrokerAccess, ...passwords: string[]): Promise<string[]> {
  const { salt, iterations, verifiers } = new Accounts(new Users(), options.admin, options.decoyKey).passwordRecord(
    'admin',
  );
  const keys = await Promise.all(
    passwords.map(async (password) => verifierOf(await scramKeys(password, salt, iterations)).storedKey),
  );
  return passwords.filter((_, at) => verifiers.some(({ storedKey }) => storedKey === keys[at]));
}

test.each([
  ['of echo', 'top secret \n'],
  ['of Windows', 'top secret \r\n'],
  ['with a byte order mark', '\uFEFFtop secret \r\n'],
  ['without a line break', 'top secret '],
])('the administrator can log in with the password from a file %s', async (_, content) => {
  const world = new World();
  world.write(content);
  const access = await world.open('adminPasswordFile');
  expect(await working(access, 'top secret ', 'top secret')).toEqual(['top secret ']);
  expect(access.options.admin()?.type).toBe('super');
});

test('without the settings there is no administrator and no token', async () => {
  const access = await new World().open('adminPasswordFile', '');
  expect([access.options.admin(), access.adminToken]).toEqual([null, undefined]);
});

test.each([
  ['that does not exist', () => undefined, 'there is no such file; correct the path'],
  ['that is a directory', (at: string) => mkdirSync(at), 'it is a directory; name the file in it'],
  ['without a password', (at: string) => writeFileSync(at, '\n'), 'is empty: write the secret into it'],
  ['with other characters', (at: string) => writeFileSync(at, 'Gef\u00e4hrlich'), 'printable ASCII'],
  ['in UTF-16', (at: string) => writeFileSync(at, 'top secret', 'utf16le'), 'save it as UTF-8'],
  ['of another kind', (at: string) => writeFileSync(at, 'x'.repeat(5_000)), 'more than 4096 bytes'],
])('a file %s stops the start with an error that names it', async (_, make, problem) => {
  const world = new World();
  make(world.file);
  const error = await world.open('adminPasswordFile').catch((thrown: Error) => thrown.message);
  expect(error).toContain(`adminPasswordFile ${world.file}`);
  expect(error).toContain(problem);
});

test('a changed password works without a restart, and the former one for another 10 minutes', async () => {
  const world = new World();
  world.write('first\n');
  const access = await world.open('adminPasswordFile');
  const passwords = ['first', 'second', 'third'];
  let changes = 0;
  access.watch(() => changes++);
  const record = access.options.admin();
  expect(await world.pass()).toEqual([]);
  expect([access.options.admin() === record, changes]).toEqual([true, 0]);

  world.write('second\n');
  expect(await world.pass()).toEqual(['secret changed']);
  expect([await working(access, ...passwords), changes]).toEqual([['first', 'second'], 1]);
  await world.pass(FORMER_MS - 1);
  expect(await working(access, ...passwords)).toEqual(['first', 'second']);
  world.clock.advance(1);
  expect([await working(access, ...passwords), changes]).toEqual([['second'], 2]);

  // Two changes in a short time: only the last two passwords work, and the time starts again.
  world.write('first');
  await world.pass();
  world.write('third');
  await world.pass();
  expect(await working(access, ...passwords)).toEqual(['first', 'third']);
  await world.pass(FORMER_MS - 1);
  expect(await working(access, ...passwords)).toEqual(['first', 'third']);
  access.close();
  expect(world.clock.timers).toBe(0);
});

test('a file that cannot be used is reported, and the former password stays', async () => {
  const world = new World();
  world.write('first');
  const access = await world.open('adminPasswordFile');
  access.watch(() => expect.unreachable());
  const refused = (problem: string) => [
    expect.stringMatching(new RegExp(`^secret refused adminPasswordFile .*${problem}`)),
  ];
  world.write('');
  expect(await world.pass()).toEqual(refused('is empty'));
  world.write('Gef\u00e4hrlich');
  expect(await world.pass()).toEqual(refused('printable ASCII'));
  rmSync(world.file);
  expect(await world.pass()).toEqual(refused('there is no such file'));
  expect(await working(access, 'first')).toEqual(['first']);
  world.write('first');
  expect(await world.pass()).toEqual([]);
  access.close();
});

test('brokers whose signingKeyFile has the same text have the same key, and a key that can be guessed is refused', async () => {
  const world = new World();
  const keys: unknown[] = [];
  for (const text of [`${'ab'.repeat(32)}\n`, `${'ab'.repeat(32)}\r\n`, 'cd'.repeat(32)]) {
    world.write(text);
    keys.push((await world.open('signingKeyFile')).options.signingKey?.publicKey);
  }
  expect(keys[1]).toBe(keys[0]);
  expect(keys[2]).not.toBe(keys[0]);
  world.write('too short');
  await expect(world.open('signingKeyFile')).rejects.toThrow(
    /signingKeyFile \S+ has fewer than 32 characters.*openssl rand -hex 32/,
  );
});

test('a changed token works without a restart, and the former one for another 10 minutes', async () => {
  const world = new World();
  world.write('abc\n');
  const access = await world.open('adminTokenFile');
  access.watch(() => expect.unreachable());
  const working = () => ['abc', 'def', 'd f', ''].filter((token) => access.adminToken?.isIn(`Bearer ${token}`));
  expect(working()).toEqual(['abc']);
  world.write('d f');
  expect(await world.pass()).toEqual([
    expect.stringMatching(/^secret refused adminTokenFile \S+: a token must have letters/),
  ]);
  expect(working()).toEqual(['abc']);
  world.write('def');
  expect(await world.pass()).toEqual(['secret changed']);
  expect(working()).toEqual(['abc', 'def']);
  await world.pass(FORMER_MS);
  expect(working()).toEqual(['def']);
  access.close();
});
