import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { readU32 } from '../../../../../../src/base/bytes.ts';
import { FEATURE_LEVELS } from '../../../../../../src/broker/admin/settings/state/feature-level.ts';
import type { QueueState } from '../../../../../../src/broker/admin/topics/state/topics.ts';
import { encodeDelivery, WHOLE_BATCH } from '../../../../../../src/broker/sending/references/state/delivery.ts';
import { decodeCommand, encodeCommand } from '../../../../../../src/broker/state/commands.ts';
import { RelocatedBatches } from '../../../../../../src/broker/storage/retention/relocation/state/relocated-batches.ts';
import { StoredEntries } from '../../../../../../src/broker/storage/search/stored-entries.ts';
import { ENTRY_HEADER_BYTES } from '../../../../../../src/log/layout.ts';
import { ERRORS } from '../../../../../../src/protocol/errors.ts';
import type { Assignment } from '../../../../../../src/protocol/operations/groups.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../../../src/replica/types.ts';
import { DAY, FilledLog, HOUR, idOf, ManualDisk, SEGMENT } from '../../../../../tools/support/broker/filled-log.ts';
import type { Delay } from '../../../../../tools/support/broker/timer-harness.ts';
import { BrokerHarness, makeBatch } from '../../../../../tools/support/fake-broker.ts';
import { packedForm } from '../../../../../tools/support/packed-form.ts';

/** @returns a check that fails when the minimum offset of a queue is lower than at the previous check */
function watchBegins({ broker }: FilledLog): () => void {
  const begins = new Map<QueueState, number>();
  return () => {
    for (const queue of broker.machine.topics.all().flatMap(({ queues }) => queues)) {
      expect(queue.minOffset, `${queue.topic.name} ${queue.queueId}`).toBeGreaterThanOrEqual(begins.get(queue) ?? 0);
      begins.set(queue, queue.minOffset);
    }
  };
}

describe('what is still needed is relocated to the log’s head', () => {
  test.each(['leads no more', 'takes no entry for a while'])(
    'a leader that %s while it reads what is to be relocated ends nothing',
    async (which) => {
      const timers = new FilledLog();
      for (let low = 1; low <= 3; low++) timers.send({ delayMs: 20 * DAY }, { idLow: low });
      const { replica } = timers.broker;
      replica.hotFrom = Number.POSITIVE_INFINITY;
      const { readCold, propose } = replica;
      replica.readCold = async (into, position) => {
        for (let turn = 0; turn < 3; turn++) await new Promise(setImmediate);
        return readCold.call(replica, into, position);
      };
      let laid = 0;
      replica.propose = (...entry) => {
        const index = propose.apply(replica, entry);
        if (entry[0] === EntryType.relocated && ++laid === 1) {
          if (which === 'leads no more') queueMicrotask(() => replica.follow(replica.role().term + 1));
          else replica.refusal = 'tooManyUncommitted';
        }
        return index;
      };
      const unhandled: unknown[] = [];
      const hear = (error: unknown): void => void unhandled.push(error);
      process.on('unhandledRejection', hear);
      for (let day = 0; day < 6 && laid === 0; day++) await timers.fill(1);
      for (let turn = 0; turn < 50; turn++) await new Promise(setImmediate);
      process.off('unhandledRejection', hear);
      expect(laid).toBeGreaterThan(0);
      expect(unhandled).toEqual([]);
    },
  );

  for (const [kind, delay] of [
    ['a time', { delayMs: 20 * DAY }],
    ['an absolute time', { deliverAt: 1_700_000_000_000 + 20 * DAY }],
    ['a level', { level: 4 }],
  ] as const) {
    test(`what waits for ${kind} holds nothing, and is delivered once, on time, as it was sent`, async () => {
      const timers = new FilledLog();
      const delays = [1_000, 2_000, 3_000, 20 * DAY];
      if ('level' in delay) timers.command({ type: 'delayLevelsSet', delaysMs: delays });
      const begun = timers.now;
      for (let low = 1; low <= 5; low++) timers.send(delay, { idLow: low, bodyBytes: 500 }, low % 2);
      const last = timers.broker.replica.positions.at(-1) as number;
      for (let day = 0; day < 19; day++) {
        await timers.fill(1);
        expect(timers.delivered() + timers.delivered(1)).toBe(0);
        expect(timers.broker.replica.endPosition() - timers.start).toBeLessThan(24 * SEGMENT);
      }
      expect(timers.start).toBeGreaterThan(last);
      timers.expectTheSameElsewhere();
      await timers.pass(begun + 20 * DAY - 1 - timers.now);
      expect(timers.delivered() + timers.delivered(1)).toBe(0);
      await timers.pass(10_000, 1_000);
      expect([timers.delivered(), timers.delivered(1)]).toEqual([2, 3]);
      expect(await timers.bodies(0)).toEqual([2, 4]);
      expect(await timers.bodies(1)).toEqual([1, 3, 5]);
      expect(timers.broker.machine.timers.referenceCounts.pack()).toEqual([]);
      expect(timers.broker.machine.timers.wheel.pending).toBe(0);
      expect(timers.broker.counted['enqueued T']).toBe(5);
      timers.expectTheSameElsewhere();
    });
  }

  test('a half message is relocated: its transaction ends as ever', async () => {
    const timers = new FilledLog();
    timers.command({ type: 'setSetting', name: 'transactionTimeoutMs', value: 72 * HOUR });
    const half = (low: number): unknown[] =>
      timers.broker.sent(
        timers.session,
        'T',
        0,
        makeBatch({ half: 'payments', idLow: low, producerId: low, immunity: '259200' }),
      );
    const transactions = [1, 2, 3].map((low) => half(low)[1] as number);
    // Trim by size, before they are asked for.
    timers.command({ type: 'setSetting', name: 'retentionBytes', value: 3 * SEGMENT });
    for (let i = 0; i < 12; i++)
      timers.broker.sent(timers.session, 'U', 0, makeBatch({ bodyBytes: 8_000, idLow: 900 + i }));
    await timers.pass(30_000, 10_000);
    expect(timers.start).toBeGreaterThan(transactions[2] as number);
    timers.expectTheSameElsewhere();
    const end = (at: number, outcome: string) =>
      timers.ask(Op.transactionEnd, {
        transaction: transactions[at],
        messageId: idOf(at + 1),
        producerGroup: 'payments',
        outcome,
        source: 'producer',
      });
    expect(await end(1, 'commit')).toMatchObject({ offset: 0 });
    expect(await end(0, 'rollback')).toMatchObject({ offset: -1 });
    expect(await end(2, 'commit')).toMatchObject({ offset: 1 });
    expect(await timers.bodies()).toEqual([2, 3]);
  });

  test('a delivery is retained from when it was made, though its bytes are older, and is read by place, id and pull', async () => {
    const timers = new FilledLog();
    timers.send({ delayMs: 2 * DAY }, { idLow: 7, bodyBytes: 600, count: 2 });
    const stored = timers.broker.replica.positions.at(-1) as number;
    const storedMs = timers.now;
    await timers.fill(3);
    expect(timers.delivered()).toBe(2);
    // By time alone the log would begin behind both at once. A bound in bytes that its age exceeds does not wait for
    // that.
    timers.command({ type: 'setSetting', name: 'retentionBytes', value: 7 * SEGMENT });
    await timers.pass(20_000, 10_000);
    expect(timers.start).toBeGreaterThan(stored);
    timers.command({ type: 'setSetting', name: 'retentionBytes', value: 0 });
    expect(timers.broker.machine.relocated.size).toBe(1);
    expect(timers.pulled()[0]?.position).toBe(stored + 64);
    expect(await timers.bodies()).toEqual([8]);
    const byId = await timers.ask(Op.messageGet, { id: idOf(8), topic: '', queueId: 0, offset: 0 });
    expect(byId).toMatchObject({
      topic: 'T',
      queueId: 0,
      baseOffset: 0,
      messageIndex: 1,
      position: stored + 64,
      logTimeMs: storedMs,
    });
    expect(await timers.ask(Op.messageGet, { id: '', topic: 'T', queueId: 0, offset: 1 })).toEqual(byId);
    timers.expectTheSameElsewhere();
    await timers.fill(6);
    // The delivery itself has expired. The message relocated for it is deleted with the segments that contain it.
    expect(timers.pulled()).toEqual([]);
    await timers.fill(8);
    expect(timers.broker.machine.relocated.size).toBe(0);
    timers.expectTheSameElsewhere();
  });

  test('by time the log begins behind what a retained delivery refers to, and nothing is copied; queues begin where retention says', async () => {
    const timers = new FilledLog();
    for (let day = 0; day < 14; day++) {
      timers.send({ delayMs: 1.5 * DAY }, { idLow: day, bodyBytes: 3_000 });
      await timers.fill(1);
      expect(timers.broker.replica.endPosition() - timers.start).toBeLessThan(40 * SEGMENT);
    }
    expect(timers.start).toBeGreaterThan(20 * SEGMENT);
    expect(timers.broker.broker.gauges.relocatedBytes).toBe(0);
    const { minOffset, nextOffset } = timers.broker.machine.topics.queue(1, 0) as {
      minOffset: number;
      nextOffset: number;
    };
    // Three days of one message a day, plus the messages of the segment that begins earlier.
    expect(nextOffset - minOffset).toBeGreaterThanOrEqual(3);
    expect(nextOffset - minOffset).toBeLessThanOrEqual(4);
    expect((await timers.bodies(0, 'T', minOffset)).length).toBe(nextOffset - minOffset);
    expect(timers.pulled(0, 0)).toEqual([]);
    timers.expectTheSameElsewhere();
  });

  test('a message that is retried for weeks, more often than the retention is long, does not keep the log from being trimmed', async () => {
    const timers = new FilledLog();
    timers.broker.sent(timers.session, 'T', 0, makeBatch({ idLow: 3, bodyBytes: 400 }));
    const join = {
      group: 'g',
      member: 'a@1',
      topics: ['T'],
      strategy: 'sticky',
      sessionTimeoutMs: 10_000,
      retries: true,
    };
    for (let attempts = 1; attempts <= 14; attempts++) {
      const topic = attempts === 1 ? 'T' : '%RETRY%g';
      const { queues } = (await timers.ask(Op.groupJoin, join)) as Assignment;
      const epoch = queues.find((queue) => queue.topic === topic && queue.queueId === 0)?.epoch;
      const messages = [{ offset: Math.max(0, attempts - 2), delayLevel: 0, delayMs: 1.5 * DAY, attempts }];
      const back = { group: 'g', member: 'a@1', topic, queueId: 0, epoch, maxReconsumeTimes: 1_000, messages };
      expect(await timers.ask(Op.sendBack, back)).toEqual({ errors: [0] });
      await timers.fill(2);
      expect(timers.delivered(0, '%RETRY%g')).toBe(attempts);
      // Twice the retention of three days, plus what one retention check may miss.
      expect(timers.broker.replica.endPosition() - timers.start).toBeLessThan(40 * SEGMENT);
    }
    expect(await timers.bodies(0, '%RETRY%g', 13)).toEqual([3]);
    timers.expectTheSameElsewhere();
  });

  test('minimum offsets never go back: a queue of timers is used again before the log is trimmed behind the last ones', async () => {
    const timers = new FilledLog();
    const expectNoneWentBack = watchBegins(timers);
    for (let day = 0; day < 5; day++) {
      for (let hour = 0; hour < 4; hour++) {
        timers.send({ delayMs: HOUR / 4 });
        await timers.pass(HOUR, HOUR / 4);
      }
      await timers.fill(1);
      expectNoneWentBack();
    }
    expect(timers.start).toBeGreaterThan(0);
    timers.expectTheSameElsewhere();
  });

  test('minimum offsets never go back: what a full disk took stays gone when retention becomes longer', async () => {
    const disk = new ManualDisk();
    const timers = new FilledLog(disk);
    const expectNoneWentBack = watchBegins(timers);
    const { replica } = timers.broker;
    timers.send({ delayMs: 30 * DAY });
    for (let i = 0; i < 12; i++) {
      timers.broker.sent(timers.session, 'U', 0, makeBatch({ bodyBytes: 8_000, idLow: 100 + i }));
      if (i === 3) timers.send({ delayMs: 30 * DAY }, { bodyBytes: 3_000 });
      replica.passTime(DAY / 4);
    }
    replica.passTime(2 * DAY);
    // There is room only for the first copy. So one segment goes, and with it all that is older than the retention.
    disk.freeBytes = 2_000;
    timers.broker.clock.advance(10_000);
    for (let turn = 0; turn < 20 && timers.start === 0; turn++) await timers.settle();
    expect(timers.start).toBe(SEGMENT);
    expect(timers.broker.machine.topics.named('U')?.queues[0]?.minOffset).toBeGreaterThan(4);
    expectNoneWentBack();
    disk.freeBytes = disk.totalBytes;
    timers.command({ type: 'setSetting', name: 'retentionMs', value: 4 * DAY });
    await timers.pass(10_000, 1_000);
    expect(timers.start).toBeGreaterThan(SEGMENT);
    expectNoneWentBack();
    timers.expectTheSameElsewhere();
  });

  test('a message that is to be delivered again later is there then, with its first origin', async () => {
    const timers = new FilledLog();
    timers.broker.sent(timers.session, 'T', 0, makeBatch({ idLow: 3, count: 3, bodyBytes: 400 }));
    const join = {
      group: 'g',
      member: 'a@1',
      topics: ['T'],
      strategy: 'sticky',
      sessionTimeoutMs: 10_000,
      retries: true,
    };
    const { queues } = (await timers.ask(Op.groupJoin, join)) as Assignment;
    const epoch = queues.find(({ topic, queueId }) => topic === 'T' && queueId === 0)?.epoch;
    const messages = [0, 2].map((offset) => ({ offset, delayLevel: 0, delayMs: 15 * DAY, attempts: 1 }));
    const back = { group: 'g', member: 'a@1', topic: 'T', queueId: 0, epoch, maxReconsumeTimes: 16, messages };
    expect(await timers.ask(Op.sendBack, back)).toEqual({ errors: [0, 0] });
    await timers.fill(14);
    expect(timers.start).toBeGreaterThan(8 * SEGMENT);
    expect(timers.delivered(0, '%RETRY%g')).toBe(0);
    timers.expectTheSameElsewhere();
    await timers.fill(2);
    expect(timers.delivered(0, '%RETRY%g')).toBe(2);
    expect(await timers.bodies(0, '%RETRY%g')).toEqual([3, 5]);
    const origin = { attempts: 1, originTopic: 'T', originQueueId: 0 };
    const references = timers.pulled(0, 0, '%RETRY%g').map(({ reference }) => reference);
    expect(references).toEqual([
      { ...origin, messageIndex: 0, originOffset: 0 },
      { ...origin, messageIndex: 0, originOffset: 2 },
    ]);
    // Both references share one relocated copy.
    expect(timers.broker.machine.relocated.size).toBe(1);
    await timers.fill(20);
    expect(timers.broker.machine.relocated.size).toBe(0);
    expect(timers.broker.machine.timers.referenceCounts.pack()).toEqual([]);
  });

  test.each([
    ['a time', { delayLevel: 0, delayMs: 15 * DAY }],
    ['a level', { delayLevel: 1, delayMs: 0 }],
  ])('retries that share a reference and wait for %s are relocated together', async (_kind, delay) => {
    const timers = new FilledLog();
    timers.command({ type: 'delayLevelsSet', delaysMs: [15 * DAY] });
    timers.broker.sent(timers.session, 'T', 0, makeBatch({ idLow: 3, count: 4, bodyBytes: 400 }));
    const join = {
      group: 'g',
      member: 'a@1',
      topics: ['T'],
      strategy: 'sticky',
      sessionTimeoutMs: 10_000,
      retries: true,
    };
    const { queues } = (await timers.ask(Op.groupJoin, join)) as Assignment;
    const epoch = queues.find(({ topic, queueId }) => topic === 'T' && queueId === 0)?.epoch;
    const messages = [1, 2, 3].map((offset) => ({ offset, ...delay, attempts: 1 }));
    const back = { group: 'g', member: 'a@1', topic: 'T', queueId: 0, epoch, maxReconsumeTimes: 16, messages };
    expect(await timers.ask(Op.sendBack, back)).toEqual({ errors: [0, 0, 0] });
    await timers.fill(14);
    const { wheel } = timers.broker.machine.timers;
    expect(timers.start).toBeGreaterThan(8 * SEGMENT);
    expect([wheel.pending, wheel.joinedRetries]).toEqual([1, 2]);
    timers.expectTheSameElsewhere();
    await timers.fill(2);
    expect(await timers.bodies(0, '%RETRY%g')).toEqual([4, 5, 6]);
    expect([wheel.pending, wheel.joinedRetries]).toEqual([0, 0]);
  });

  test('what was relocated is found and cancelled like any other; what was cancelled stays so', async () => {
    const timers = new FilledLog();
    for (let low = 10; low <= 50; low += 10)
      timers.send({ delayMs: 20 * DAY }, { idLow: low, count: 3, bodyBytes: 300 });
    const due = timers.now + 20 * DAY;
    expect(await timers.ask(Op.delayCancel, { id: idOf(11), topic: 'T' })).toEqual({});
    expect(await timers.ask(Op.delayCancel, { id: idOf(20), topic: 'T' })).toEqual({});
    await timers.fill(9);
    expect(timers.start).toBeGreaterThan(SEGMENT);
    expect(await timers.ask(Op.messageGet, { id: idOf(31), topic: '', queueId: 0, offset: 0 })).toMatchObject({
      pendingUntilMs: due,
    });
    expect(await timers.ask(Op.messageGet, { id: idOf(11), topic: '', queueId: 0, offset: 0 })).toBe(
      'MESSAGE_NOT_FOUND',
    );
    expect(await timers.ask(Op.delayCancel, { id: idOf(32), topic: 'T' })).toEqual({});
    expect(await timers.ask(Op.delayCancel, { id: idOf(22), topic: 'T' })).toEqual({});
    await timers.fill(9);
    for (const low of [50, 51, 52]) expect(await timers.ask(Op.delayCancel, { id: idOf(low), topic: 'T' })).toEqual({});
    await timers.fill(3);
    expect(timers.delivered()).toBe(15 - 7);
    // The last message of each batch or slice.
    expect(await timers.bodies()).toEqual([10, 12, 21, 31, 42]);
    expect(timers.broker.machine.timers.cancelled.messages).toBe(0);
    expect(timers.broker.machine.timers.referenceCounts.pack()).toEqual([]);
  });

  for (const [kind, delay] of [
    ['a time', { delayMs: 20 * DAY }],
    ['a level', { level: 1 }],
  ] as const) {
    test(`what waits for ${kind} and is cancelled while it is being relocated is not delivered`, async () => {
      const timers = new FilledLog();
      const { replica } = timers.broker;
      timers.command({ type: 'delayLevelsSet', delaysMs: [20 * DAY] });
      timers.send(delay, { idLow: 10, count: 2 });
      const due = timers.now + 20 * DAY;
      const { topicId, queueId, position, body } = replica.entry(replica.positions.length);
      // Relocates the messages as the leader does. The cancellation is proposed before this copy is applied.
      replica.propose(EntryType.relocated, topicId, queueId, readU32(body, 0), body);
      const origin = { originTopicId: 0, originQueueId: 0, originOffset: 0 };
      const row = { messageIndex: WHOLE_BATCH, count: 2, topicId, queueId, attempts: 0, ...origin, tagBloom: 0 };
      const copy = {
        ...row,
        position: replica.positions.at(-1) as number,
        sizeBytes: ENTRY_HEADER_BYTES + body.length,
      };
      const units = [position, position, due];
      const carry = encodeDelivery(
        encodeCommand(
          'level' in delay
            ? { type: 'delayLevelCarry', level: 1, from: 0, to: 2, units }
            : { type: 'timersCarry', units },
        ),
        [copy],
      );
      replica.propose(EntryType.delivery, 0, 0, readU32(carry, 0), carry);
      expect(await timers.ask(Op.delayCancel, { id: idOf(11), topic: 'T' })).toEqual({});
      await timers.pass(21 * DAY, DAY / 2);
      expect(timers.pulled().map(({ reference }) => reference?.messageIndex)).toEqual([0]);
    });
  }

  test('what a leader of before sent back behind a trim is gone, and does not pin the log', async () => {
    const timers = new FilledLog();
    const { replica } = timers.broker;
    timers.broker.sent(timers.session, 'T', 0, makeBatch({ idLow: 3, bodyBytes: 400 }));
    const { topicId, queueId, position, body } = replica.entry(replica.positions.length);
    const join = {
      group: 'g',
      member: 'a@1',
      topics: ['T'],
      strategy: 'sticky',
      sessionTimeoutMs: 300_000,
      retries: true,
    };
    const { queues } = (await timers.ask(Op.groupJoin, join)) as Assignment;
    const epoch = queues.find(({ topic, queueId: id }) => topic === 'T' && id === 0)?.epoch as number;
    timers.command({ type: 'retryTopicMake', group: 'g', dead: false });
    for (let i = 0; i < 4; i++)
      timers.broker.sent(timers.session, 'U', 0, makeBatch({ bodyBytes: 8_000, idLow: 900 + i }));
    timers.command({ type: 'cut', position: SEGMENT });
    expect(timers.start).toBe(SEGMENT);
    const origin = { originTopicId: topicId, originQueueId: queueId, originOffset: 0 };
    const to = {
      topicId: timers.broker.machine.topics.named('%RETRY%g')?.id as number,
      queueId: 0,
      attempts: 1,
      tagBloom: 0,
    };
    const row = { position, sizeBytes: ENTRY_HEADER_BYTES + body.length, messageIndex: 0, count: 1, ...to, ...origin };
    const messages = [[0, 3, 10 * DAY]] as const;
    timers.command({ type: 'sendBack', group: 'g', member: 'a@1', topicId, queueId, epoch, messages }, [row]);
    expect(timers.broker.machine.timers.wheel.pending).toBe(1);
    for (let day = 0; day < 20; day++) {
      replica.hotFrom = timers.start;
      await timers.fill(1);
      expect(replica.endPosition() - timers.start).toBeLessThan(24 * SEGMENT);
    }
    expect(timers.start).toBeGreaterThan(20 * SEGMENT);
    expect(timers.broker.machine.timers.referenceCounts.pack()).toEqual([]);
    timers.expectTheSameElsewhere();
  });

  test('nothing is sent back that a trim on its way takes: timers would wait for ever for what they no longer find', async () => {
    const timers = new FilledLog();
    const { replica, clock } = timers.broker;
    await timers.fill(1);
    for (const idLow of [3, 4]) timers.broker.sent(timers.session, 'T', 0, makeBatch({ idLow, bodyBytes: 400 }));
    const last = replica.positions.at(-1) as number;
    const join = {
      group: 'g',
      member: 'a@1',
      topics: ['T'],
      strategy: 'sticky',
      sessionTimeoutMs: 300_000,
      retries: true,
    };
    const ownEpoch = async () => {
      const { queues } = (await timers.ask(Op.groupJoin, join)) as Assignment;
      return queues.find(({ topic, queueId }) => topic === 'T' && queueId === 0)?.epoch;
    };
    const sendBack = async (offset: number, delayMs: number, epoch: unknown) => {
      const messages = [{ offset, delayLevel: 0, delayMs, attempts: 1 }];
      return timers.ask(Op.sendBack, {
        group: 'g',
        member: 'a@1',
        topic: 'T',
        queueId: 0,
        epoch,
        maxReconsumeTimes: 16,
        messages,
      });
    };
    // The trim relocates this message, so the base of its segment is still known when its neighbour is sent back.
    expect(await sendBack(0, 5 * DAY, await ownEpoch())).toEqual({ errors: [0] });
    const epoch = await ownEpoch();
    const isCut = () => {
      const { type, body } = replica.entry(replica.positions.length);
      if (type !== EntryType.command || replica.allApplied()) return false;
      const command = decodeCommand(body);
      return command.type === 'trim' && command.position > last;
    };
    while (!isCut()) {
      for (let i = 0; i < 2; i++)
        timers.broker.sent(timers.session, 'U', 0, makeBatch({ bodyBytes: 8_000, idLow: 900 }));
      replica.passTime(DAY / 2);
      clock.advance(10_000);
      for (let turn = 0; turn < 50 && !isCut(); turn++) {
        replica.commit();
        await new Promise(setImmediate);
        clock.runDeferred();
      }
    }
    const sentBack = await sendBack(1, 14 * DAY, epoch);
    timers.send({ delayMs: 15 * DAY }, { idLow: 50 }, 1);
    await timers.fill(16);
    expect(timers.delivered(1)).toBe(1);
    expect(sentBack).toBe('NOT_READY');
    expect(await sendBack(1, 1, await ownEpoch())).toEqual({ errors: [ERRORS.MESSAGE_NOT_FOUND.number] });
  });

  test('who looks for a message while everything is being relocated is answered all the same, and never that there is none', async () => {
    const { machine } = BrokerHarness.ready();
    const entries = new StoredEntries({ state: machine } as never, null as never, null as never);
    let looks = 0;
    const look = async () => {
      if (++looks === 1_000) throw new Error('no end of it');
      // Each lookup sees a change to the relocated messages, as if an entry were applied meanwhile.
      machine.relocated.waitsAgain();
      return null;
    };
    await expect(entries.steadily(look, () => false)).rejects.toMatchObject({ code: 'NOT_READY' });
  });

  test('a log of mostly waiting messages stays pinned: relocating them would free nothing', async () => {
    const timers = new FilledLog();
    for (let low = 0; low < 12; low++) timers.send({ delayMs: 30 * DAY }, { idLow: low, bodyBytes: 5_000 });
    await timers.pass(4 * DAY, DAY);
    expect(timers.broker.broker.gauges.relocatedBytes).toBe(0);
    // With enough other data in the log, relocating the messages pays off.
    await timers.fill(8);
    expect(timers.broker.broker.gauges.relocatedBytes).toBeGreaterThan(12 * 5_000);
    expect(timers.start).toBeGreaterThan(4 * SEGMENT);
  });

  // The log must be trimmed where nothing has to be copied. A trim behind all retained messages is rejected each time,
  // and the log grows.
  test('a log that is mostly delays of days is trimmed behind those that were delivered, and nothing is copied', async () => {
    const timers = new FilledLog();
    for (let day = 0; day < 30; day++) {
      for (let i = 0; i < 10; i++) timers.send({ delayMs: 2 * DAY }, { idLow: day * 10 + i, bodyBytes: 5_900 });
      await timers.pass(DAY, DAY / 4);
      // The lookup of messages that are still needed takes several turns.
      await timers.pass(120_000, 10_000);
      // Five days, plus what one retention check may miss.
      expect((timers.broker.replica.endPosition() - timers.start) / SEGMENT, `day ${day}`).toBeLessThan(35);
    }
    expect(timers.broker.broker.gauges.relocatedBytes).toBe(0);
    expect(timers.broker.broker.gauges.pinnedBytes).toBeGreaterThan(SEGMENT);
  });

  test('a trim that was refused because most of it waits is asked for again on a full disk', async () => {
    const disk = new ManualDisk();
    const timers = new FilledLog(disk);
    for (let i = 0; i < 2; i++)
      timers.broker.sent(timers.session, 'U', 0, makeBatch({ bodyBytes: 8_000, idLow: 700 + i }));
    for (let low = 0; low < 24; low++) timers.send({ delayMs: 30 * DAY }, { idLow: low, bodyBytes: 5_900 });
    await timers.pass(4 * DAY, DAY);
    expect([timers.start, timers.broker.broker.gauges.relocatedBytes]).toEqual([0, 0]);
    disk.freeBytes = SEGMENT - 1;
    await timers.pass(60_000, 10_000);
    expect(timers.start).toBeGreaterThan(0);
  });

  test('on a full disk one segment goes after the other, and nothing is copied that would take more than the reserve has', async () => {
    const disk = new ManualDisk();
    const timers = new FilledLog(disk);
    for (let low = 0; low < 2; low++) timers.send({ delayMs: 30 * DAY }, { idLow: low, bodyBytes: 5_000 });
    timers.send({ delayMs: 30 * DAY }, { idLow: 9, bodyBytes: 100 }, 1);
    for (let i = 0; i < 20; i++)
      timers.broker.sent(timers.session, 'U', 0, makeBatch({ bodyBytes: 8_000, idLow: 700 + i }));
    disk.freeBytes = 4_000;
    await timers.pass(6 * DAY, DAY);
    expect([timers.start, timers.broker.broker.gauges.relocatedBytes]).toEqual([0, 0]);
    timers.command({ type: 'topicDelete', name: 'T' });
    disk.freeBytes = disk.totalBytes;
    await timers.pass(60_000, 10_000);
    expect(timers.start).toBeGreaterThan(8 * SEGMENT);

    // The disk has room for the copies of one segment, but not for those of two.
    for (let i = 0; i < 8; i++) {
      timers.send({ delayMs: 30 * DAY }, { idLow: 10 + i, bodyBytes: 3_000 }, 0, 'U');
      timers.broker.sent(timers.session, 'U', 0, makeBatch({ bodyBytes: 11_000, idLow: 800 + i }));
    }
    const end = timers.broker.replica.endPosition();
    disk.freeBytes = 6_000;
    timers.broker.replica.passTime(4 * DAY);
    const ahead: number[] = [];
    for (let second = 0; second < 60; second++) {
      const before = timers.broker.machine.segments.starts.map(({ position }) => position);
      await timers.pass(1_000);
      ahead.push(before.indexOf(timers.start));
    }
    expect(timers.start).toBeGreaterThan(end - 2 * SEGMENT);
    // −1: the log was not trimmed; 0: it was trimmed at the next segment.
    expect(new Set(ahead)).toEqual(new Set([-1, 0]));
  });

  // After weeks of long delays, comparing each name with every deleted segment takes seconds of the apply loop.
  test('a trim compares each name with a few of the gone segments, not with all', () => {
    const [names, segments] = [100, 1_024];
    let compared = 0;
    const counted = (base: number) => ({ valueOf: () => ++compared && base });
    const relocated = new RelocatedBatches({
      segments: { startPosition: segments * SEGMENT, bases: [] },
      featureLevel: FEATURE_LEVELS.v4,
    } as unknown as ConstructorParameters<typeof RelocatedBatches>[0]);
    const places = Array.from({ length: names }, (_, i) => [i * 10 * SEGMENT + 1, (segments + 9) * SEGMENT + i, 0]);
    const bases = Array.from({ length: segments }, (_, i) => counted(i * SEGMENT));
    relocated.unpack([new Uint8Array(Float64Array.from(places.flat()).buffer), bases, [], new Uint8Array(0)]);
    relocated.trim((segments + 1) * SEGMENT);
    expect(compared).toBeLessThanOrEqual(names * 11);
    const [, gone] = packedForm(relocated) as [unknown, unknown[]];
    expect(gone).toHaveLength(names);
    expect(places.map(([name]) => Number(relocated.baseOf(name as number)))).toEqual(
      places.map(([name]) => (name as number) - 1),
    );
  });

  test('whenever leadership is lost, and whatever comes in between, nothing is lost and nothing twice', async () => {
    await fc.assert(
      fc.property(
        fc.array(
          fc.oneof(
            fc.integer({ min: 1, max: 60 }),
            fc.constantFrom('short' as const, 'cancel' as const, 'half' as const),
          ),
          {
            minLength: 1,
            maxLength: 12,
          },
        ),
        async (steps) => {
          const timers = new FilledLog();
          let low = 0;
          const expected = new Set<number>();
          const send = (delay: Delay): void => {
            low++;
            expected.add(low);
            timers.send(delay, { idLow: low, bodyBytes: 200 });
          };
          for (let i = 0; i < 6; i++) send({ delayMs: 12 * DAY + i });
          send({ delayMs: 2 * DAY });
          await timers.fill(3);
          for (const step of steps) {
            if (step === 'short') send({ delayMs: 1_000 });
            else if (step === 'half') {
              low++;
              timers.broker.sent(timers.session, 'T', 1, makeBatch({ half: 'p', idLow: low, producerId: low }));
            } else if (step === 'cancel') {
              if ((await timers.ask(Op.delayCancel, { id: idOf(1), topic: 'T' })) !== 'NOT_LEADER') expected.delete(1);
            } else {
              await timers.loseLeadershipAfter(step, 5_000 + low);
            }
          }
          await timers.fill(14);
          timers.expectTheSameElsewhere();
          const machine = timers.broker.machine;
          expect(machine.timers.wheel.pending).toBe(0);
          expect(machine.timers.wheel.pending).toBe(0);
          expect(machine.timers.referenceCounts.pack()).toEqual([]);
          const rows = timers.broker.queues.queue('T', 1, 0).rows;
          expect(rows.reduce((sum, { count }) => sum + count, 0)).toBe(expected.size);
          expect(machine.topics.queue(1, 0)?.nextOffset).toBe(expected.size);
        },
      ),
      { numRuns: 12 },
    );
  });
});
