import { describe, expect, it } from 'vitest';
import {
  readClientFirst,
  ScramClient,
  ScramServer,
  scramKeys,
  verifierOf,
} from '../../../../src/protocol/access/scram.ts';

const SALT = 'W22ZaJ0SNY7soEsUEjb6gQ==';
const keysFor = (password: string) => (salt: string, iterations: number) => scramKeys(password, salt, iterations);
const verifier = async (password: string) => verifierOf(await scramKeys(password, SALT, 4096));

async function login({ typed = 'pencil', stored = ['pencil'], tamper = (text: string) => text }) {
  const client = new ScramClient('user', 'rOprNGfwEbeRWgbNEkqO', keysFor(typed));
  const server = new ScramServer(
    readClientFirst(client.first),
    '%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0',
    SALT,
    4096,
    await Promise.all(stored.map(verifier)),
  );
  const result = server.finish(tamper(await client.final(server.first)));
  if (result !== null) client.finish(result.message);
  return { client, server, result };
}

describe('SCRAM-SHA-256', () => {
  it('sends the messages of the example in RFC 7677', async () => {
    const { client, server, result } = await login({});
    expect(client.first).toBe('n,,n=user,r=rOprNGfwEbeRWgbNEkqO');
    expect(server.first).toBe('r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096');
    expect(await client.final(server.first)).toBe(
      'c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=',
    );
    expect(result?.message).toBe('v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=');
  });

  it('accepts either of two passwords, and says which one it was', async () => {
    const stored = ['old', 'new'];
    expect((await login({ typed: 'old', stored })).result?.verifier).toEqual(await verifier('old'));
    expect((await login({ typed: 'new', stored })).result?.verifier).toEqual(await verifier('new'));
  });

  it('refuses a wrong password, a user without a password, and a changed message', async () => {
    expect((await login({ typed: 'pen' })).result).toBeNull();
    expect((await login({ stored: [] })).result).toBeNull();
    expect((await login({ tamper: (text) => text.replace('hNlF', 'hNlG') })).result).toBeNull();
    expect((await login({ tamper: (text) => text.replace('biws', 'eSws') })).result).toBeNull();
    expect((await login({ tamper: (text) => text.replace(/p=.*/, 'p=AAAA') })).result).toBeNull();
  });

  it('refuses a broker that does not know the user, answers another login, or asks for few iterations', async () => {
    const client = new ScramClient('user', 'rOprNGfwEbeRWgbNEkqO', keysFor('pencil'));
    await expect(client.final(`r=rOprNGfwEbeRWgbNEkqOx,s=${SALT},i=1`)).rejects.toThrow('iterations');
    await expect(client.final(`r=rOprNGfwEbeRWgbNEkqO,s=${SALT},i=4096`)).rejects.toThrow('did not start');
    await client.final(`r=rOprNGfwEbeRWgbNEkqOx,s=${SALT},i=4096`);
    expect(() => client.finish('v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=')).toThrow('could not prove');
  });
});
