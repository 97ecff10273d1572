import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import type { RetainedQueue } from '../../../../../../src/broker/storage/retention/extended/state/retained-queue.ts';
import type { Assignment } from '../../../../../../src/protocol/operations/groups.ts';
import type { PullResponse } from '../../../../../../src/protocol/operations/pull.ts';
import { Op, type ResponseBody } from '../../../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../../../src/replica/types.ts';
import { DAY, FilledLog, HOUR, idOf, ManualDisk, SEGMENT } from '../../../../../tools/support/broker/filled-log.ts';
import { makeBatch } from '../../../../../tools/support/fake-broker.ts';

/** A leader whose log keeps 72 hours, and T longer. */
class ExtendedLog extends FilledLog {
  retainFor(days: number, maxBytes = 1_000_000, name = 'T'): void {
    this.command({ type: 'retentionSet', name, retentionMs: days * DAY, maxBytes });
  }

  store(low: number, queueId = 0, count = 1, bodyBytes = 300): void {
    this.broker.sent(this.session, 'T', queueId, makeBatch({ idLow: low, count, bodyBytes }));
  }

  queue(queueId = 0, topic = 'T') {
    const queue = this.broker.machine.topics.named(topic)?.queues[queueId];
    if (queue === undefined) throw new Error('no such queue');
    return queue;
  }

  /** Ids of the batches of T that a consumer is shown, from the first retained offset on, and where each begins. */
  async shown(queueId = 0, topic = 'T'): Promise<{ body: number; offset: number; logTimeMs: number }[]> {
    const found: { body: number; offset: number; logTimeMs: number }[] = [];
    let offset = this.queue(queueId, topic).minOffset;
    for (;;) {
      const id = this.broker.pull(this.session, { topic, queueId, offset });
      await this.settle();
      const { batches, nextOffset } = this.session.answers.get(id) as PullResponse;
      if (batches.length === 0) return found;
      const raw = this.session.raws.get(id) as Uint8Array;
      let at = 0;
      for (const { sizeBytes, baseOffset, logTimeMs } of batches) {
        at += sizeBytes;
        found.push({ body: raw[at - 1] as number, offset: baseOffset, logTimeMs });
      }
      offset = nextOffset;
    }
  }

  async use(): Promise<ResponseBody<'retentionList'>['retentions']> {
    return ((await this.ask(Op.retentionList, {})) as ResponseBody<'retentionList'>).retentions;
  }
}

describe('a topic’s extended retention', () => {
  test('what the log does not keep any more is there until the topic’s own time, under its offsets and times', async () => {
    const log = new ExtendedLog();
    log.retainFor(20);
    const stored: { body: number; offset: number; logTimeMs: number }[] = [];
    for (let day = 1; day <= 18; day++) {
      stored.push({ body: day, offset: 2 * stored.length, logTimeMs: log.now });
      log.store(day - 1, 0, 2);
      await log.fill(1);
    }
    expect(log.start).toBeGreaterThan(20 * SEGMENT);
    expect(await log.shown()).toEqual(stored);
    expect(log.queue()).toMatchObject({ minOffset: 0, nextOffset: 36 });
    log.expectTheSameElsewhere();
    // Older messages are deleted; the remaining ones have no gap.
    await log.fill(6);
    const left = await log.shown();
    expect(left).toEqual(stored.slice(stored.length - left.length));
    expect(left[0]?.logTimeMs).toBeGreaterThan(log.now - 25 * DAY);
    expect(left.length).toBeLessThan(stored.length);
    log.expectTheSameElsewhere();
    await log.fill(24);
    expect(await log.shown()).toEqual([]);
    expect(log.queue()).toMatchObject({ retained: null, minOffset: 36 });
    expect(log.broker.machine.retained.size).toBe(0);
    log.expectTheSameElsewhere();
  });

  test('an extended retention that is set while the log is about to be trimmed keeps what was there when it was acknowledged', async () => {
    for (const laid of [1, 2, 3]) {
      const log = new ExtendedLog();
      const { replica } = log.broker;
      log.broker.sent(log.session, 'T', 1, makeBatch({ idLow: 99 }));
      for (let waiting = 0; waiting < 3; waiting++) log.send({ delayMs: 30 * DAY }, { idLow: 90 + waiting });
      for (let low = 1; low <= 5; low++) log.store(low);
      const { propose } = replica;
      let copies = 0;
      let id = 0;
      replica.propose = (...entry) => {
        const index = propose.apply(replica, entry);
        const set = (): void => {
          id = log.broker.request(log.session, Op.retentionSet, {
            name: 'T',
            retentionMs: 20 * DAY,
            maxBytes: 1_000_000,
          });
        };
        if (entry[0] === EntryType.relocated && ++copies === laid) queueMicrotask(set);
        return index;
      };
      await log.fill(8);
      expect(log.session.answers.get(id), `at copy ${laid}`).toEqual({});
      expect(log.queue().minOffset).toBe(0);
      expect(log.start).toBeGreaterThan(0);
      log.expectTheSameElsewhere();
    }
  });

  test('a trim and an extended retention are not on their way together, whichever comes first', async () => {
    for (const first of ['cut', 'retention']) {
      const log = new ExtendedLog();
      log.store(1);
      const set = { name: 'T', retentionMs: 20 * DAY, maxBytes: 1_000_000 };
      const ask = (): number => log.broker.request(log.session, Op.retentionSet, set);
      await log.fill(2);
      let id = first === 'retention' ? ask() : 0;
      // The retention check proposes a trim, unless the extended retention is already proposed.
      log.broker.replica.passTime(3 * DAY);
      log.broker.clock.advance(3 * DAY);
      if (first === 'cut') id = ask();
      await log.settle();
      const answer = log.session.answers.get(id);
      expect([answer, log.queue().minOffset]).toEqual(first === 'cut' ? ['NOT_READY', 1] : [{}, 0]);
    }
  });

  test('of what is over the quota the oldest goes, over all queues of the topic', async () => {
    const log = new ExtendedLog();
    log.retainFor(100, 4_000);
    for (let day = 0; day < 20; day++) {
      log.store(day + 1, day % 2);
      await log.fill(1);
    }
    const [{ keptBytes, keptMessages }] = (await log.use()) as [ResponseBody<'retentionList'>['retentions'][number]];
    expect(keptBytes).toBeLessThanOrEqual(4_000);
    expect(keptBytes).toBeGreaterThan(3_000);
    const all = [...(await log.shown(0)), ...(await log.shown(1))]
      .sort((x, y) => x.logTimeMs - y.logTimeMs)
      .map(({ body }) => body);
    // The newest messages remain, without a gap.
    expect(all).toEqual(Array.from({ length: all.length }, (_, i) => 20 - all.length + i + 1));
    expect(all.length).toBeGreaterThan(keptMessages);
    log.expectTheSameElsewhere();
  });

  test('other topics are trimmed as ever; a topic that is retained no longer is trimmed, too, and one that is deleted goes at once', async () => {
    const log = new ExtendedLog();
    log.retainFor(50);
    for (let day = 1; day <= 6; day++) {
      log.store(day);
      await log.fill(2);
    }
    expect(log.queue(0, 'U').minOffset).toBeGreaterThan(20);
    expect(log.queue().minOffset).toBe(0);
    log.command({ type: 'retentionRemove', name: 'T' });
    await log.fill(2);
    expect(log.queue().minOffset).toBeGreaterThan(3);
    expect(log.broker.machine.retained.size).toBe(0);
    log.retainFor(50);
    log.store(7);
    await log.fill(6);
    expect(log.queue().minOffset).toBe(log.queue().nextOffset - 1);
    expect(log.broker.machine.retained.size).toBe(1);
    log.command({ type: 'topicDelete', name: 'T' });
    expect(log.broker.machine.retained.size).toBe(0);
    expect(await log.use()).toEqual([]);
    log.expectTheSameElsewhere();
  });

  test('a retained message is found by place, id and time, as it was stored', async () => {
    const log = new ExtendedLog();
    log.retainFor(40);
    log.store(10, 1, 3);
    const storedMs = log.now;
    await log.fill(8);
    log.store(20, 1);
    await log.fill(12);
    expect(log.start).toBeGreaterThan(16 * SEGMENT);
    const place = { topic: 'T', queueId: 1, baseOffset: 0, messageIndex: 1, logTimeMs: storedMs };
    expect(await log.ask(Op.messageGet, { id: '', topic: 'T', queueId: 1, offset: 1 })).toMatchObject(place);
    expect(await log.ask(Op.messageGet, { id: idOf(11), topic: '', queueId: 0, offset: 0 })).toMatchObject(place);
    const range = async (timeMs: number): Promise<unknown> =>
      log.ask(Op.queueRange, { topic: 'T', queueId: 1, timeMs });
    expect(await range(0)).toEqual({ minOffset: 0, maxOffset: 4, timeOffset: 0 });
    expect(await range(storedMs + 1)).toEqual({ minOffset: 0, maxOffset: 4, timeOffset: 3 });
    const lag = await log.ask(Op.messageGet, { id: idOf(20), topic: '', queueId: 0, offset: 0 });
    expect(lag).toMatchObject({ baseOffset: 3, messageIndex: 0 });
  });

  test('dead letters are retained for longer, with their origin and their marks, and can be replayed', async () => {
    const log = new ExtendedLog();
    log.retainFor(60, 100_000, '%DLQ%*');
    log.broker.sent(log.session, 'T', 0, makeBatch({ idLow: 3, count: 3, bodyBytes: 400 }));
    const join = {
      group: 'g',
      member: 'a@1',
      topics: ['T'],
      strategy: 'sticky',
      sessionTimeoutMs: 10_000,
      retries: true,
    };
    const { queues } = (await log.ask(Op.groupJoin, join)) as Assignment;
    const epoch = queues.find(({ topic, queueId }) => topic === 'T' && queueId === 0)?.epoch;
    const messages = [0, 2].map((offset) => ({ offset, delayLevel: -1, delayMs: 0, attempts: 1 }));
    expect(
      await log.ask(Op.sendBack, {
        group: 'g',
        member: 'a@1',
        topic: 'T',
        queueId: 0,
        epoch,
        maxReconsumeTimes: 16,
        messages,
      }),
    ).toEqual({
      errors: [0, 0],
    });
    const deadMs = log.now;
    await log.fill(9);
    expect(await log.ask(Op.deadLetterMark, { group: 'g', offsets: [1] })).toMatchObject({ errors: [0] });
    await log.fill(30);
    expect(log.start).toBeGreaterThan(60 * SEGMENT);
    expect(log.queue(0, '%DLQ%g')).toMatchObject({ minOffset: 0, nextOffset: 2 });
    const origin = { attempts: 1, originTopic: 'T', originQueueId: 0 };
    expect(log.queue().minOffset).toBe(3);
    const id = log.broker.pull(log.session, { topic: '%DLQ%g', queueId: 0, offset: 0 });
    await log.settle();
    const { batches } = log.session.answers.get(id) as PullResponse;
    expect(batches.map(({ reference, logTimeMs }) => ({ reference, logTimeMs }))).toEqual([
      { reference: { ...origin, messageIndex: 0, originOffset: 0 }, logTimeMs: deadMs },
      { reference: { ...origin, messageIndex: 0, originOffset: 2 }, logTimeMs: deadMs },
    ]);
    expect(await log.ask(Op.deadLetterMarks, { group: 'g', from: 0, to: 2 })).toMatchObject({
      marks: [{ offset: 1, replays: 1 }],
    });
    log.expectTheSameElsewhere();
  });

  test('a full disk gives up what is retained only when it has no room for the copies', async () => {
    const disk = new ManualDisk();
    const log = new ExtendedLog(disk);
    log.retainFor(50);
    for (let day = 1; day <= 4; day++) log.store(day);
    await log.fill(14);
    const copiedBefore = log.broker.replica.endPosition();
    disk.freeBytes = SEGMENT - 1;
    await log.pass(5 * DAY, DAY / 4);
    expect(log.start).toBeGreaterThan(copiedBefore - SEGMENT);
    expect(log.queue().minOffset).toBe(0);

    disk.freeBytes = disk.totalBytes;
    await log.pass(10_000);
    await log.fill(2);
    disk.freeBytes = 500;
    await log.pass(5 * DAY, DAY / 4);
    expect(log.queue().minOffset).toBe(4);
    expect(log.start).toBeGreaterThan(20 * SEGMENT);
    log.expectTheSameElsewhere();
  });

  test('an extended retention is set, listed and removed, and a bad one is refused', async () => {
    const log = new ExtendedLog();
    expect(await log.ask(Op.retentionSet, { name: 'T', retentionMs: DAY, maxBytes: 1 })).toEqual({});
    expect(await log.use()).toEqual([{ name: 'T', retentionMs: DAY, maxBytes: 1, keptBytes: 0, keptMessages: 0 }]);
    expect(await log.ask(Op.retentionRemove, { name: 'T' })).toEqual({});
    expect(await log.use()).toEqual([]);
    for (const bad of [{ name: 'no spaces' }, { name: '' }, { retentionMs: 0 }, { retentionMs: 1.5 }, { maxBytes: 0 }])
      expect(await log.ask(Op.retentionSet, { name: 'T', retentionMs: HOUR, maxBytes: 1, ...bad })).toBe('BAD_REQUEST');
  });

  test('whenever leadership is lost, what is retained has no gap, no message twice, and each its own bytes', async () => {
    await fc.assert(
      fc.property(
        fc.array(
          fc.oneof(
            fc.integer({ min: 1, max: 40 }),
            fc.constantFrom('store' as const, 'remove' as const, 'set' as const),
          ),
          {
            minLength: 1,
            maxLength: 12,
          },
        ),
        async (steps) => {
          const log = new ExtendedLog();
          const { machine } = log.broker;
          const stored: number[] = [];
          const store = (): void => {
            stored.push(stored.length + 1);
            log.store(stored.length, 0, 1, 200);
          };
          log.retainFor(30);
          let everRemoved = false;
          for (let day = 0; day < 4; day++) {
            store();
            store();
            await log.fill(1);
          }
          for (const step of steps) {
            if (step === 'store') store();
            else if (step === 'set') log.retainFor(30);
            else if (step === 'remove') {
              log.command({ type: 'retentionRemove', name: 'T' });
              everRemoved = true;
            } else {
              await log.loseLeadershipAfter(step, 5_000 + stored.length);
            }
          }
          await log.fill(5);
          log.expectTheSameElsewhere();
          const { minOffset, nextOffset, retained } = log.queue();
          expect(nextOffset).toBe(stored.length);
          if (!everRemoved) expect(minOffset).toBe(0);
          expect((await log.shown()).map(({ body, offset }) => [body, offset])).toEqual(
            stored.slice(minOffset).map((body, i) => [body, minOffset + i]),
          );
          expect(machine.retained.size).toBe((retained as RetainedQueue | null)?.units.length ?? 0);
        },
      ),
      { numRuns: 12 },
    );
  });
});
