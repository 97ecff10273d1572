import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { writeU32 } from '../../../../../src/base/bytes.ts';
import { CACHE_BYTES, EntryCache } from '../../../../../src/broker/streams/pull/entry-cache.ts';
import { ENTRY_HEADER_BYTES, Entry } from '../../../../../src/log/layout.ts';
import type { PopRequest } from '../../../../../src/protocol/operations/pops.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { PopBroker } from '../../../../tools/support/pop-broker.ts';

const QUEUES = [0, 1, 2, 3];

/** Batches of these sizes, which alternate in four queues and are only in the files. */
function backlog(sizes: readonly number[], { segmentBytes = 1 << 30, queues = QUEUES.length } = {}) {
  const broker = new PopBroker(queues, segmentBytes);
  const batches = sizes.map((bodyBytes, idLow) => makeBatch({ idLow, bodyBytes }));
  for (const [i, batch] of batches.entries()) broker.sent(broker.session(), 'T', i % QUEUES.length, batch);
  broker.replica.hotFrom = Number.POSITIVE_INFINITY;
  const reads = vi.spyOn(broker.replica, 'readCold');
  const pop = async (wanted: Partial<PopRequest>) => {
    const session = broker.session();
    const id = broker.beginPop(session, { maxMessages: 1_024, maxBytes: 4 << 20, ...wanted });
    await nextTurn();
    return { answer: await broker.answer(session, id), raw: session.raws.get(id) ?? new Uint8Array() };
  };
  const getsAll = async (queueId: number): Promise<boolean> =>
    Buffer.concat(batches.filter((_, i) => i % QUEUES.length === queueId)).equals((await pop({ queueId })).raw);
  const readBytes = (): number => reads.mock.calls.reduce((sum, [into]) => sum + into.length, 0);
  return { broker, pop, getsAll, readBytes };
}

const times = (count: number, bodyBytes: number): number[] => new Array(count).fill(bodyBytes);

test('pops of all queues at the same time read the log once, and leave no gaps between their spans', async () => {
  const { broker, getsAll, readBytes } = backlog(times(1_200, 2_000));
  expect(await Promise.all(QUEUES.map(getsAll))).not.toContain(false);
  expect(readBytes()).toBeLessThan(broker.replica.endPosition());
  // Three spans, and the last batch of each further queue.
  expect(broker.replica.coldReads).toBeLessThanOrEqual(6);
});

test('one read fills an answer with the messages of further queues', async () => {
  const { broker, pop } = backlog(times(40, 200));
  expect((await pop({ maxQueues: 4 })).answer).toMatchObject({
    count: 10,
    more: [{ count: 9 }, { count: 9 }, { count: 9 }],
  });
  expect(broker.replica.coldReads).toBe(1);
});

test('large batches and the ends of segments may lie between small batches', async () => {
  const sizes = [...times(9, 200), 1_200_000, ...times(8, 200), 30_000, ...times(200, 5_000)];
  const { getsAll } = backlog(sizes, { segmentBytes: 2 << 20 });
  for (const queueId of QUEUES) expect(await getsAll(queueId)).toBe(true);
});

test('with many queues, a read takes only as much as the cache can hold for each', async () => {
  const { pop } = backlog(times(400, 4_000), { queues: 64 });
  expect((await pop({ queueId: 0 })).answer).toMatchObject({ count: 32 });
});

test.each([Entry.magic, Entry.sizeBytes + 2, ENTRY_HEADER_BYTES + 100])(
  'damage at byte %i of a batch stops only its own queue, and only until it is repaired',
  async (at) => {
    const { broker, pop, getsAll } = backlog(times(40, 200));
    const { log } = broker.replica;
    const place = (broker.queues.queue('T', 1, 1).rows[3]?.position as number) + at;
    const flip = (): void => log.set([(log[place] as number) ^ 1], place);
    flip();
    expect([await getsAll(0), await getsAll(2)]).toEqual([true, true]);
    expect((await pop({ queueId: 1 })).answer).toBe('REPAIRING');
    flip();
    broker.pass(1_000);
    expect(await getsAll(1)).toBe(true);
  },
);

test('a full cache drops its oldest entries, and does not overwrite them', () => {
  const cache = new EntryCache();
  const entry = new Uint8Array(16_384);
  writeU32(entry, Entry.sizeBytes, entry.length);
  cache.add(0, entry.fill(1, 8));
  const view = cache.find(0, entry.length);
  const last = CACHE_BYTES / entry.length;
  for (let i = 1; i <= last; i++) cache.add(i, entry.fill(2, 8));
  expect([view, ...[0, last / 4, last].map((i) => cache.find(i, entry.length))].map((found) => found?.[8])).toEqual([
    1,
    undefined,
    2,
    2,
  ]);
});
