import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { crc32 } from '../../../src/base/crc.ts';
import { DeliveryEntry, encodeDelivery, WHOLE_BATCH } from '../../../src/broker/sending/references/state/delivery.ts';
import { decodeReason } from '../../../src/broker/sending/references/state/stored-reason.ts';
import { UnitBatch } from '../../../src/log/indexes/consume-queue-types.ts';
import { ConsumeQueues } from '../../../src/log/indexes/consume-queues.ts';
import { IndexFiles } from '../../../src/log/indexes/index-files.ts';
import { decodeHardState, encodeHardState } from '../../../src/log/metadata/hard-state.ts';
import { createMeta, loadMeta, type MetaIdentity, replaceMeta } from '../../../src/log/metadata/meta.ts';
import {
  decodeSnapshotHeader,
  encodeSnapshotHeader,
  SNAPSHOT_HEADER_BYTES,
} from '../../../src/log/metadata/snapshot-format.ts';
import { RING_BYTES, Ring, readRing } from '../../../src/log/recovery/ring.ts';
import { checkSegmentHeader, encodeSegmentHeader } from '../../../src/log/segments/segment.ts';
import { tempDisk } from '../../tools/support/temp-disk.ts';
import { golden } from './golden.ts';

const SEGMENT_BYTES = 16 * 1024 * 1024;
const TIME_MS = 1_800_000_000_000;
/** The zero rest of a block is not pinned. */
const HEADER_BYTES = 64;

const only = (bytes: Uint8Array): ReadonlyMap<string, Uint8Array> => new Map([['bytes', bytes]]);

describe('golden files', () => {
  test('the header of a segment is written and read as ever', () => {
    const block = new Uint8Array(4096);
    encodeSegmentHeader(block, 3 * SEGMENT_BYTES, SEGMENT_BYTES, crc32(new TextEncoder().encode('ledgermq')));
    const read = new Uint8Array(4096);
    read.set(golden('segment-header-1', only(block.slice(0, HEADER_BYTES))).get('bytes') as Uint8Array);
    checkSegmentHeader(read, 'x', 3 * SEGMENT_BYTES, SEGMENT_BYTES, crc32(new TextEncoder().encode('ledgermq')));
  });

  test('the header of a saved state is written and read as ever', () => {
    const place = {
      index: 77,
      term: 3,
      position: 2 ** 40,
      logTimeMs: TIME_MS,
      previousChecksum: 0xdead_beef,
      stateDigest: 2 ** 50 + 1,
    };
    const meta = { ...place, sizeBytes: 12_345, stateChecksum: 0x0102_0304 };
    const pinned = golden('snapshot-header-1', only(encodeSnapshotHeader(meta))).get('bytes') as Uint8Array;
    expect(pinned).toHaveLength(SNAPSHOT_HEADER_BYTES);
    expect(decodeSnapshotHeader(pinned, 'x')).toEqual(meta);
  });

  test('meta.json is written and read as ever', async () => {
    const { disk, directory } = tempDisk();
    const identity: MetaIdentity = { clusterId: 'x', brokerName: 'a', replicaId: 2 };
    const file = (): Uint8Array => new Uint8Array(readFileSync(join(directory, 'meta.json')));
    const meta = await createMeta(disk, directory, identity, 'two');
    const fresh = file();
    await replaceMeta(disk, directory, { ...meta, formedWith: { 1: 'one', 2: 'two', 3: 'three' } });
    golden(
      'meta-1',
      new Map([
        ['fresh', fresh],
        ['formed', file()],
      ]),
    );
    expect(await loadMeta(disk, directory, identity)).toEqual({
      ...meta,
      formedWith: { 1: 'one', 2: 'two', 3: 'three' },
    });
  });

  test('meta.json with the other voters, and while former contents are moved away, is written and read as ever', async () => {
    const { disk, directory } = tempDisk();
    const identity: MetaIdentity = { clusterId: 'x', brokerName: 'a', replicaId: 2 };
    const file = (): Uint8Array => new Uint8Array(readFileSync(join(directory, 'meta.json')));
    const others = [{ replicaId: 1, host: 'a-1', port: 7460 }];
    const meta = await replaceMeta(disk, directory, {
      ...(await createMeta(disk, directory, identity, 'two')),
      others,
      othersAsOf: 77,
    });
    const known = file();
    await replaceMeta(disk, directory, { ...meta, setAside: 'one' });
    golden(
      'meta-5',
      new Map([
        ['others', known],
        ['setAside', file()],
      ]),
    );
    expect(await loadMeta(disk, directory, identity)).toEqual({ ...meta, formatVersion: 2, setAside: 'one' });
  });

  test('meta.json with the size of segments is written and read as ever', async () => {
    const { disk, directory } = tempDisk();
    const identity: MetaIdentity = { clusterId: 'x', brokerName: 'a', replicaId: 2 };
    const meta = await createMeta(disk, directory, identity, 'two');
    await replaceMeta(disk, directory, { ...meta, formatVersion: 12, segmentBytes: SEGMENT_BYTES });
    golden('meta-12', only(new Uint8Array(readFileSync(join(directory, 'meta.json')))));
    expect(await loadMeta(disk, directory, identity)).toMatchObject({ formatVersion: 12, segmentBytes: SEGMENT_BYTES });
  });

  test("meta.json with a member's other site is written and read as ever", async () => {
    const { disk, directory } = tempDisk();
    const identity: MetaIdentity = { clusterId: 'x', brokerName: 'a', replicaId: 2 };
    const meta = await createMeta(disk, directory, identity, 'two');
    await replaceMeta(disk, directory, { ...meta, formatVersion: 14, otherSite: 'y' });
    golden('meta-14', only(new Uint8Array(readFileSync(join(directory, 'meta.json')))));
    expect(await loadMeta(disk, directory, identity)).toMatchObject({ formatVersion: 14, otherSite: 'y' });
  });

  test('the hard state with the id of its file is written and read as ever', () => {
    const vote = { term: 7, votedFor: 3, voteFloor: 99, voteFloorTerm: 6, durableEndPosition: 2 ** 40 };
    const state = { ...vote, recordsWrites: true, fileId: 0xdead_beef, opaque: new Uint8Array() };
    const slot = new Uint8Array(4096);
    encodeHardState(state, 42, slot);

    const read = new Uint8Array(4096);
    read.set(golden('hard-state-14', only(slot.slice(0, 512))).get('bytes') as Uint8Array);
    expect(decodeHardState(read)).toEqual({ sequence: 42, opaqueIsWhole: true, state });
  });

  test('an entry of rows is written and read as ever', () => {
    const row = { position: 2 ** 40, sizeBytes: 900, messageIndex: 3, count: 1, topicId: 7, queueId: 2, attempts: 4 };
    const rows = [
      { ...row, originTopicId: 1, originQueueId: 5, originOffset: 2 ** 41, tagBloom: 0x8000_0001 },
      {
        ...row,
        messageIndex: WHOLE_BATCH,
        count: 32,
        attempts: 0,
        originTopicId: 0,
        originQueueId: 0,
        originOffset: 0,
        tagBloom: 0,
      },
    ];
    const pinned = golden('delivery-5', only(encodeDelivery(Uint8Array.of(1, 2, 3), rows))).get('bytes') as Uint8Array;
    const read = new DeliveryEntry(pinned, 4096);
    expect([[...read.command], read.references]).toEqual([[1, 2, 3], rows]);
  });

  test('the bucket of a reference is written and read as ever', () => {
    const origin = { originTopicId: 0, originQueueId: 0, originOffset: 0, attempts: 0 };
    const row = { position: 2 ** 40, sizeBytes: 900, messageIndex: WHOLE_BATCH, count: 2, topicId: 7, queueId: 2 };
    const rows = [{ ...row, ...origin, tagBloom: 0, bucket: 587_840 }];
    const pinned = golden('delivery-13', only(encodeDelivery(Uint8Array.of(1, 2, 3), rows))).get('bytes') as Uint8Array;
    expect(new DeliveryEntry(pinned, 4096).references).toEqual(rows);
  });

  test('the reason of a dead letter is written and read as ever', () => {
    const why = { member: 'c@1', reason: 'Error: no such account' };
    const row = {
      position: 2 ** 40,
      sizeBytes: 900,
      messageIndex: 3,
      count: 1,
      topicId: 7,
      queueId: 2,
      attempts: 4,
      tagBloom: 0,
    };
    const letter = { ...row, originTopicId: 1, originQueueId: 5, originOffset: 2 ** 41, why };
    const pinned = golden('delivery-11', only(encodeDelivery(Uint8Array.of(1, 2, 3), [letter, letter]))).get(
      'bytes',
    ) as Uint8Array;
    const sizeBytes = 35;
    const places = new DeliveryEntry(pinned, 4096).references.map(({ storedReason }) => storedReason);
    expect(places).toEqual([128, 64].map((distance) => ({ distance, sizeBytes })));
    expect(decodeReason(pinned.subarray(-sizeBytes))).toEqual(why);
  });

  test('the ring is written and read as ever', async () => {
    const { disk, directory } = tempDisk();
    const file = await disk.open(join(directory, 'ring'), { access: 'readwrite', create: true });
    const copy = Uint8Array.from({ length: 4096 }, (_, at) => (at < 600 ? 1 + (at % 255) : 0));
    const record = { position: 2 ** 40, endPosition: 2 ** 40 + copy.length, index: 77, term: 3, copy };
    await (await Ring.create(disk, file)).write(record);
    await file.close();
    const bytes = new Uint8Array(readFileSync(join(directory, 'ring')));
    expect(bytes).toHaveLength(RING_BYTES);
    // The record, and the first blank sector.
    bytes.set(golden('ring-10', only(bytes.slice(0, 4096 + 512))).get('bytes') as Uint8Array);
    expect(readRing(bytes)).toMatchObject({ end: record, copies: [{ position: record.position }] });
  });

  test('a ConsumeQueue file is written and read as ever', async () => {
    const { disk, directory } = tempDisk();
    const open = (): Promise<ConsumeQueues> =>
      ConsumeQueues.open({
        disk,
        directory,
        unitsPerFile: 64,
        hotUnits: 4,
        maxOpenFiles: 3,
        onDamage: () => expect.fail('damaged'),
      });
    const queues = await open();
    for (let i = 0; i < 6; i++)
      queues.queue('orders', 7, 3).append(i * 5, 4096 + i * 1000, TIME_MS + i, 900, 5, 0x8000_0001 + i);
    await queues.flush(2 ** 40);
    golden(
      'consume-queue-1',
      only(new Uint8Array(readFileSync(join(directory, 'orders', '3', '00000000000000000000')))),
    );
    const units = new UnitBatch(10);
    expect(await (await open()).queue('orders', 7, 3).readUnits(0, 10, units)).toBe(6);
    expect([
      units.baseOffset[5],
      units.position[5],
      units.logTimeMs[5],
      units.sizeBytes[5],
      units.count[5],
      units.tagBloom[5],
    ]).toEqual([25, 9096, TIME_MS + 5, 900, 5, 0x8000_0006]);
  });

  test('an IndexFile is written and read as ever', async () => {
    const { disk, directory } = tempDisk();
    const open = (): Promise<IndexFiles> =>
      IndexFiles.open({
        disk,
        directory,
        sizes: { slots: 4, capacity: 6 },
        maxOpenFiles: 2,
        onDamage: () => expect.fail('damaged'),
      });
    const index = await open();
    for (let i = 0; i < 6; i++) index.put(0x9000_0000 + (i % 3), 4096 + i * 1000, TIME_MS + i);
    await index.flush(2 ** 40);
    golden('index-file-1', only(new Uint8Array(readFileSync(join(directory, readdirSync(directory)[0] as string)))));
    expect(await (await open()).find(0x9000_0001, 0, Number.MAX_SAFE_INTEGER, 10)).toEqual([8096, 5096]);
  });
});
