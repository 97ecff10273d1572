import { createHash } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../../src/broker/admin/settings/state/feature-level.ts';
import { queryMessages } from '../../../../../src/client/admin/message-search.ts';
import { ReceivedBatch } from '../../../../../src/client/messages/message.ts';
import { compressor } from '../../../../../src/protocol/body-codecs.ts';
import type { PopResponse } from '../../../../../src/protocol/operations/pops.ts';
import type { PullResponse } from '../../../../../src/protocol/operations/pull.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import type { PulledBatch } from '../../../../../src/protocol/pulled-batch.ts';
import { encodeBatch } from '../../../../../src/protocol/record-batch-encoder.ts';
import { tagHash } from '../../../../../src/protocol/tag-hash.ts';
import { BrokerHarness } from '../../../../tools/support/fake-broker.ts';
import { fakePort } from '../../../../tools/support/fake-port.ts';
import type { FakeSession } from '../../../../tools/support/fake-session.ts';
import { newTopic } from '../../../../tools/support/topic-requests.ts';

const COUNT = 200;
const BODY_BYTES = 1_000;
const QUEUE = { topic: 'T', brokerName: 'b', queueId: 0 };
/** Hexadecimal digits: compressed they are half as long. */
const bodyOf = (i: number): string =>
  createHash('shake256', { outputLength: BODY_BYTES / 2 })
    .update(`${i}`)
    .digest('hex');

/** One batch with so many messages; each twentieth has the tag `rare`. */
function batch(packs: boolean): Uint8Array {
  const messages = Array.from({ length: COUNT }, (_, i) => ({
    body: Buffer.from(bodyOf(i)),
    bornTimeMs: 1_700_000_000_000 + i,
    tag: i % 20 === 7 ? 'rare' : 'common',
    keys: i % 20 === 7 ? ['k'] : undefined,
  }));
  const header = { producerId: 0, producerEpoch: 0, firstSequence: 0, idHigh: new Uint8Array(8), idLow: 40 };
  return encodeBatch(messages, header, 0, 0, COUNT, Buffer.allocUnsafeSlow, packs ? compressor(1) : null).bytes.slice();
}

function start(packs: boolean): { broker: BrokerHarness; session: FakeSession } {
  const broker = new BrokerHarness(
    {},
    undefined,
    {},
    { featureLevel: { announcedLevel: () => NEWEST_FEATURE_LEVEL, autoRaise: true } },
  );
  broker.replica.leadReady();
  broker.replica.settle();
  const session = broker.session();
  broker.ask(session, Op.topicPut, newTopic(broker, 'T'));
  expect(broker.sent(session, 'T', 0, batch(packs))).toEqual([0, 0]);
  return { broker, session };
}

async function answered(broker: BrokerHarness, session: FakeSession, requestId: number): Promise<unknown> {
  for (let turn = 0; turn < 100 && !session.answers.has(requestId); turn++) {
    broker.replica.settle();
    await new Promise((resolve) => setImmediate(resolve));
  }
  return session.answers.get(requestId);
}

/** Decodes the batches as clients of every release do. */
function read(
  batches: readonly PulledBatch[],
  raw: Uint8Array,
): { offset: number; body: string; id: number; bornMs: number }[] {
  let at = 0;
  return batches.flatMap(({ baseOffset, logTimeMs, sizeBytes, reference }) => {
    const received = new ReceivedBatch(raw.subarray(at, at + sizeBytes), QUEUE, baseOffset, logTimeMs, reference);
    at += sizeBytes;
    return Array.from({ length: received.endOffset - baseOffset }, (_, i) => {
      const message = received.at(baseOffset + i);
      const bornMs = message.bornTimeMs - 1_700_000_000_000;
      return {
        offset: message.offset,
        body: message.text(),
        id: Number.parseInt(message.msgId.slice(16), 16) - 40,
        bornMs,
      };
    });
  });
}

const stored = (i: number, offset = i) => ({ offset, body: bodyOf(i), id: i, bornMs: i });

describe.each([
  ['as they are', false],
  ['compressed', true],
])('what is sent of a large batch is what is wanted of it, bodies %s', (_name, packs) => {
  test.each([Number.NEGATIVE_INFINITY, Number.POSITIVE_INFINITY])(
    'dead letters and retries come alone (in memory from %d on)',
    async (hotFrom) => {
      const { broker, session } = start(packs);
      const { queues } = broker.ask(session, Op.groupJoin, {
        group: 'g',
        member: 'm',
        topics: ['T'],
        strategy: 'sticky',
        sessionTimeoutMs: 10_000,
        retries: true,
      });
      const failed = [3, 50, 51, 199];
      const sendBack = broker.request(session, Op.sendBack, {
        group: 'g',
        member: 'm',
        topic: 'T',
        queueId: 0,
        epoch: queues[0]?.epoch ?? 0,
        maxReconsumeTimes: 16,
        messages: failed.map((offset) => ({ offset, delayLevel: -1, delayMs: 0, attempts: 1 })),
      });
      expect(await answered(broker, session, sendBack)).toEqual({ errors: [0, 0, 0, 0] });
      broker.replica.hotFrom = hotFrom;
      const id = broker.pull(session, { topic: '%DLQ%g' });
      const { batches, nextOffset } = (await answered(broker, session, id)) as PullResponse;
      const raw = session.raws.get(id) as Uint8Array;
      expect(nextOffset).toBe(4);
      expect(read(batches, raw)).toEqual(failed.map((message, offset) => stored(message, offset)));
      expect(batches.map(({ reference }) => reference?.originOffset)).toEqual(failed);
      expect(raw.length).toBeLessThan(1.3 * failed.length * BODY_BYTES);
    },
  );

  test('a filter that wants few is sent few, also to a member that reads from the middle of a batch', async () => {
    const { broker, session } = start(packs);
    const id = broker.pull(session, { offset: 30, tagHashes: [tagHash('rare')] });
    const { batches, nextOffset } = session.answers.get(id) as PullResponse;
    const raw = session.raws.get(id) as Uint8Array;
    const wanted = Array.from({ length: 9 }, (_, i) => 27 + 20 * i).filter((i) => i >= 30);
    expect(read(batches, raw)).toEqual(wanted.map((i) => stored(i)));
    expect(nextOffset).toBe(COUNT);
    expect(raw.length).toBeLessThan(1.3 * wanted.length * BODY_BYTES);
  });

  test('plain pulls of one message each', () => {
    const { broker, session } = start(packs);
    for (const offset of [0, 1, 120]) {
      const id = broker.pull(session, { offset, maxMessages: 1 });
      const { batches, nextOffset } = session.answers.get(id) as PullResponse;
      expect(read(batches, session.raws.get(id) as Uint8Array)).toEqual([stored(offset)]);
      expect(nextOffset).toBe(offset + 1);
    }
  });

  test('pops of few messages each, of all and of a tag', async () => {
    const { broker, session } = start(packs);
    const pop = async (
      group: string,
      maxMessages: number,
      tagHashes: number[],
    ): Promise<{ popped: PopResponse; raw: Uint8Array }> => {
      const bounds = { maxMessages, maxBytes: 1 << 20, invisibleMs: 60_000, waitMs: 0, maxAttempts: 16 };
      const request = { group, topic: 'T', queueId: -1, from: 'first', ordered: false, tagHashes, ...bounds } as const;
      const id = broker.request(session, Op.pop, request);
      return { popped: (await answered(broker, session, id)) as PopResponse, raw: session.raws.get(id) as Uint8Array };
    };
    for (let offset = 0; offset < 6; offset += 2) {
      const { popped, raw } = await pop('all', 2, []);
      expect([popped.baseOffset, popped.count]).toEqual([offset, 2]);
      expect(read(popped.batches, raw)).toEqual([stored(offset), stored(offset + 1)]);
    }
    for (const rare of [
      [7, 27],
      [47, 67],
    ] as const) {
      const { popped, raw } = await pop('some', 2, [tagHash('rare')]);
      expect(popped.baseOffset + popped.count).toBe(rare[1] + 1);
      expect(read(popped.batches, raw)).toEqual(rare.map((i) => stored(i)));
    }
  });

  test('a search by key, page by page', async () => {
    const { broker, session } = start(packs);
    let bytes = 0;
    const port = fakePort(['b'], async (_brokerName, op, body) => {
      const id = broker.request(session, op, body);
      const answer = (await answered(broker, session, id)) as never;
      const raw = session.raws.get(id) as Uint8Array;
      bytes += raw.length;
      return { body: answer, raw };
    });
    const found: unknown[] = [];
    let cursor: string | null = null;
    do {
      const query = { topic: 'T', key: 'k', max: 4, ...(cursor === null ? {} : { cursor }) };
      const { messages, next } = await queryMessages(port, query);
      for (const message of messages) found.push([message.offset, message.text(), message.keys]);
      cursor = next;
    } while (cursor !== null);
    const wanted = Array.from({ length: 10 }, (_, i) => 187 - 20 * i);
    expect(found).toEqual(wanted.map((i) => [i, bodyOf(i), ['k']]));
    expect(bytes).toBeLessThan(1.3 * wanted.length * BODY_BYTES);
  });
});
