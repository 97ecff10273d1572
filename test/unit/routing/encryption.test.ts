import { createDecipheriv, hkdfSync } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import type { PeerSecrets } from '../../../src/config/peer-secrets.ts';
import { MAX_DATAGRAM_BYTES } from '../../../src/io/net.ts';
import type { Item } from '../../../src/routing/anti-entropy.ts';
import { type CodecOptions, DatagramCodec, DatagramType, type Opened } from '../../../src/routing/datagram.ts';
import { fragmentsOf } from '../../../src/routing/fragments.ts';
import { FIRST_CONFIDENTIAL_KIND, ItemKind } from '../../../src/routing/record-codec.ts';
import { cluster, type Node, SeededRandom, settle, World } from '../../tools/support/routing/world.ts';

const SENDER = { brokerName: 'orders-eu', replicaId: 2, generation: 3, version: 7 };
const TOPIC: Item = { kind: ItemKind.topic, bytes: Buffer.from('a topic') };
const USER: Item = { kind: FIRST_CONFIDENTIAL_KIND, bytes: Buffer.from('a verifier') };

let seed = 1;
const codec = (options: Partial<CodecOptions> = {}, firstSequence = 0): DatagramCodec =>
  new DatagramCodec({ clusterId: 'x', secret: 'old', random: new SeededRandom(seed++), ...options }, firstSequence);
/** @returns a copy of a datagram with one item */
function datagram(by: DatagramCodec, item = TOPIC): Uint8Array {
  const to = by.begin(DatagramType.gossip, SENDER);
  by.item(to, item);
  return Uint8Array.from(by.encrypt(to));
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
    const { type, sender: from, body, isPrivate, sequence } = opened(codec(), bytes);
    expect({ type, from, isPrivate, sequence }).toEqual({
      type: DatagramType.gossip,
      from: SENDER,
      isPrivate: true,
      sequence: 0,
    });
    expect([body.u8(), Buffer.from(body.bytes(body.u16()))]).toEqual([TOPIC.kind, TOPIC.bytes]);
    for (const text of ['a topic', SENDER.brokerName]) expect(Buffer.from(bytes).includes(text)).toBe(false);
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
      expect(opened(reader, datagram(sender)).sender, `known: ${isKnown}`).toEqual(SENDER);
    }
  });

  test.each([
    { reader: { secret: 'new' }, refusal: 'mac' },
    { reader: { clusterId: 'y' }, refusal: 'foreign' },
    { reader: { secret: 'new', secretAlso: 'old' }, refusal: null },
    { reader: { secret: '', secretAlso: 'old' }, refusal: null },
    { reader: { secret: '' }, refusal: 'mac' },
  ])('for a reader with $reader: $refusal', ({ reader, refusal }) => {
    const result = codec(reader).open(datagram(codec()));
    expect(typeof result === 'string' ? result : null).toBe(refusal);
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
    const to = sender.begin(DatagramType.gossip, SENDER);
    sender.encrypt(to);
    expect(() => sender.encrypt(to)).toThrow('encrypted twice');
  });

  test('is filled up to the maximum size', () => {
    const sender = codec();
    const to = sender.begin(DatagramType.gossip, SENDER);
    sender.item(to, { kind: ItemKind.topic, bytes: new Uint8Array(sender.capacity(to)) });
    expect(sender.encrypt(to).length).toBe(MAX_DATAGRAM_BYTES);
  });
});

describe('a confidential item', () => {
  const [fragment] = fragmentsOf({ kind: USER.kind, bytes: new Uint8Array(2_000) }) as [Item];

  test.each([USER, fragment])('travels only with a secret', (item) => {
    expect(codec().admits(item)).toBe(true);
    const open = codec({ secret: '', secretAlso: 'new' });
    expect(open.admits(item)).toBe(false);
    expect(() => datagram(open, item)).toThrow('others can read');
  });

  test('is not trusted in a datagram that was encrypted with the empty secret', () => {
    const bytes = datagram(codec({ secret: '' }));
    expect(opened(codec({ secretAlso: '' }), bytes)).toMatchObject({ isPrivate: false });
  });
});

test('an unencrypted datagram is refused', () => {
  const bytes = datagram(codec());
  bytes[1] = 1;
  expect(codec().open(bytes)).toBe('foreign');
});

describe('a cluster of brokers', () => {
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
      const nodes = cluster(world, 6, start);
      settle(world, nodes);
      for (const step of steps) {
        for (const node of nodes) {
          node.routing.stop();
          node.crash();
          const { secretAlso: _, ...options } = node.options;
          node.options = { ...options, ...step };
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
});
