/**
 * A replica keeps a snapshot for each segment, so smaller segments leave less room for messages. This is a model of the
 * chart's volume: it has as many segments, and its state is smaller in proportion.
 */
import { expect, test } from 'vitest';
import type { LedgerClient } from '../../../src/client/ledger-client.ts';
import { GIB } from '../../../src/config/setting.ts';
import type { Io } from '../../../src/io/io.ts';
import { segmentBytesFor } from '../../../src/log/segments/segment-size.ts';
import { SEGMENT_BYTES } from '../../sim/full-disks/replica.ts';
import { SmallDisks } from '../../sim/full-disks/small-disks.ts';
import { Prng } from '../../sim/prng.ts';
import { insist, sleep } from '../../sim/workloads/workload.ts';

/** What a file system leaves of 10Gi. */
const REAL_VOLUME_BYTES = 9.74 * GIB;
/** Deduplication keys and unique jobs, both at their limits. */
const REAL_STATE_BYTES = 120_000_000;
const SCALE = SEGMENT_BYTES / segmentBytesFor(REAL_VOLUME_BYTES);
const VOLUME_BYTES = SCALE * REAL_VOLUME_BYTES;
const STATE_BYTES = SCALE * REAL_STATE_BYTES;

const KEY_BYTES = 40;
const BODY_BYTES = 32_000;
/** The manual's rule for sizing counts so much for each message besides its body. */
const OVERHEAD_BYTES = 400;
const DAY_MS = 86_400_000;
/** About 10 MB a second on the real volume. */
const SEND_INTERVAL_MS = 2_000;
const PHASE_MS = 1_800_000;

async function setUp(client: LedgerClient, io: Io): Promise<void> {
  for (const topic of ['events', 'backlog']) await insist(io, () => client.admin().createTopic(topic, { queues: 1 }));
  await insist(io, () => client.admin().resetOffsets('stopped', 'backlog', 'first'));

  const producer = client.producer();
  const keys = Array.from({ length: Math.ceil(STATE_BYTES / KEY_BYTES) }, (_, n) => `key${n}`);
  await Promise.all(
    keys.map((dedupKey) => producer.send({ topic: 'events', body: 'x', dedupKey, dedupWindowMs: DAY_MS })),
  );
}

/** Rejects at the first failed send. */
async function sendHalfVolume(client: LedgerClient, io: Io, topic: string): Promise<void> {
  const prng = new Prng(1);
  const producer = client.producer({ compressType: 'none', deliveryTimeoutMs: 3_000 });
  for (let left = Math.floor(VOLUME_BYTES / 2 / (BODY_BYTES + OVERHEAD_BYTES)); left > 0; left--) {
    const words = Uint32Array.from({ length: BODY_BYTES / 4 }, () => prng.u32());
    await producer.send({ topic, body: new Uint8Array(words.buffer) });
    await sleep(io, SEND_INTERVAL_MS);
  }
}

test("sends go on beside a backlog of half the chart's volume, and the snapshots of a large state", async () => {
  const group = new SmallDisks(1, [Math.floor(VOLUME_BYTES / SEGMENT_BYTES)]);
  await group.act('the set-up', PHASE_MS, setUp);
  await group.act('the backlog', PHASE_MS, (client, io) => sendHalfVolume(client, io, 'backlog'));
  await group.act('sends go on', PHASE_MS, (client, io) => sendHalfVolume(client, io, 'events'));

  expect(group.state.snapshot().length).toBeGreaterThan(STATE_BYTES);
  expect(group.state.retained.size).toBeGreaterThan(0);
});
