import { expect, test, vi } from 'vitest';
import { BATCH_CACHE_BYTES, BatchCache, IDLE_MS } from '../../../../../src/broker/streams/pull/batch-cache.ts';
import { ENTRY_HEADER_BYTES } from '../../../../../src/log/layout.ts';
import { Property } from '../../../../../src/protocol/properties.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { FakeClock } from '../../../../tools/support/fake-clock.ts';
import { BY_KEY, PopBroker, placesOf } from '../../../../tools/support/pop-broker.ts';

const JOBS = 60;
const MIB = 1024 * 1024;

/** Each of two queues has one batch, which is only in the files. */
function bulks(bodyBytes: number) {
  const broker = new PopBroker(2, 1 << 30);
  const properties = Array.from({ length: JOBS }, (_, key) => [[Property.shardingKey, `${key}`] as const]);
  const batch = makeBatch({ bodyBytes, properties });
  for (const queueId of [0, 1]) broker.sent(broker.session(), 'T', queueId, batch);
  broker.replica.hotFrom = Number.POSITIVE_INFINITY;
  return { broker, worker: broker.session() };
}

test.each([
  { what: 'single jobs', bodyBytes: 1_000, wanted: { maxMessages: 1 }, reads: 2 },
  { what: 'seven jobs', bodyBytes: 1_000, wanted: { maxMessages: 7 }, reads: 2 },
  { what: 'single jobs of a huge batch', bodyBytes: 20_000, wanted: { maxMessages: 1 }, reads: 2 },
  // The keys are read first.
  { what: 'single jobs by key', bodyBytes: 1_000, wanted: { ...BY_KEY, byKey: { maxMessages: 1 } }, reads: 4 },
])('pops of $what read an old batch once, and free it at its end', async ({ bodyBytes, wanted, reads }) => {
  const { broker, worker } = bulks(bodyBytes);
  using drop = vi.spyOn(BatchCache.prototype, 'drop');

  const places = new Set<string>();
  while (places.size < 2 * JOBS) {
    const answer = await broker.pop(worker, wanted);
    expect(answer.count).toBeGreaterThan(0);
    for (const place of placesOf(answer)) places.add(place);
  }

  expect(broker.replica.coldReads).toBe(reads);
  const cache = drop.mock.contexts[0] as BatchCache;
  expect(drop.mock.calls.filter(([position]) => cache.find(position) !== null)).toEqual([]);
});

test('a damaged batch is not cached', async () => {
  const { broker, worker } = bulks(1_000);
  const { log } = broker.replica;
  const at = (broker.queues.queue('T', 1, 0).rows[0]?.position as number) + ENTRY_HEADER_BYTES + 30_000;
  log[at] = (log[at] as number) ^ 1;

  for (let tries = 0; tries < 2; tries++) {
    expect(await broker.pop(worker, { queueId: 0, maxMessages: 1 })).toBe('REPAIRING');
    broker.pass(1_000);
  }
});

test('a full cache keeps the batches that are in use, unless they are much larger than a new one', () => {
  const clock = new FakeClock();
  const cache = new BatchCache(clock);
  const huge = new Uint8Array(4 * MIB);
  const count = BATCH_CACHE_BYTES / huge.length;
  const missing = (): number[] => Array.from({ length: count + 1 }, (_, at) => at).filter((at) => !cache.find(at));

  for (let position = 0; position <= count; position++) cache.offer(position, huge);
  expect(missing()).toEqual([count]);

  cache.offer(100, new Uint8Array(MIB));
  expect(missing()).toEqual([0, count]);

  clock.advance(IDLE_MS);
  for (const position of [1, 100]) cache.find(position);
  cache.offer(count, huge);
  expect(missing()).toEqual([0, 2]);
  expect(cache.find(100)).toHaveLength(MIB);
});
