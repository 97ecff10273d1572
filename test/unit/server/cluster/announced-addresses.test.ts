import { expect, test } from 'vitest';
import { readConfig } from '../../../../src/config.ts';
import { AnnouncedAddresses } from '../../../../src/server/cluster/announced-addresses.ts';

const config = {
  advertisedHost: 'a-0.a.prod.svc',
  replicaId: 1,
  replicas: [{ replicaId: 1, host: 'a-0.a', port: 7460 }],
};
const hints = new AnnouncedAddresses(config, () => [
  { address: { host: 'a-2.a.copy.svc', port: 7461 }, ip: '10.9.9.9' },
  { address: { host: 'a-0.a.prod.svc', port: 7461 }, ip: '10.0.1.0' },
  { address: { host: 'a-1.a.prod.svc', port: 7461 }, ip: '10.0.1.1' },
  { address: { host: 'a-2.a.prod.svc', port: 7461 } },
]);

test.each([
  ['follows the answer of the name server', 'a-1.a.prod.svc', 7460, ['10.0.0.1'], ['10.0.0.1', '10.0.1.1']],
  ['replaces a missing answer, also for the short name', 'A-1.a', 7461, [], ['10.0.1.1']],
  ['precedes an address that has passed to another broker', 'a-1.a', 7461, ['10.0.1.0'], ['10.0.1.1', '10.0.1.0']],
  ['is not tried twice', 'a-1.a', 7461, ['10.0.1.1'], ['10.0.1.1']],
  ['does not count for another port', 'a-1.a', 7471, [], []],
  ['of a copy in another domain does not count', 'a-2.a', 7461, [], []],
])('an announced address %s', (_title, host, port, resolved, expected) => {
  expect(hints.addressesOf(host, port, resolved)).toEqual(expected);
});

const read = (flags: Record<string, string>): ReturnType<typeof readConfig> =>
  readConfig({ flags: { dataDir: '/data', ...flags } });

test.each(['10.244.0.255', 'fd00::1', '::ffff:10.0.0.1'])('advertisedIp accepts %s', (advertisedIp) => {
  expect(read({ advertisedIp }).config.advertisedIp).toBe(advertisedIp);
});

test.each(['a-0.a', '10.0.0', '10.0.0.256', '10.0.0.1.', '10.0.0.1:7460', '[fd00::1]'])(
  'advertisedIp refuses %s',
  (advertisedIp) => {
    expect(() => read({ advertisedIp })).toThrow('an IPv4 or IPv6 address');
  },
);

test('discoveryAddress without advertisedIp causes a warning', () => {
  expect(read({ discoveryAddress: 'all:7460' }).warnings).toContainEqual(
    expect.stringContaining('no effect without advertisedIp'),
  );
});
