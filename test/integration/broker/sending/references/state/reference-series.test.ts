import { createHash } from 'node:crypto';
import * as fc from 'fast-check';
import { describe, expect, test, vi } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../../../src/broker/admin/settings/state/feature-level.ts';
import type { DeliveryReference } from '../../../../../../src/broker/sending/references/state/delivery.ts';
import { seriesLength } from '../../../../../../src/broker/sending/references/state/reference-series.ts';
import { BatchIndexes } from '../../../../../../src/broker/streams/pull/batch-indexes.ts';
import { ReceivedBatch, type ReceivedMessage } from '../../../../../../src/client/messages/message.ts';
import { ENTRY_HEADER_BYTES } from '../../../../../../src/log/layout.ts';
import { compressor } from '../../../../../../src/protocol/body-codecs.ts';
import { decodeBrokerFrame, encodeResponse } from '../../../../../../src/protocol/frame.ts';
import type { PullRequest, PullResponse } from '../../../../../../src/protocol/operations/pull.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { DEFAULT_BATCH_LIMITS } from '../../../../../../src/protocol/record-batch.ts';
import { encodeBatch } from '../../../../../../src/protocol/record-batch-encoder.ts';
import { tagHash } from '../../../../../../src/protocol/tag-hash.ts';
import { BrokerHarness } from '../../../../../tools/support/fake-broker.ts';
import { newTopic } from '../../../../../tools/support/topic-requests.ts';

const COUNT = 100;
const BODY_BYTES = 1_000;
const DLQ = { topic: '%DLQ%g', brokerName: 'b', queueId: 0 };

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i);
/** Hexadecimal digits: compressed they are half as long. */
const bodyOf = (offset: number): string =>
  createHash('shake256', { outputLength: BODY_BYTES / 2 })
    .update(`${offset}`)
    .digest('hex');

function batch(first: number, packs: boolean): Uint8Array {
  const messages = range(first, first + COUNT).map((i) => ({
    body: Buffer.from(bodyOf(i)),
    bornTimeMs: 1,
    tag: i % 2 ? 'odd' : 'even',
  }));
  const header = { producerId: 0, producerEpoch: 0, firstSequence: 0, idHigh: new Uint8Array(8), idLow: first };
  return encodeBatch(messages, header, 0, 0, COUNT, Buffer.allocUnsafeSlow, packs ? compressor(1) : null).bytes.slice();
}

function batchOf(bodies: readonly Uint8Array[], packs: boolean): Uint8Array {
  const messages = bodies.map((body, i) => ({ body, bornTimeMs: 1, tag: 't'.repeat(1 + (i % 7)) }));
  const header = { producerId: 0, producerEpoch: 0, firstSequence: 0, idHigh: new Uint8Array(8), idLow: 0 };
  return encodeBatch(
    messages,
    header,
    0,
    0,
    bodies.length,
    Buffer.allocUnsafeSlow,
    packs ? compressor(1) : null,
  ).bytes.slice();
}

/** A queue with two batches or the given ones, and a member that makes dead letters of its messages. */
function start(packs: boolean, hotFrom: number, batches = [batch(0, packs), batch(COUNT, packs)]) {
  const broker = new BrokerHarness(
    { maxPullBytes: 8 << 20 },
    undefined,
    {},
    { featureLevel: { announcedLevel: () => NEWEST_FEATURE_LEVEL, autoRaise: true } },
  );
  broker.replica.leadReady();
  broker.replica.settle();
  const session = broker.session();
  broker.ask(session, Op.topicPut, newTopic(broker, 'T'));
  for (const stored of batches) broker.sent(session, 'T', 0, stored);
  const member = { group: 'g', member: 'm' };
  const { queues } = broker.ask(session, Op.groupJoin, {
    ...member,
    topics: ['T'],
    strategy: 'sticky',
    sessionTimeoutMs: 9_000,
    retries: true,
  });
  const until = async (isDone: () => boolean): Promise<void> => {
    for (let turn = 0; turn < 100 && !isDone(); turn++) {
      broker.replica.settle();
      await new Promise((resolve) => setImmediate(resolve));
    }
    expect(isDone()).toBe(true);
  };
  const fail = async (offsets: readonly number[], attemptsOf = (_offset: number) => 1): Promise<void> => {
    const messages = offsets.map((offset) => ({ offset, delayLevel: -1, delayMs: 0, attempts: attemptsOf(offset) }));
    const request = {
      ...member,
      topic: 'T',
      queueId: 0,
      epoch: queues[0]?.epoch ?? 0,
      maxReconsumeTimes: 16,
      messages,
    };
    const id = broker.request(session, Op.sendBack, request);
    await until(() => session.answers.has(id));
  };
  const pull = async (request: Partial<PullRequest> = {}) => {
    broker.replica.hotFrom = hotFrom;
    const id = broker.pull(session, { topic: DLQ.topic, series: true, ...request });
    await until(() => session.answers.has(id));
    const frame = encodeResponse(Op.pull, id, session.answers.get(id) as PullResponse, session.raws.get(id));
    const { body, raw } = decodeBrokerFrame(frame, () => Op.pull) as { body: PullResponse; raw: Uint8Array };
    let at = 0;
    const messages = body.batches.flatMap(({ baseOffset, logTimeMs, sizeBytes, reference: pulled }) => {
      const received = new ReceivedBatch(raw.subarray(at, at + sizeBytes), DLQ, baseOffset, logTimeMs, pulled);
      at += sizeBytes;
      return range(baseOffset, received.endOffset).map((offset) => received.at(offset));
    });
    return {
      counts: body.batches.map(({ reference: pulled }) => pulled?.count ?? 1),
      messages,
      nextOffset: body.nextOffset,
      bytes: raw.length,
    };
  };
  return { broker, session, until, fail, pull };
}

const seen = (message: ReceivedMessage): unknown => {
  const { offset, msgId, topic, origin, reconsumeTimes, storeTimeMs } = message;
  return { offset, msgId, topic, origin, reconsumeTimes, storeTimeMs, body: message.text() };
};

describe.each([
  ['in memory', false, Number.NEGATIVE_INFINITY],
  ['in the files', false, Number.POSITIVE_INFINITY],
  ['compressed, in memory', true, Number.NEGATIVE_INFINITY],
  ['compressed, in the files', true, Number.POSITIVE_INFINITY],
])('neighbours that failed together, %s', (_name, packs, hotFrom) => {
  test('come as one batch, and are the same messages as one by one, also when detached', async () => {
    const { fail, pull } = start(packs, hotFrom);
    // A gap, a part that is larger than half of its batch, the end of a batch, and another number of attempts.
    const failed = [...range(3, 8), 9, ...range(20, 110)];
    await fail(failed, (offset) => (offset >= 106 ? 2 : 1));
    const [joined, single] = [await pull(), await pull({ series: false })];
    expect(joined.counts).toEqual([5, 1, 80, 6, 4]);
    expect(single.counts).toEqual(failed.map(() => 1));
    expect(joined.nextOffset).toBe(failed.length);
    expect(joined.messages.map((message) => [message.origin?.offset, message.text()])).toEqual(
      failed.map((i) => [i, bodyOf(i)]),
    );
    expect(joined.messages.map(seen)).toEqual(single.messages.map(seen));
    for (const message of joined.messages) message.detach();
    expect(joined.messages.map(seen)).toEqual(single.messages.map(seen));
  });

  test('begin at the offset of the pull and end at its maximum, without the rest of their batch', async () => {
    const { fail, pull } = start(packs, hotFrom);
    await fail(range(10, 150));
    const { counts, messages, nextOffset, bytes } = await pull({ offset: 85, maxMessages: 12 });
    expect([counts, nextOffset]).toEqual([[5, 7], 97]);
    expect(messages.map((message) => message.text())).toEqual(range(95, 107).map(bodyOf));
    expect(bytes).toBeLessThan(1.3 * 12 * BODY_BYTES);
  });

  // Compressed, the whole batch may be fewer bytes. But the client would decompress it again for each series.
  test('come without the rest of their batch if they are at most half of its messages', async () => {
    const { fail, pull } = start(packs, hotFrom);
    await fail(range(0, COUNT / 2));
    const { messages } = await pull();
    expect(messages.map((message) => message.body.buffer.byteLength < 0.6 * COUNT * BODY_BYTES)).toEqual(
      range(0, COUNT / 2).map(() => true),
    );
  });

  test.each([
    ['less', 40],
    ['more', 100],
  ])('end at the maxBytes of the pull if they are %s than half of their batch', async (_share, failed) => {
    const { fail, pull } = start(packs, hotFrom);
    await fail(range(0, failed));
    const { counts, nextOffset, bytes } = await pull({ maxBytes: 16_384 });
    expect([counts, nextOffset]).toEqual([[15], 15]);
    expect(bytes).toBeLessThanOrEqual(16_384);
  });

  test('are the same messages for any maxBytes, and only a first message that is too large alone exceeds it', async () => {
    const message = fc.record({ sizeBytes: fc.oneof(fc.nat(300), fc.nat(3_000)), fails: fc.nat(9).map((n) => n > 0) });
    const messages = fc.array(message, { minLength: 1, maxLength: 30, size: 'max' });
    const property = fc.property(
      messages,
      fc.boolean(),
      fc.integer({ min: 1, max: 20_000 }),
      async (sent, isUniform, maxBytes) => {
        const failed = range(0, sent.length).filter((i) => sent[i]?.fails);
        fc.pre(failed.length > 0);
        const bodies = sent.map(({ sizeBytes }, i) => Buffer.alloc(sizeBytes, isUniform ? `${i}` : bodyOf(i)));
        const { fail, pull } = start(packs, hotFrom, [batchOf(bodies, packs)]);
        await fail(failed);
        const got: ReceivedMessage[] = [];
        while (got.length < failed.length) {
          const offset = got.length;
          const { messages, nextOffset, bytes } = await pull({ offset, maxBytes });
          if (bytes > maxBytes)
            expect([messages.length, bytes]).toEqual([1, (await pull({ offset, maxBytes, series: false })).bytes]);
          expect(messages.length).toBeGreaterThan(0);
          got.push(...messages);
          expect(nextOffset).toBe(got.length);
        }
        expect(got.map(seen)).toEqual((await pull({ series: false })).messages.map(seen));
      },
    );
    await fc.assert(property, { numRuns: 30 });
  });

  test('keep their own store times', async () => {
    const { broker, fail, pull } = start(packs, hotFrom);
    await fail([0, 1]);
    broker.replica.passTime(50);
    await fail([2, 3, 4]);
    expect((await pull()).counts).toEqual([2, 3]);
  });

  test('are filtered one by one', async () => {
    const { fail, pull } = start(packs, hotFrom);
    await fail(range(0, 6));
    for (const filter of [{ tagHashes: [tagHash('odd')] }, { filter: "TAGS = 'odd'" }]) {
      const { messages } = await pull(filter);
      expect(messages.map((message) => [message.offset, message.text()])).toEqual([1, 3, 5].map((i) => [i, bodyOf(i)]));
    }
  });
});

// Only the bodies of a compressed batch are limited to maxBatchBytes. A part has a header, an index and properties,
// too.
describe.each([
  ['in memory', Number.NEGATIVE_INFINITY],
  ['in the files', Number.POSITIVE_INFINITY],
])('neighbours that are too large for an uncompressed batch, %s', (_name, hotFrom) => {
  test.each([2, 3])('come in batches that the client accepts: %i messages', async (count) => {
    const sizeBytes = Math.floor(DEFAULT_BATCH_LIMITS.maxBatchBytes / count) - 1;
    const bodies = range(0, 2 * count).map((i) => Buffer.alloc(i < count ? sizeBytes : 1, i));
    const { fail, pull } = start(true, hotFrom, [batchOf(bodies, true)]);
    await fail(range(0, count));
    const got: ReceivedMessage[] = [];
    for (let i = 0; i < count && got.length < count; i++)
      got.push(...(await pull({ offset: got.length, maxBytes: 8 << 20 })).messages);
    expect(got.map(({ body }, i) => bodies[i]?.equals(body))).toEqual(Array(count).fill(true));
  });
});

const FIRST: DeliveryReference = {
  position: 4_096,
  sizeBytes: 900,
  messageIndex: 2,
  count: 1,
  topicId: 9,
  queueId: 0,
  attempts: 1,
  originTopicId: 1,
  originQueueId: 3,
  originOffset: 70,
  tagBloom: 0,
};

test.each(['position', 'messageIndex', 'attempts', 'originTopicId', 'originQueueId', 'originOffset'] as const)(
  'a series ends at a reference with another %s',
  (field) => {
    const referenceAt = (distance: number): DeliveryReference => {
      const reference = {
        ...FIRST,
        messageIndex: FIRST.messageIndex + distance,
        originOffset: FIRST.originOffset + distance,
      };
      return distance === 3 ? { ...reference, [field]: reference[field] + 1 } : reference;
    };
    expect(seriesLength(FIRST, 10, referenceAt)).toBe(3);
  },
);

describe('messages that failed in scattered order, in the files', () => {
  const COLD = Number.POSITIVE_INFINITY;
  /** The two batches alternate. The first two messages cause the batch indexes. */
  const SCATTERED = [7, 150, 99, 100, 0, 199, 42, 131];

  async function scattered(packs: boolean, hotFrom = COLD) {
    const started = start(packs, hotFrom);
    await started.fail(SCATTERED);
    await started.pull({ maxMessages: 2 });
    const reads = vi.spyOn(started.broker.replica, 'readCold');
    return { ...started, readBytes: () => reads.mock.calls.reduce((sum, [into]) => sum + into.length, 0) };
  }

  test.each([false, true])('are the same as from memory, with and without a filter; compressed: %s', async (packs) => {
    const [cold, hot] = [await scattered(packs), await scattered(packs, Number.NEGATIVE_INFINITY)];
    const { messages } = await cold.pull();
    expect(messages.map((message) => [message.origin?.offset, message.text()])).toEqual(
      SCATTERED.map((i) => [i, bodyOf(i)]),
    );
    for (const request of [{}, { series: false }, { tagHashes: [tagHash('odd')] }, { filter: "TAGS = 'even'" }])
      expect((await cold.pull(request)).messages.map(seen)).toEqual((await hot.pull(request)).messages.map(seen));
  });

  test('are read without the rest of their batch', async () => {
    const { pull, readBytes } = await scattered(false);
    expect((await pull({ offset: 2 })).messages).toHaveLength(6);
    expect(readBytes()).toBeLessThan(7 * BODY_BYTES);
  });

  test('are read with their batch if one pull has many of its messages', async () => {
    const { broker, fail, pull } = start(false, COLD);
    await fail(range(0, COUNT).flatMap((i) => [i, COUNT + i]));
    await pull({ maxMessages: 2 });
    const reads = vi.spyOn(broker.replica, 'readCold');
    await pull();
    expect(reads).toHaveBeenCalledTimes(3);
  });

  test('are not served if the body was damaged after its batch was verified', async () => {
    const { broker, session, until } = await scattered(false);
    const { log } = broker.replica;
    log[Buffer.from(log.buffer, log.byteOffset, log.length).indexOf(bodyOf(42)) + BODY_BYTES - 1] = 0;
    const id = broker.pull(session, { topic: DLQ.topic, offset: SCATTERED.indexOf(42) });
    await until(() => session.answers.has(id));
    expect(session.answers.get(id)).toBe('REPAIRING');
  });

  test('the oldest batch indexes are dropped at the limit of their memory', async () => {
    const entry = Buffer.concat([new Uint8Array(ENTRY_HEADER_BYTES), batch(0, false)]);
    const read = (position: number, sizeBytes: number): Uint8Array =>
      entry.subarray(position % entry.length).subarray(0, sizeBytes);
    // A batch index has about 5 KB.
    const batchIndexes = new BatchIndexes(read, 12_000);
    for (const i of range(0, 4)) batchIndexes.record(i * entry.length, entry);
    const singles = await Promise.all(range(0, 4).map((i) => batchIndexes.single(i * entry.length, 3)));
    expect(singles.map((single) => single !== null)).toEqual([false, false, true, true]);
  });
});
