import { createDecipheriv, hkdfSync } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { LevelOf } from '../../../src/broker/settings/state/feature-level.ts';
import type { PeerSecrets } from '../../../src/config/peer-secrets.ts';
import { MAX_DATAGRAM_BYTES } from '../../../src/io/net.ts';
import type { Item } from '../../../src/routing/anti-entropy.ts';
import { type CodecOptions, DatagramCodec, DatagramType, type Opened } from '../../../src/routing/datagram.ts';
import { fragmentsOf } from '../../../src/routing/fragments.ts';
import { GossipRouting } from '../../../src/routing/gossip-routing.ts';
import { destinationOf, ENCRYPTION_LEVEL, type MemberRow, readsEncrypted } from '../../../src/routing/member-table.ts';
import { FIRST_CONFIDENTIAL_KIND, ItemKind } from '../../../src/routing/record-codec.ts';
import { releasedModule } from '../../tools/support/released-module.ts';
import { cluster, type Node, SeededRandom, settle, World } from './world.ts';

const { GossipRouting: Released } = await releasedModule<{ GossipRouting: typeof GossipRouting }>(
  'routing/gossip-routing.js',
);

const RELEASED = { featureLevel: 6, Routing: Released };
const TODAY = { featureLevel: ENCRYPTION_LEVEL, Routing: GossipRouting };

const SENDER = { brokerName: 'orders-eu', replicaId: 2, generation: 3, version: 7 };
const TOPIC: Item = { kind: ItemKind.topic, bytes: Buffer.from('a topic') };
const USER: Item = { kind: FIRST_CONFIDENTIAL_KIND, bytes: Buffer.from('a verifier') };

let seed = 1;
const codec = (options: Partial<CodecOptions> = {}, firstSequence = 0): DatagramCodec =>
  new DatagramCodec({ clusterId: 'x', secret: 'old', random: new SeededRandom(seed++), ...options }, firstSequence);
/** @returns a copy of a datagram with one item */
function datagram(by: DatagramCodec, encrypted = true, item = TOPIC): Uint8Array {
  const to = by.begin(DatagramType.gossip, SENDER, encrypted);
  by.item(to, item);
  return Uint8Array.from(by.seal(to));
}
const opened = (by: DatagramCodec, bytes: Uint8Array): Opened => {
  const result = by.open(bytes);
  if (typeof result === 'string') throw new Error(result);
  return result;
};

describe('an encrypted datagram', () => {
  test('is read by others with the secret, and shows nothing to the rest', () => {
    const sender = codec();
    const bytes = datagram(sender);
    const { type, sender: from, body, isEncrypted, isPrivate, sequence } = opened(codec(), bytes);
    expect({ type, from, isEncrypted, isPrivate, sequence }).toEqual({
      ...{ type: DatagramType.gossip, from: SENDER, isEncrypted: true, isPrivate: true, sequence: 0 },
    });
    expect([body.u8(), Buffer.from(body.bytes(body.u16()))]).toEqual([TOPIC.kind, TOPIC.bytes]);
    for (const text of ['a topic', SENDER.brokerName]) expect(Buffer.from(bytes).includes(text)).toBe(false);
    expect(Buffer.from(datagram(sender, false)).includes('a topic')).toBe(true);
  });

  test('has a key by HKDF of the secret, the cluster and the salt that it carries', () => {
    const bytes = datagram(codec());
    const salt = bytes.subarray(10, 26);
    const key = new Uint8Array(
      hkdfSync('sha256', 'old', 'ledgermq gossip 2', Buffer.concat([Buffer.from('x'), salt]), 32),
    );
    const nonce = Buffer.concat([bytes.subarray(6, 10), new Uint8Array(8)]);
    const decipher = createDecipheriv('aes-256-gcm', key, nonce).setAuthTag(bytes.subarray(-16));
    const plain = Buffer.concat([decipher.update(bytes.subarray(26, -16)), decipher.final()]);
    expect(plain.includes('a topic')).toBe(true);
  });

  test('is refused when any bit was changed, also one of a sender that is known', () => {
    const reader = codec();
    const sender = codec();
    const bytes = datagram(sender);
    for (const isKnown of [false, true]) {
      for (let bit = 0; bit < bytes.length * 8; bit++) {
        const changed = Uint8Array.from(bytes);
        changed[bit >> 3] = (changed[bit >> 3] as number) ^ (1 << (bit & 7));
        expect(reader.open(changed)).toBeTypeOf('string');
      }
      expect(reader.open(bytes.subarray(0, -1))).toBe('mac');
      expect(opened(reader, datagram(sender)).isEncrypted, `known: ${isKnown}`).toBe(true);
    }
  });

  test.each([
    { reader: { secret: 'new' }, refusal: 'mac' },
    { reader: { clusterId: 'y' }, refusal: 'foreign' },
    { reader: { secret: 'new', secretAlso: 'old' }, refusal: null },
    { reader: { secret: '', secretAlso: 'old' }, refusal: null },
    { reader: { secret: '' }, refusal: 'mac' },
  ])('for a reader with $reader: $refusal', ({ reader, refusal }) => {
    for (const encrypted of [true, false]) {
      const result = codec(reader).open(datagram(codec(), encrypted));
      expect(typeof result === 'string' ? result : null).toBe(refusal);
    }
  });

  test('never has the nonce of another one with the same key', () => {
    const sender = codec({}, 0xffff_fffe);
    const reader = codec();
    const nonces = Array.from({ length: 4 }, () => {
      const bytes = datagram(sender);
      expect(opened(reader, bytes).sender).toEqual(SENDER);
      return Buffer.from(bytes.subarray(6, 26)).toString('hex');
    });
    expect(new Set(nonces).size).toBe(4);
    // The number starts again with another salt.
    expect(new Set(nonces.map((nonce) => nonce.slice(8))).size).toBe(2);
    const to = sender.begin(DatagramType.gossip, SENDER, true);
    sender.seal(to);
    expect(() => sender.seal(to)).toThrow('sealed twice');
  });

  test('is as large as a signed one at most', () => {
    const sender = codec();
    const to = sender.begin(DatagramType.gossip, SENDER, true);
    sender.item(to, { kind: ItemKind.topic, bytes: new Uint8Array(sender.capacity(to)) });
    expect(sender.seal(to).length).toBe(MAX_DATAGRAM_BYTES);
  });
});

describe('a confidential item', () => {
  const [fragment] = fragmentsOf({ kind: USER.kind, bytes: new Uint8Array(2_000) }) as [Item];

  test.each([USER, fragment])('travels only in an encrypted datagram, and only with a secret', (item) => {
    const sender = codec();
    expect(sender.admits(sender.begin(DatagramType.gossip, SENDER, true), item)).toBe(true);
    expect(sender.admits(sender.begin(DatagramType.gossip, SENDER, false), item)).toBe(false);
    expect(() => datagram(sender, false, item)).toThrow('others can read');
    const open = codec({ secret: '', secretAlso: 'new' });
    expect(open.admits(open.begin(DatagramType.gossip, SENDER, true), item)).toBe(false);
  });

  test('is not trusted in a datagram that was encrypted with the empty secret', () => {
    const bytes = datagram(codec({ secret: '' }));
    expect(opened(codec({ secretAlso: '' }), bytes)).toMatchObject({ isEncrypted: true, isPrivate: false });
  });
});

/** What a broker has sent: datagrams by their version. */
function heardFrom(nodes: readonly Node[]): Map<string, Set<number>> {
  const versions = new Map<string, Set<number>>();
  for (const to of nodes) {
    const hear = to.onDatagram;
    to.onDatagram = (bytes, host, port) => {
      const key = `${host} → ${to.host}`;
      versions.set(key, (versions.get(key) ?? new Set()).add(bytes[1] as number));
      hear?.(bytes, host, port);
    };
  }
  return versions;
}

describe('a cluster of brokers', () => {
  test('does not encrypt for a member that has restarted since it sent its record: it may run an older release', () => {
    const world = new World(49);
    const nodes = cluster(world, 3);
    settle(world, nodes);
    world.run(1_000);
    const [first, second] = nodes as [Node, Node];
    const row = first.routing.gossip.members.find(second.options) as MemberRow;
    const { version } = row.record;
    expect(destinationOf(row).readsEncrypted).toBe(true);
    expect(readsEncrypted(row, version + 1)).toBe(true);
    row.heardVersion = version + 2 ** 20;
    expect(destinationOf(row).readsEncrypted).toBe(false);
  });

  test('that encrypts everything takes in one that does not yet', () => {
    const world = new World(54);
    const nodes = cluster(world, 4);
    const [, , , late] = nodes as [Node, Node, Node, Node];
    for (const node of nodes) if (node !== late) node.start({ encryptedOnly: true });
    world.run(5_000);
    late.start();
    expect(world.until(5_000, () => nodes.every((node) => node.routing.gossip.liveCount === 4))).toBe(true);
  });

  test('a replayed datagram has no effect, wherever it comes from', () => {
    const world = new World(50);
    const nodes = cluster(world, 3);
    settle(world, nodes);
    const [first, second] = nodes as [Node, Node];
    const recorded: Uint8Array[] = [];
    const hear = first.onDatagram;
    first.onDatagram = (bytes, host, port) => {
      if (host === second.host) recorded.push(Uint8Array.from(bytes));
      hear?.(bytes, host, port);
    };
    second.routing.publishBroker({ term: 5 });
    world.run(3_000);
    second.routing.publishBroker({ term: 6 });
    world.run(3_000);
    const row = first.routing.gossip.members.find(second.options);
    const before = { record: row?.record, heardFrom: row?.heardFrom, taken: first.routing.gossip.counts.recordsTaken };
    expect(recorded.length).toBeGreaterThan(10);
    for (const bytes of recorded) hear?.(bytes, 'elsewhere', 1);
    expect({ record: row?.record, heardFrom: row?.heardFrom, taken: first.routing.gossip.counts.recordsTaken }).toEqual(
      before,
    );
    expect(row?.record.term).toBe(6);
  });

  const CHANGES: readonly (readonly [what: string, steps: readonly PeerSecrets[]])[] = [
    [
      'from one secret to another',
      [
        { secret: 'old' },
        { secret: 'old', secretAlso: 'new' },
        { secret: 'new', secretAlso: 'old' },
        { secret: 'new' },
      ],
    ],
    [
      'from no secret to the first one',
      [{ secret: '' }, { secret: '', secretAlso: 'new' }, { secret: 'new', secretAlso: '' }, { secret: 'new' }],
    ],
  ];
  test.each(CHANGES)(
    'changes %s in three rolling restarts, without a broker that others miss',
    (_, [start, ...steps]) => {
      const world = new World(52);
      const nodes = cluster(world, 6, { ...start, featureLevel: ENCRYPTION_LEVEL });
      const [released] = nodes as [Node];
      released.options = { ...released.options, ...RELEASED };
      settle(world, nodes);
      for (const step of steps) {
        for (const node of nodes) {
          node.routing.stop();
          node.crash();
          const { secretAlso: _, ...options } = node.options;
          node.options = { ...options, ...TODAY, ...step };
          node.start();
          expect(world.until(5_000, () => nodes.every((one) => one.routing.gossip.liveCount === nodes.length))).toBe(
            true,
          );
        }
        world.run(10_000);
        expect(nodes.map(({ routing }) => routing.gossip.counts.refused.mac)).toEqual([0, 0, 0, 0, 0, 0]);
      }
    },
  );

  test('that sends only encrypted datagrams also finds its members so, and hears no others', () => {
    const world = new World(53);
    const nodes = cluster(world, 4);
    const [, , , signing] = nodes as [Node, Node, Node, Node];
    signing.options = { ...signing.options, ...RELEASED };
    for (const node of nodes) node.start(node === signing ? {} : { encryptedOnly: true });
    world.run(10_000);
    expect(nodes.map((node) => node.routing.gossip.liveCount)).toEqual([3, 3, 3, 1]);
    expect(nodes[0]?.routing.gossip.counts.refused.unencrypted).toBeGreaterThan(0);
  });

  test('the level from which datagrams are encrypted is that of the first release that can read them', () => {
    expect(ENCRYPTION_LEVEL).toBe(LevelOf.encryptedGossip);
  });

  test('of commit 33f687c and of today: all find each other, and only today’s brokers encrypt among themselves', () => {
    const world = new World(51);
    const nodes = cluster(world, 9);
    const old = nodes.filter((_, at) => at % 3 === 0);
    for (const node of old) node.options = { ...node.options, ...RELEASED };
    settle(world, nodes);
    world.run(5_000);
    // Before they knew their releases, brokers greeted each other with both versions.
    const refused = () => nodes.map((node) => ({ ...node.routing.gossip.counts.refused }));
    const before = refused();
    const versions = heardFrom(nodes);
    world.run(30_000);
    for (const from of nodes) {
      for (const to of nodes) {
        const seen = versions.get(`${from.host} → ${to.host}`);
        if (from !== to)
          expect([...(seen ?? [])], `${from.host} → ${to.host}`).toEqual([
            old.includes(from) || old.includes(to) ? 1 : 2,
          ]);
      }
    }
    expect(refused()).toEqual(before);

    // A rolling upgrade, then one broker goes back to the former release.
    for (const node of old) {
      node.crash();
      node.options = { ...node.options, ...TODAY };
      node.start();
      world.run(3_000);
    }
    const [back] = nodes as [Node];
    back.crash();
    back.options = { ...back.options, ...RELEASED };
    back.start();
    expect(world.until(5_000, () => nodes.every((node) => node.routing.gossip.liveCount === 9))).toBe(true);
    world.run(30_000);
    expect(nodes.every((node) => node.routing.members().every(({ state }) => state === 'alive'))).toBe(true);
  });
});
