import { expect, test } from 'vitest';
import { ConfigError, type ConfigSources, readConfig } from '../../../../src/config.ts';
import { refuseUnchosenAccess } from '../../../../src/server/process/exposure.ts';

function problemsOf(sources: ConfigSources): readonly string[] {
  const configuration = readConfig(sources);
  try {
    refuseUnchosenAccess(configuration);
    return [];
  } catch (error) {
    if (error instanceof ConfigError) return error.problems;
    throw error;
  }
}

const CLIENTS = expect.stringContaining('clientAccess is not set');
const PEERS = expect.stringContaining('act as replicas');

test.each([
  undefined,
  'localhost',
  'LocalHost',
  '127.0.0.1',
  '127.8.9.10',
  '127.1',
  '::1',
  '[::1]',
  '0:0:0:0:0:0:0:1',
  '::0001',
])('a broker on the loopback host %s needs no choice', (host) => {
  expect(problemsOf({ flags: { host } })).toEqual([]);
});

test.each([
  '::',
  '0.0.0.0',
  '0',
  '10.0.0.7',
  '128.0.0.1',
  'fd00::1',
  '::1:1',
  'a1.example',
  'localhost.example',
  '127.0.0.1.example',
  // These look like addresses. The first is resolved as a name, and the second is octal for 87.0.0.1.
  '127.0.0.256',
  '0127.0.0.1',
])('a broker on the host %s needs both choices', (host) => {
  expect(problemsOf({ flags: { host } })).toEqual([CLIENTS, PEERS]);
});

test.each([
  [{ clientAccess: 'enforce' }, [PEERS]],
  [{ clientAccess: 'open' }, [PEERS]],
  [{ peerSecret: 's' }, [CLIENTS]],
  [{ peerSecret: 's', adminPasswordFile: 'admin.password' }, [CLIENTS]],
  [{ advertisedHost: '127.0.0.1', rocketmqClients: 'off', httpJobs: 'off', dashboard: 'off' }, [CLIENTS, PEERS]],
  [{ clientAccess: 'open', peerSecret: '', peerSecretAlso: '' }, [PEERS]],
  [{ clientAccess: 'open', peerSecret: 's' }, []],
  [{ clientAccess: 'observe', peerSecret: 's' }, []],
  [{ clientAccess: 'enforce', peerSecret: 's' }, []],
  // The first two of the three steps that give a running cluster its secret.
  [{ clientAccess: 'open', peerSecretAlso: 's' }, []],
  [{ clientAccess: 'open', peerSecret: 's', peerSecretAlso: 'allow-empty' }, []],
])('off loopback, only what is missing is refused: %j', (file, problems) => {
  expect(problemsOf({ file: { host: '::', ...file } })).toEqual(problems);
});

test('an empty variable is no choice', () => {
  const env = { LEDGERMQ_HOST: '::', LEDGERMQ_CLIENT_ACCESS: '', LEDGERMQ_PEER_SECRET: '' };
  expect(problemsOf({ env })).toEqual([CLIENTS, PEERS]);
});

test('a refusal names the source of the host, and each of its two choices ends it', () => {
  const env = { LEDGERMQ_HOST: '::' };
  for (const problem of problemsOf({ env })) {
    const [reason, ...choices] = problem.split('\n');
    expect(reason).toMatch(/^LEDGERMQ_HOST: other machines may reach ::/);
    expect(choices).toHaveLength(2);

    for (const choice of choices) {
      const chosen = Object.fromEntries(Array.from(choice.matchAll(/(LEDGERMQ_\w+)=(\S+)/g), ([, ...pair]) => pair));
      expect(problemsOf({ env: { ...env, ...chosen } })).toEqual(problemsOf({ env }).filter((one) => one !== problem));
    }
  }
});
