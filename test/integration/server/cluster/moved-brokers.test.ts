import { expect, test } from 'vitest';
import { type Pod, PodNetwork } from './pod-network.ts';

const NAMES = ['a-1', 'a-2', 'a-3', 'b-1', 'b-2', 'b-3'];
/** Of the 10 s for which sends may stop, this much is left when Kubernetes has started the pods. */
const RECOVERY_MS = 3_000;

/** Whether each broker follows a leader, and has the leaders of all groups in its routes. */
function isWhole({ pods }: PodNetwork): boolean {
  return pods.every(({ server }) => {
    const led =
      server.gossip?.route([]).brokers.filter(({ leader, replicas }) => leader !== 0 && replicas.length === 3) ?? [];
    return (
      (server.replica?.role().leader ?? 0) !== 0 &&
      (server.replica?.commitIndex() ?? 0) > 0 &&
      led.length * 3 === pods.length
    );
  });
}

async function formed(seed: number, names: readonly string[]): Promise<PodNetwork> {
  const network = new PodNetwork(seed);
  for (const name of names) network.dns.set(name, network.start(name).ip);
  expect(await network.run(10_000, () => isWhole(network))).toBe(true);
  await network.run(1_000);
  return network;
}

function deleteAll(network: PodNetwork): Pod[] {
  const former = [...network.pods];
  for (const pod of former) network.delete(pod);
  return former;
}

/** Dials a broker's client port by name. @returns the IP address that answered */
async function reached(network: PodNetwork, from: Pod, name: string): Promise<string | null> {
  let address: string | null = null;
  from.net.dialFrames(`ws://${name}.prod.svc:7460`, 1_000, {
    onOpen: ({ remoteAddress }) => {
      address = remoteAddress.replace(':7460', '');
    },
    onFrame: () => undefined,
    onClose: () => undefined,
  });
  await network.run(250);
  return address;
}

test.each([
  ['has their former addresses', 1],
  ['does not know them', 2],
  ['has addresses that passed to other brokers', 3],
])('all brokers move, and the name server %s', async (kind, seed) => {
  const network = await formed(seed, NAMES);
  const former = deleteAll(network);
  if (kind === 'does not know them') network.dns.clear();
  for (const [at, { name, process }] of former.entries()) {
    const reused = kind.includes('passed') ? { ip: (former[(at + 1) % former.length] as Pod).ip } : {};
    network.start(name, { disk: process.disk, ...reused });
  }
  expect(await network.run(RECOVERY_MS, () => isWhole(network))).toBe(true);
  for (const { name, ip } of network.pods) expect(await reached(network, network.pods[0] as Pod, name)).toBe(ip);
});

test.each([
  ['without a discovery address', () => ({ discoveryAddress: '' })],
  ['with different secrets', (name: string) => ({ peerSecret: `the secret of only ${name}` })],
])('brokers that have all moved %s do not meet', async (_title, flagsOf) => {
  const network = await formed(4, NAMES.slice(0, 3));
  for (const { name, process } of deleteAll(network)) network.start(name, { disk: process.disk, flags: flagsOf(name) });
  await network.run(RECOVERY_MS);
  expect(network.pods.map(({ server }) => server.gossip?.members().length)).toEqual([1, 1, 1]);
  expect(await reached(network, network.pods[0] as Pod, 'a-2')).toBeNull();
});

test('a single broker that moves needs no discovery address', async () => {
  const network = await formed(5, NAMES.slice(0, 3));
  const former = network.pods[2] as Pod;
  network.delete(former);
  await network.run(5_000);
  network.start(former.name, { disk: former.process.disk, flags: { discoveryAddress: '' } });
  expect(await network.run(RECOVERY_MS, () => isWhole(network))).toBe(true);
});

test('a second process with the name of a member gets no traffic, not even after the member has failed', async () => {
  const network = await formed(6, NAMES.slice(0, 3));
  const [first, , original] = network.pods as [Pod, Pod, Pod];
  const second = network.start(original.name);
  for (let round = 0; round < 20; round++) expect(await reached(network, first, original.name)).toBe(original.ip);
  network.delete(original);
  await network.run(30_000);
  expect(await reached(network, first, original.name)).toBeNull();
  expect(second.server.replica?.commitIndex() ?? 0).toBe(0);
});

test('a broker withdraws its IP address after two minutes', async () => {
  const network = new PodNetwork(7);
  const { server, ip } = network.start('a-1');
  await network.run(110_000);
  expect(server.gossip?.members()[0]?.broker.ip).toBe(ip);
  await network.run(15_000);
  expect(server.gossip?.members().map(({ broker }) => broker.ip)).toEqual([undefined]);
});
