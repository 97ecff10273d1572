import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { readU32 } from '../../../../../src/base/bytes.ts';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { type Command, encodeCommand } from '../../../../../src/broker/state/commands.ts';
import { BrokerStateMachine } from '../../../../../src/broker/state/state-machine.ts';
import { ReceivedBatch } from '../../../../../src/client/messages/message.ts';
import { ERRORS } from '../../../../../src/protocol/errors.ts';
import { decodeBrokerFrame, encodeResponse } from '../../../../../src/protocol/frame.ts';
import type { PopResponse } from '../../../../../src/protocol/operations/pops.ts';
import type { PullRequest, PullResponse } from '../../../../../src/protocol/operations/pull.ts';
import type { SentBackMessage } from '../../../../../src/protocol/operations/retries.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { batchCount, batchIdLow } from '../../../../../src/protocol/record-batch.ts';
import { encodeBatch } from '../../../../../src/protocol/record-batch-encoder.ts';
import { tagHash } from '../../../../../src/protocol/tag-hash.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { BrokerHarness } from '../../../../tools/support/fake-broker.ts';
import { MemoryIds, MemoryQueues } from '../../../../tools/support/fake-stores.ts';
import { packedForm } from '../../../../tools/support/packed-form.ts';

const RETRY = '%RETRY%g';
const DLQ = '%DLQ%g';
const COUNT = 20;
const DELAY_MS = 100;
const [HOT, COLD] = [Number.NEGATIVE_INFINITY, Number.POSITIVE_INFINITY];

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i);
const failed = (offsets: readonly number[], over: Partial<SentBackMessage> = {}): SentBackMessage[] =>
  offsets.map((offset) => ({ offset, delayLevel: 0, delayMs: DELAY_MS, attempts: 1, ...over }));

function batch(first: number, count: number): Uint8Array {
  const messages = range(first, first + count).map((i) => ({
    body: Buffer.from(`${i}`.padEnd(200)),
    bornTimeMs: 1,
    tag: `t${i % 3}`,
  }));
  const header = { producerId: 0, producerEpoch: 0, firstSequence: 0, idHigh: new Uint8Array(8), idLow: first };
  return encodeBatch(messages, header, 0, 0, count, Buffer.allocUnsafeSlow, null).bytes.slice();
}

/**
 * A queue with batches of `count` messages, and the member that owns it.
 * @param isShared false: each retry has a reference of its own, as those that may be late do
 */
function start(isShared = true, count = COUNT, batches = 2) {
  const broker = BrokerHarness.ready({ T: 1 });
  const propose = (command: Command): void => {
    const body = encodeCommand(command);
    broker.replica.propose(EntryType.command, 0, 0, readU32(body, 0), body);
    broker.replica.settle();
  };
  const session = broker.session();
  for (const i of range(0, batches)) broker.sent(session, 'T', 0, batch(i * count, count));
  const member = { group: 'g', member: 'm' };
  const join = { ...member, topics: ['T'], strategy: 'sticky', sessionTimeoutMs: 60_000, retries: true } as const;
  const epochOf = (topic: string): number =>
    broker.ask(session, Op.groupJoin, join).queues.find((q) => q.topic === topic)?.epoch ?? -1;
  const turn = async (): Promise<void> => {
    await new Promise((resolve) => setImmediate(resolve));
    broker.replica.settle();
  };
  const answer = async (id: number): Promise<unknown> => {
    for (let turns = 0; turns < 100 && !session.answers.has(id); turns++) {
      await turn();
      if (!session.answers.has(id)) broker.clock.runDeferred();
    }
    return session.answers.get(id);
  };
  /** Sends all requests before the first is applied. @returns the errors of each */
  const fail = async (requests: readonly SentBackMessage[][], topic = 'T'): Promise<number[][]> => {
    const request = {
      ...member,
      topic,
      queueId: 0,
      epoch: epochOf(topic),
      maxReconsumeTimes: 16,
      mayBeLate: !isShared,
    };
    const ids = requests.map((messages) => broker.request(session, Op.sendBack, { ...request, messages }));
    const errors: number[][] = [];
    for (const id of ids) errors.push(((await answer(id)) as { errors: number[] }).errors);
    return errors;
  };
  const commit = (offset: number): void => {
    broker.request(session, Op.offsetCommit, {
      ...member,
      epoch: epochOf('T'),
      offsets: [{ topic: 'T', queueId: 0, offset }],
    });
    broker.clock.advance(200);
    broker.replica.settle();
  };
  const pass = async (ms: number): Promise<void> => {
    broker.replica.passTime(ms);
    broker.clock.advance(ms);
    await turn();
    await turn();
  };
  const pull = async (request: Partial<PullRequest> = {}) => {
    const id = broker.pull(session, { topic: RETRY, series: true, maxMessages: 2_000, ...request });
    const frame = encodeResponse(Op.pull, id, (await answer(id)) as PullResponse, session.raws.get(id));
    const { body, raw } = decodeBrokerFrame(frame, () => Op.pull) as { body: PullResponse; raw: Uint8Array };
    let at = 0;
    const messages = body.batches.flatMap(({ baseOffset, logTimeMs, sizeBytes, reference }) => {
      const queue = { topic: RETRY, brokerName: 'b', queueId: 0 };
      const received = new ReceivedBatch(raw.subarray(at, at + sizeBytes), queue, baseOffset, logTimeMs, reference);
      at += sizeBytes;
      return range(baseOffset, received.endOffset).map((offset) => {
        const message = received.at(offset);
        return {
          offset,
          origin: message.origin?.offset,
          attempts: message.reconsumeTimes,
          body: Number(message.text()),
        };
      });
    });
    return {
      messages,
      counts: body.batches.map(({ reference }) => reference?.count ?? 1),
      nextOffset: body.nextOffset,
    };
  };
  /** Pulls up to the end of the queue. */
  const drain = async (request: Partial<PullRequest> = {}) => {
    const end = broker.machine.topics.named(request.topic ?? RETRY)?.queues[0]?.nextOffset ?? 0;
    const all = [];
    for (let offset = request.offset ?? 0; offset < end;) {
      const { messages, nextOffset, counts } = await pull({ ...request, offset });
      expect(nextOffset).toBeGreaterThan(offset);
      expect(messages.length).toBeLessThanOrEqual(request.maxMessages ?? end);
      if (request.series === false) expect(counts).toEqual(messages.map(() => 1));
      all.push(...messages);
      offset = nextOffset;
    }
    return all;
  };
  const bodies = async (topic = RETRY): Promise<number[]> => (await drain({ topic })).map(({ body }) => body);
  return { broker, session, answer, propose, fail, commit, pass, pull, drain, bodies };
}

describe('neighbours that are retried at the same time', () => {
  const MESSAGES = [
    ...failed(range(2, 6)),
    ...failed(range(7, 25)),
    ...failed(range(25, 28), { attempts: 2 }),
    ...failed(range(28, 30), { attempts: 2, delayMs: DELAY_MS + 1 }),
  ];

  test('share a reference up to a gap, the end of their batch, other attempts or another delay', async () => {
    const { broker, fail, pass, pull, bodies } = start();
    expect(await fail([MESSAGES])).toEqual([MESSAGES.map(() => 0)]);
    expect(broker.machine.timers.wheel.pending).toBe(5);
    await pass(DELAY_MS - 1);
    expect(await bodies()).toEqual([]);
    await pass(10);
    expect((await pull()).counts).toEqual([4, 13, 5, 3, 2]);
    expect(await bodies()).toEqual(MESSAGES.map(({ offset }) => offset));
  });

  test('wait at the level that each asked for', async () => {
    const { broker, fail, pass, bodies } = start();
    await fail([
      [...failed(range(0, 4), { delayLevel: 1, delayMs: 0 }), ...failed(range(4, 9), { delayLevel: 2, delayMs: 0 })],
    ]);
    await pass(broker.machine.timers.levels.delayMs(1));
    expect(await bodies()).toEqual(range(0, 4));
    await pass(broker.machine.timers.levels.delayMs(2));
    expect(await bodies()).toEqual(range(0, 9));
  });

  test('are counted one by one while they wait as a timer, also for a level that is being changed and after a restore', async () => {
    const { broker, fail, pass, propose } = start();
    const waiting = ({ timers: { wheel } }: BrokerStateMachine): number => wheel.pending + wheel.joinedRetries;
    const atLevel = { delayLevel: 1, delayMs: 0 };
    await fail([[...failed(range(0, 5)), ...failed(range(5, 8), atLevel)]]);
    propose({ type: 'delayLevelsSet', delaysMs: [500] });
    await fail([failed(range(8, 12), atLevel)]);
    const restored = new BrokerStateMachine({ brokerName: 'broker-a', queues: broker.queues, ids: new MemoryIds() });
    restored.restore(broker.machine.snapshot());
    expect([waiting(broker.machine), waiting(restored)]).toEqual([9, 9]);
    await pass(DELAY_MS);
    expect(waiting(broker.machine)).toBe(4);
    await pass(500);
    expect(waiting(broker.machine)).toBe(0);
  });

  test('are retried once if requests overlap each other, themselves or the committed offset', async () => {
    const { fail, commit, pass, bodies } = start();
    await fail([failed([39])]);
    commit(2);
    const requests = [range(0, 4), range(8, 12), range(6, 10), [14, 15, 16, 15, 16, 17]].map((offsets) =>
      failed(offsets),
    );
    expect(await fail(requests)).toEqual(requests.map((messages) => messages.map(() => 0)));
    await pass(2 * DELAY_MS);
    expect((await bodies()).sort((a, b) => a - b)).toEqual([2, 3, ...range(6, 12), ...range(14, 18), 39]);
  });

  test('are accepted up to the limit of the queue, and only the others are refused', async () => {
    const { fail } = start(true, 1_000, 9);
    await fail(range(0, 8).map((i) => failed(range(1_000 * i, 1_000 * (i + 1)))));
    const offsets = range(8_000, 9_000);
    const expected = offsets.map((offset) => (offset < StateLimits.maxSentBackPerQueue ? 0 : ERRORS.TOO_MANY.number));
    expect(await fail([failed(offsets)])).toEqual([expected]);
  });

  test('keep their group in use until they are due', async () => {
    const { broker, fail } = start();
    await fail([failed([0, 1], { delayMs: 1_000_000 })]);
    expect(broker.machine.groups.named('g')?.usedMs).toBe(broker.machine.logTimeMs + 1_000_000);
  });

  test('are found one by one by their offsets', async () => {
    const { broker, session, answer, fail, pass } = start();
    await fail([failed(range(23, 30))]);
    await pass(DELAY_MS);
    const request = broker.request(session, Op.messageGet, { id: '', topic: RETRY, queueId: 0, offset: 4 });
    expect(await answer(request)).toMatchObject({
      baseOffset: 4,
      messageIndex: 0,
      reference: { messageIndex: 0, originOffset: 27, attempts: 1 },
    });
    const raw = session.raws.get(request) as Uint8Array;
    expect([batchIdLow(raw, 0), batchCount(raw, 0)]).toEqual([27, 1]);
  });

  // A reader of retries and dead letters needs no permission on their topic.
  test.each([HOT, COLD])(
    'come without the rest of their batch, even if that is small; in memory from %d',
    async (hotFrom) => {
      const { broker, session, answer, fail, pass } = start();
      await fail([failed(range(1, COUNT))]);
      await pass(DELAY_MS);
      broker.replica.hotFrom = hotFrom;
      const request = broker.pull(session, { topic: RETRY, series: true, maxMessages: COUNT });
      await answer(request);
      const raw = session.raws.get(request) as Uint8Array;
      expect([batchIdLow(raw, 0), batchCount(raw, 0)]).toEqual([1, COUNT - 1]);
    },
  );

  test.each([HOT, COLD])(
    'are examined in bounded numbers by a pull with a filter; in memory from %d',
    async (hotFrom) => {
      const { broker, fail, pass, pull } = start(true, 1_000, 1);
      await fail([failed(range(0, 1_000))]);
      await pass(DELAY_MS);
      broker.replica.hotFrom = hotFrom;
      expect((await pull({ tagHashes: [tagHash('t1')] })).nextOffset).toBe(512);
    },
  );

  const run = fc.record({
    from: fc.nat(2 * COUNT),
    count: fc.integer({ min: 1, max: 25 }),
    delayLevel: fc.constantFrom(0, 0, 0, -1),
  });
  const request = fc
    .array(run, { minLength: 1, maxLength: 3 })
    .map((runs) => runs.flatMap(({ from, count, delayLevel }) => failed(range(from, from + count), { delayLevel })));
  const reading = fc.record({
    offset: fc.nat(10),
    series: fc.boolean(),
    maxMessages: fc.integer({ min: 1, max: 30 }),
    maxBytes: fc.constantFrom(1, 1_500, 1 << 20),
    wanted: fc.constantFrom({}, {}, { tagHashes: [tagHash('t1')] }, { filter: "TAGS = 't2'" }),
  });

  test.each([HOT, COLD])(
    'are answered, read and retried again exactly as with a reference each; in memory from %d',
    async (hotFrom) => {
      const requests = fc.array(request, { minLength: 1, maxLength: 3 });
      const property = fc.property(requests, requests, reading, async (first, again, { wanted, ...read }) => {
        const history = async (isShared: boolean): Promise<unknown[]> => {
          const { broker, fail, pass, drain } = start(isShared);
          broker.replica.hotFrom = hotFrom;
          const seen: unknown[] = [await fail([failed([2 * COUNT - 1])])];
          for (const messages of first) seen.push(await fail([messages]));
          await pass(DELAY_MS);
          for (const messages of again) seen.push(await fail([messages], RETRY));
          await pass(DELAY_MS);
          seen.push(
            await drain({ ...read, ...wanted }),
            await drain({ topic: DLQ }),
            packedForm(broker.machine.retries),
          );
          const replayed = new BrokerStateMachine({
            brokerName: 'broker-a',
            queues: new MemoryQueues(),
            ids: new MemoryIds(),
          });
          broker.replica.replay(replayed, 1, broker.replica.appliedIndex());
          expect(replayed.snapshot()).toEqual(broker.machine.snapshot());
          return seen;
        };
        expect(await history(true)).toEqual(await history(false));
      });
      await fc.assert(property, { numRuns: 40 });
    },
  );
});

describe('a pop on a retry topic', () => {
  const step = fc.record({
    maxMessages: fc.integer({ min: 1, max: 30 }),
    maxBytes: fc.constantFrom(1, 1_500, 1 << 20),
    acks: fc.nat(0xffff),
    waits: fc.boolean(),
  });
  const wanted = fc.constantFrom(
    {},
    {},
    { tagHashes: [tagHash('t1')] },
    { filter: "TAGS = 't2'" },
    { tagHashes: [tagHash('none')] },
  );
  test.each([HOT, COLD])(
    'gives, revives and dead-letters shared references like single ones; in memory from %d',
    async (hotFrom) => {
      let given = 0;
      let dead = 0;
      const property = fc.property(
        fc.array(step, { minLength: 3, maxLength: 10 }),
        wanted,
        fc.boolean(),
        async (steps, filter, ordered) => {
          const history = async (isShared: boolean) => {
            const { broker, session, answer, fail, pass, drain } = start(isShared);
            await fail([
              [...failed([0]), ...failed(range(2, 9)), ...failed([10]), ...failed(range(11, 35), { attempts: 2 })],
            ]);
            expect(broker.machine.timers.wheel.pending).toBe(isShared ? 5 : 33);
            await pass(DELAY_MS);
            broker.replica.hotFrom = hotFrom;
            const seen: unknown[] = [];
            for (const { maxMessages, maxBytes, acks, waits } of steps) {
              const request = {
                group: 'p',
                topic: RETRY,
                queueId: -1,
                maxMessages,
                maxBytes,
                invisibleMs: 1_000,
                waitMs: 0,
                from: 'first' as const,
                ordered,
                maxAttempts: 2,
                tagHashes: [],
                ...filter,
              };
              const id = broker.request(session, Op.pop, request);
              const popped = (await answer(id)) as PopResponse;
              expect(popped.batches).toBeDefined();
              const raw = session.raws.get(id) as Uint8Array;
              let at = 0;
              const messages = popped.batches.map(({ baseOffset, logTimeMs, sizeBytes, reference }) => {
                expect(reference?.count).toBeUndefined();
                const received = new ReceivedBatch(
                  raw.subarray(at, at + sizeBytes),
                  { topic: RETRY, brokerName: 'b', queueId: 0 },
                  baseOffset,
                  logTimeMs,
                  reference,
                );
                at += sizeBytes;
                const message = received.at(baseOffset);
                expect(Number(message.text())).toBe(message.origin?.offset);
                return { offset: baseOffset, body: Number(message.text()), attempts: message.reconsumeTimes };
              });
              given += messages.length;
              seen.push([popped.baseOffset, popped.count, popped.attempts, popped.acked, messages]);
              const receipts = messages
                .filter((_, i) => (acks >> (i % 16)) & 1)
                .map(({ offset }) => ({ queueId: 0, checkpoint: popped.checkpoint, offset }));
              if (receipts.length > 0)
                seen.push(await answer(broker.request(session, Op.popAck, { group: 'p', topic: RETRY, receipts })));
              if (waits) await pass(1_000);
            }
            const letters = await drain({ topic: '%DLQ%p' });
            dead += letters.length;
            return [seen, letters];
          };
          expect(await history(true)).toEqual(await history(false));
        },
      );
      await fc.assert(property, { numRuns: 25 });
      expect(Math.min(given, dead)).toBeGreaterThan(0);
    },
  );
});

test.each(
  [0, 1, 2, 3, 4].flatMap(
    (n) =>
      [
        [n, true],
        [n, false],
      ] as const,
  ),
)('a refused series, leadership lost after %d turns (entries kept: %s)', async (turns, kept) => {
  const { broker, session, fail, pass, bodies } = start();
  await fail([failed([5])]);
  const join = {
    group: 'g',
    member: 'm',
    topics: ['T'],
    strategy: 'sticky',
    sessionTimeoutMs: 60_000,
    retries: true,
  } as const;
  const epoch = broker.ask(session, Op.groupJoin, join).queues.find((q) => q.topic === 'T')?.epoch ?? -1;
  broker.request(session, Op.sendBack, {
    group: 'g',
    member: 'm',
    topic: 'T',
    queueId: 0,
    epoch,
    maxReconsumeTimes: 16,
    messages: failed(range(2, 30)),
  });
  const { replica } = broker;
  for (let i = 0; i < turns; i++) {
    if (i > 0) replica.commit();
    await new Promise(setImmediate);
  }
  if (!kept) replica.truncateFrom(replica.appliedIndex() + 1);
  replica.follow(replica.role().term + 1);
  replica.leadReady();
  replica.settle();
  // The member's next join waits until its send-back has ended.
  for (let turn = 0; turn < 4; turn++) await pass(0);
  expect(await fail([failed(range(2, 30))])).toEqual([range(2, 30).map(() => 0)]);
  await pass(2 * DELAY_MS);
  expect((await bodies()).sort((a, b) => a - b)).toEqual(range(2, 30));
  expect(broker.machine.timers.wheel.joinedRetries).toBe(0);
});

test.each([[[] as number[]], [[5]]])(
  'attempts with one key, at once and later, get one answer; sent back before: %j',
  async (before) => {
    const { broker, session, answer, fail, pass, bodies } = start();
    await fail([failed([39, ...before])]);
    const join = {
      group: 'g',
      member: 'm',
      topics: ['T'],
      strategy: 'sticky',
      sessionTimeoutMs: 60_000,
      retries: true,
    } as const;
    const epoch = broker.ask(session, Op.groupJoin, join).queues.find((q) => q.topic === 'T')?.epoch ?? -1;
    const body = {
      group: 'g',
      member: 'm',
      topic: 'T',
      queueId: 0,
      epoch,
      maxReconsumeTimes: 16,
      messages: failed([...range(2, 9), 99, ...range(18, 23)]),
    };
    const send = () => broker.request(session, Op.sendBack, body, undefined, { client: 7, number: 1, open: 1 });
    const errors = body.messages.map(({ offset }) => (offset === 99 ? ERRORS.MESSAGE_NOT_FOUND.number : 0));
    for (const id of [send(), send()]) expect(await answer(id)).toEqual({ errors });
    expect(await answer(send())).toEqual({ errors });
    await pass(2 * DELAY_MS);
    expect((await bodies()).sort((a, b) => a - b)).toEqual([...range(2, 9), ...range(18, 23), 39]);
  },
);
